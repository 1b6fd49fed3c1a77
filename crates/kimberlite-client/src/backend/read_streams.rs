//! The stream from which a client has last read under each name.
//!
//! The program's offsets come from that stream. A recreated one has other events at them, so it is
//! accepted only once the program has started over.

use std::collections::HashMap;
use std::sync::Mutex;

use kimberlite_wire::limit;

use crate::sync::lock;

/// By name: for whole forward reads, and for all others. A look at the last event or
/// at one subject does not mean that the program has started over.
#[derive(Default)]
pub(crate) struct ReadStreams(Mutex<HashMap<String, [Option<u64>; 2]>>);

impl ReadStreams {
    pub(crate) fn get(&self, name: &str, is_partial: bool) -> Option<u64> {
        let ids = *lock(&self.0).get(name)?;
        ids[usize::from(is_partial)].or(ids[usize::from(!is_partial)])
    }

    pub(crate) fn set(&self, name: &str, is_partial: bool, stream_id: u64) {
        let mut streams = lock(&self.0);
        if streams.len() as u64 >= limit::CACHED_STREAM_NAMES && !streams.contains_key(name) {
            streams.retain(|_, ids| ids[0].or(ids[1]).is_some_and(|id| id % 8 != stream_id % 8));
        }
        let ids = streams.entry(name.to_string()).or_default();
        ids[usize::from(is_partial)] = Some(stream_id);
        // Starting over with the whole stream also ends the guard of partial reads.
        ids[1] = ids[1].filter(|_| is_partial);
    }
}
