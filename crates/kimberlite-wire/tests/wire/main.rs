//! Tests the encodings, and the protocol session on a simulated network.

mod arbitrary_bytes;
mod attributes;
mod blocks;
mod frames;
mod golden;
mod keepalive;
mod messages;
mod packed_events;
mod producer_numbers;
mod protocol_page;
mod row_batches;
mod runs;
mod simulation;
mod stored_blocks;
mod stream_names;
mod tagged_fields;
mod versions;

/// The number of random cases: KIMBERLITE_ROUNDS if set, else `long` with KIMBERLITE_LONG=1.
/// These tests are the first to run, so they do not wait for kimberlite-testbed to compile.
fn rounds(default: u32, long: u32) -> u32 {
    match std::env::var("KIMBERLITE_ROUNDS") {
        Ok(rounds) => rounds.parse().expect("KIMBERLITE_ROUNDS is a number"),
        Err(_) if std::env::var_os("KIMBERLITE_LONG").is_some_and(|value| value == "1") => long,
        Err(_) => default,
    }
}
