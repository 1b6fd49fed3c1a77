//! Repairs the damaged entries of a member's log from the other members.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use kimberlite_engine::member::Replica;
use kimberlite_log::{DamagedRange, Scrubber};
use kimberlite_wire::Error;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::copies::{PeerCopies, local_entries};
use super::state::Node;
use super::verify;
use crate::environment::run_blocking;
use crate::link::repair::{EntriesReply, RepairRequest};
use crate::link::reply;
use crate::storage::store::UnreadableEntries;

/// The longest pause between attempts to repair a segment, per damaged segment, in election
/// timeouts. Each attempt reads the whole segment.
const MAX_RETRY_TIMEOUTS: u32 = 30;

pub(super) async fn run(
    node: Arc<Node>,
    unreadable: mpsc::UnboundedReceiver<UnreadableEntries>,
) -> Error {
    let Err(error) = tokio::select! {
        biased;
        ended = save_damage(&node) => ended,
        ended = repair_damage(&node) => ended,
        ended = fetch_unreadable(&node, unreadable) => ended,
    };
    error
}

/// Responds to another member's `RepairRequest`.
pub(super) async fn serve(node: &Node, body: Vec<u8>) -> Vec<u8> {
    match RepairRequest::decode(&body) {
        Ok(RepairRequest::Entries { indexes }) => {
            let entries = local_entries(node, indexes).await;
            reply::encode(entries.map(|entries| EntriesReply { entries }))
        }
        Ok(RepairRequest::Verify { stream_id, from }) => {
            reply::encode(verify::serve(node, stream_id, from).await)
        }
        Err(error) => reply::encode::<bool>(Err(error)),
    }
}

async fn with_scrubber<T: Send + 'static>(
    node: &Node,
    work: impl FnOnce(&Scrubber) -> T + Send + 'static,
) -> Result<T, Error> {
    let scrubber = node.engine.scrubber().clone();
    run_blocking(&*node.environment, move || work(&scrubber)).await
}

async fn save_damage(node: &Node) -> Result<Infallible, Error> {
    loop {
        sleep(node.options.heartbeat()).await;
        if node.engine.scrubber().has_unsaved_damage() {
            with_scrubber(node, Scrubber::save).await?;
        }
    }
}

/// Lets a leader replicate entries that it cannot read, whether or not it can repair them.
async fn fetch_unreadable(
    node: &Node,
    mut unreadable: mpsc::UnboundedReceiver<UnreadableEntries>,
) -> Result<Infallible, Error> {
    while let Some(UnreadableEntries { indexes, reply }) = unreadable.recv().await {
        let fetched = PeerCopies::new(node).fetch(indexes.clone()).await;
        if fetched.is_err() {
            node.links.stalls.suspect(indexes.start);
        }
        // Replication to that member may have ended meanwhile.
        let _ = reply.send(fetched);
    }
    // Raft has stopped, and another task reports why.
    std::future::pending().await
}

async fn repair_damage(node: &Node) -> Result<Infallible, Error> {
    // The time of the next attempt and the pause before it, by segment.
    let mut retries = BTreeMap::<u64, (Instant, Duration)>::new();
    loop {
        sleep(node.options.heartbeat()).await;
        let damaged: Vec<u64> = node.reader.damage().iter().map(|known| known.segment).collect();
        retries.retain(|segment, _| damaged.binary_search(segment).is_ok());
        let max_pause = node.options.election_timeout * MAX_RETRY_TIMEOUTS * damaged.len() as u32;
        for segment in damaged {
            let first = (Instant::now(), node.options.heartbeat());
            let (due, pause) = retries.entry(segment).or_insert(first);
            if *due > Instant::now() {
                continue;
            }
            if let Err(error) = repair_segment(node, segment).await {
                tracing::warn!(%error, segment, "cannot repair a segment; trying again later");
            }
            *pause = max_pause.min(*pause * 2);
            *due = Instant::now() + *pause;
        }
    }
}

/// Repairs as many ranges as possible from other members, or else the whole segment from its parity
/// file. Returns the first error.
async fn repair_segment(node: &Node, segment: u64) -> Result<(), Error> {
    let check = || with_scrubber(node, move |scrubber| scrubber.check(segment));
    let (mut peers, mut result, mut has_written) = (PeerCopies::new(node), Ok(()), false);
    for range in check().await?? {
        let range = range.with_removals(node.engine.compactor().clone());
        let repaired = repair_range(node, range, &mut peers).await;
        has_written |= repaired.is_ok();
        result = result.and(repaired);
    }
    if has_written {
        // The damage is forgotten only if the disk returns what was written.
        check().await??;
    }
    let from_parity = move |scrubber: &Scrubber| scrubber.repair_from_parity(segment, false);
    if result.is_err() && with_scrubber(node, from_parity).await?? {
        return Ok(());
    }
    result
}

async fn repair_range(
    node: &Node,
    mut range: DamagedRange,
    peers: &mut PeerCopies<'_>,
) -> Result<(), Error> {
    let mut copies = Vec::new();
    loop {
        let replica = Replica::from(&node.engine);
        let work = move || (replica.repair(&mut range, &copies), range);
        let (missing, returned) = run_blocking(&*node.environment, work).await?;
        let Some(missing) = missing? else { return Ok(()) };
        (range, copies) = (returned, peers.fetch(missing).await?);
    }
}
