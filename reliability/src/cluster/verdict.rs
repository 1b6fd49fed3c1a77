//! The checks of a cluster whose faults and load have ended.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kimberlite_client::blocking::Client;
use kimberlite_client::{CallOptions, Error, StreamId, VerifiedHead, genesis_of};
use kimberlite_testbed::{Cluster, MEMBERS};

use super::faults::sleep_ms;
use super::load::Load;
use crate::history_client::connect;
use crate::server::TOKEN;
use crate::storm::read_verified;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A stream's chain, as the leader has it.
struct Chain {
    stream: StreamId,
    start: VerifiedHead,
    end: VerifiedHead,
}

/// No member has exited by itself or panicked.
pub fn check_processes(cluster: &mut Cluster) -> Result<(), String> {
    for member in &mut cluster.members {
        member.check()?;
        if let Some(line) = member.log().lines().find(|line| line.contains("panicked")) {
            return Err(member.failure(&format!("has logged {line:?}")));
        }
    }
    Ok(())
}

/// Each batch is where its answer said, and each member holds the leader's chains.
pub fn check_streams(cluster: &mut Cluster, load: &Load) -> Result<(), String> {
    let (mut chains, options) = (Vec::new(), CallOptions::default());
    for stream in [load.small, load.batches] {
        let info = load.client.stream_info(stream, &options).map_err(|e| e.to_string())?;
        let start = genesis_of(1, &info).map_err(|e| e.to_string())?;
        let read = read_verified(&load.client, stream, start, info.next_offset, &options);
        let (events, end) = read.map_err(|e| e.to_string())?;
        if stream == load.batches {
            load.ledger.check(stream, 0, &events, end)?;
        }
        chains.push(Chain { stream, start, end });
    }
    load.ledger.finish()?;
    (0..MEMBERS).try_for_each(|index| check_member(cluster, index, &chains))
}

/// Reads a member's own copy: the others are paused meanwhile, so that none can answer for it.
fn check_member(cluster: &mut Cluster, index: usize, chains: &[Chain]) -> Result<(), String> {
    let signal_others = |cluster: &mut Cluster, name| {
        let mut others = (0..MEMBERS).filter(|other| *other != index);
        others.try_for_each(|other| cluster.members[other].signal(name))
    };
    let (start, address) = (Instant::now(), cluster.members[index].clients.to_string());
    loop {
        signal_others(cluster, "STOP")?;
        let heads = own_heads(&address, chains);
        signal_others(cluster, "CONT")?;
        let failure = |what: String| cluster.members[index].failure(&what);
        match heads.map_err(|e| failure(format!("cannot be read: {e}")))? {
            Some(heads) if heads.iter().eq(chains.iter().map(|chain| &chain.end)) => return Ok(()),
            Some(_) => return Err(failure("has another chain than the leader".into())),
            None if start.elapsed() > TIMEOUT => return Err(failure("does not catch up".into())),
            None => sleep_ms(1_000),
        }
    }
}

/// The heads that the member's blocks lead to, or `None` if it lags behind.
fn own_heads(address: &str, chains: &[Chain]) -> Result<Option<Vec<VerifiedHead>>, Error> {
    let client = connect(address, TOKEN, TIMEOUT.as_millis() as u64)?;
    let (stale, mut heads) = (CallOptions { stale: true, ..Default::default() }, Vec::new());
    for Chain { stream, start, end } in chains {
        let own_end = client.read(*stream, 0, 1, 0, &stale)?.stream_end_offset();
        if own_end < end.next_offset {
            return Ok(None);
        }
        heads.push(read_verified(&client, *stream, *start, own_end, &stale)?.1);
    }
    Ok(Some(heads))
}

/// A stream's times never fall, and no clock that jumped has carried them into the future.
pub fn check_times(client: &Client, stream: StreamId) -> Result<(), String> {
    let mut last_ns = 0;
    for page in client.pages(stream, 0, 100_000) {
        for time_ns in page.map_err(|e| e.to_string())?.timestamps() {
            if *time_ns < last_ns {
                return Err(format!("the time of events falls from {last_ns} to {time_ns}"));
            }
            last_ns = *time_ns;
        }
    }
    match (UNIX_EPOCH + Duration::from_nanos(last_ns)).duration_since(SystemTime::now()) {
        Ok(ahead) if ahead.as_secs() > 1 => {
            Err(format!("the last event is {ahead:?} in the future"))
        }
        _ => Ok(()),
    }
}
