//! The functions that JavaScript provides: the clock, random numbers, sockets and the log.

use bytes::Bytes;
use kimberlite_client::host::Host;
use kimberlite_wire::limit;

#[link(wasm_import_module = "host")]
unsafe extern "C" {
    safe fn now_ms() -> f64;
    pub(crate) safe fn unix_time_ms() -> f64;
    safe fn random() -> f64;
    safe fn next_number() -> f64;
    safe fn dial(socket: f64, address: *const u8, length: usize);
    safe fn send(socket: f64, message: *const u8, length: usize);
    safe fn close(socket: f64);
    safe fn write_log(
        level: u32,
        target: *const u8,
        target_length: usize,
        text: *const u8,
        length: usize,
    );
}

/// The clock and the sockets, as the client core takes them.
pub fn host() -> Host {
    Host {
        now_ms: || now_ms() as u64,
        seed: || random().to_bits(),
        dial: |socket, address| dial(socket as f64, address.as_ptr(), address.len()),
        send: send_all,
        close: |socket| close(socket as f64),
    }
}

/// Passes a log line to JavaScript.
pub fn log(level: u8, target: &str, text: &str) {
    write_log(u32::from(level), target.as_ptr(), target.len(), text.as_ptr(), text.len());
}

/// The largest WebSocket message that every server accepts.
const MESSAGE_BYTES: usize = limit::UNAUTHENTICATED_FRAME_BYTES as usize;

/// Packs pieces into as few messages as possible.
fn send_all(socket: u64, pieces: &[Bytes]) {
    let total: usize = pieces.iter().map(Bytes::len).sum();
    let mut message = Vec::with_capacity(total.min(MESSAGE_BYTES));
    for mut piece in pieces.iter().cloned() {
        while !piece.is_empty() {
            let free = MESSAGE_BYTES - message.len();
            message.extend_from_slice(&piece.split_to(free.min(piece.len())));
            if message.len() == MESSAGE_BYTES {
                send(socket as f64, message.as_ptr(), message.len());
                message.clear();
            }
        }
    }
    if !message.is_empty() {
        send(socket as f64, message.as_ptr(), message.len());
    }
}

/// A number for a new object, unique among all modules.
pub fn new_number() -> u64 {
    next_number() as u64
}
