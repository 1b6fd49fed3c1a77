//! The stream from which a client has last read under each name.
//!
//! The program's offsets come from that stream. A recreated one has other events at them, so it is
//! accepted only once the program has started over.

use std::collections::HashMap;
use std::sync::Mutex;

use kimberlite_wire::limit;

use crate::sync::lock;

/// By name in lower case.
#[derive(Default)]
pub(crate) struct ReadStreams(Mutex<HashMap<String, u64>>);

impl ReadStreams {
    pub(crate) fn get(&self, name: &str) -> Option<u64> {
        lock(&self.0).get(&name.to_ascii_lowercase()).copied()
    }

    pub(crate) fn set(&self, name: &str, stream_id: u64) {
        let mut streams = lock(&self.0);
        if streams.len() as u64 >= limit::CACHED_STREAM_NAMES {
            streams.retain(|_, other| *other % 8 != stream_id % 8);
        }
        streams.insert(name.to_ascii_lowercase(), stream_id);
    }
}
