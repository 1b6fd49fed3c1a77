//! The client core as a WebAssembly module. JavaScript provides the clock and the sockets;
//! everything else is the same code as for the other languages.
//!
//! Each module uses only those before it: `imports` (what JavaScript provides), `logging`,
//! `message` (the format of arguments and payloads), `values`, `response`, `results`, `tasks` (the
//! executor), `handles` (what JavaScript holds), `calls` (the operations), `cloud_events`,
//! `exports` (what JavaScript calls).
#![cfg(target_family = "wasm")]

mod calls;
mod cloud_events;
mod exports;
mod generated_options;
mod handles;
mod imports;
mod logging;
mod message;
mod response;
mod results;
mod tasks;
mod values;
