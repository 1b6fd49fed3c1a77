//! Well-formed option structs, so that calls get past the checks of their options.

use kimberlite_ffi::*;

pub(super) fn appending(expected_offset: u64, key: Option<(u64, u64)>) -> KmbAppendOptions {
    let mut options = KmbAppendOptions::from_packed(0, []);
    if expected_offset != KMB_ANY_OFFSET {
        options.flags |= KMB_APPEND_EXPECT_OFFSET;
        options.expected_offset = expected_offset;
    }
    if let Some(key) = key {
        options.flags |= KMB_APPEND_WITH_KEY;
        (options.key_producer_id, options.key_sequence) = key;
    }
    options
}

pub(super) fn reading(from_offset: u64, max_events: u64, max_bytes: u64) -> KmbReadOptions {
    KmbReadOptions { from_offset, max_events, max_bytes, ..KmbReadOptions::from_packed(0, []) }
}

pub(super) fn subscribing(stream_id: u64, from_offset: u64) -> KmbSubscribeOptions {
    KmbSubscribeOptions { stream_id, from_offset, ..KmbSubscribeOptions::from_packed(0, []) }
}
