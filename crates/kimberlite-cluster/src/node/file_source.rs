//! Offers this member's files to one that is new or far behind.

use std::sync::Arc;

use kimberlite_log::{FileList, Listing, LogReader};
use kimberlite_wire::Error;
use openraft::async_runtime::WatchReceiver;

use super::compaction;
use super::state::Node;
use crate::environment::{run_blocking, unavailable};
use crate::link::files::{FilePart, FileRequest, Laggard, Offer};
use crate::link::reply;
use crate::link::request::CompactionQuery;

/// A copy ends with a restart, so the laggard must lack at least this percentage of a segment.
const MIN_MISSING_PERCENT: u64 = 150;
/// Small entries take long to replay, so this many are enough whatever their size.
const MIN_MISSING_ENTRIES: u64 = 100_000;
/// A copy replaces the whole log, so the laggard must lack at least one part in this many.
const MAX_COPIED_PER_MISSING: u64 = 4;

pub(super) async fn serve(node: &Node, request: FileRequest) -> Vec<u8> {
    let environment = &*node.environment;
    match request {
        FileRequest::List(laggard) => reply::encode(offer(node, laggard).await),
        FileRequest::Read(file, at) => {
            let reader = node.reader.clone();
            let part = run_blocking(environment, move || file.read(&reader, at)).await;
            reply::encode(part.flatten().map(FilePart))
        }
        FileRequest::Check(segment) => {
            let scrubber = node.engine.scrubber().clone();
            let check = move || scrubber.check(segment).map(|damage| !damage.is_empty());
            reply::encode(run_blocking(environment, check).await.flatten())
        }
    }
}

async fn offer(node: &Node, laggard: Laggard) -> Result<Offer, Error> {
    check_cluster(node, laggard.member_id)?;
    if !laggard.is_accepted {
        let entries = node.engine.position().saturating_sub(laggard.applied[0]);
        let min_bytes = match entries < MIN_MISSING_ENTRIES {
            true => node.options.engine.segment_bytes * MIN_MISSING_PERCENT / 100,
            false => 0,
        };
        let reader = node.reader.clone();
        let check = move || check_laggard(&reader, laggard.applied, min_bytes);
        run_blocking(&*node.environment, check).await??;
    }
    // Files are sent as they are stored, so compaction must delete the removed events first.
    let query = CompactionQuery { tenant_id: None, position: laggard.removed_through, start: true };
    let removal = compaction::local_status(node, query);
    if !removal.obstacle.is_empty() {
        return Err(unavailable(format!("it cannot compact its files: {}", removal.obstacle)));
    }
    if !removal.is_removed {
        return Ok(Offer::Preparing(removal.done_bytes));
    }
    let (compactor, id) = (Arc::clone(node.engine.compactor()), node.id);
    match run_blocking(&*node.environment, move || FileList::of(&compactor, id)).await?? {
        Listing::Files(list) => return Ok(Offer::Files(list)),
        Listing::Roll => compaction::complete_segment(node, node.engine.position()).await?,
        Listing::Waiting => {}
    }
    Ok(Offer::Preparing(0))
}

fn check_cluster(node: &Node, laggard_id: u64) -> Result<(), Error> {
    let members = node.raft.server_metrics().borrow_watched().committed_membership_config.clone();
    // Erasures wait only for members, so no other server may get events.
    let why = if members.membership().get_node(&laggard_id).is_none() {
        "it does not know this server as a member".to_string()
    } else if node.leader().is_none() || node.file_copy.borrow().declines_entries() {
        "it is not up to date".into()
    } else if !node.engine.damage().places().is_empty() {
        "its data is damaged".into()
    } else {
        return Ok(());
    };
    Err(unavailable(why))
}

fn check_laggard(reader: &LogReader, applied: [u64; 3], min_bytes: u64) -> Result<(), Error> {
    let [index, term, timestamp_ns] = applied;
    let missing = reader.bytes_after(index);
    if missing < min_bytes || missing < reader.bytes_after(0) / MAX_COPIED_PER_MISSING {
        return Err(unavailable("replaying the missing entries is faster"));
    }
    if index > 0 {
        // A log that has diverged may have the only copy of some events, and must not be replaced.
        let own = reader.entries(index..index + 1)?.next().transpose()?;
        if own.is_none_or(|(own, _)| (own.term, own.draft.timestamp_ns) != (term, timestamp_ns)) {
            return Err(unavailable(format!("it has a different entry {index}")));
        }
    }
    Ok(())
}
