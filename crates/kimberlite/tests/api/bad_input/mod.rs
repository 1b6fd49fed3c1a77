//! Passes bad input to every public function of the crates: each must reject it with the right
//! error, which names the field and its limit, and none may panic. If you add a public function,
//! add a row to its crate's file here, or a reason to the exempt list at the end of its test.

mod attributes;
mod client;
mod engine;
mod following;
mod friendly;
mod generated_admin;
mod imports;
mod log;
mod server;
mod surface;
mod table;
mod typed;
mod wire;

use kimberlite_wire::ErrorCode;

/// The code of errors from the layers below error codes.
const NO_CODE: Option<ErrorCode> = None;

/// A public function without a row or a reason fails its crate's test.
#[test]
#[should_panic(expected = "Client::create_stream has no row with bad input")]
fn a_function_without_a_row_is_noticed() {
    table::Table::new("kimberlite").finish(&[]);
}

/// The functions are those that a caller can reach: also through re-exports and public modules, but
/// neither private ones nor those without arguments.
#[test] // slow
fn public_functions_are_found() {
    let wire = surface::functions("kimberlite-wire");
    for name in ["EventBatch::from_packed", "block::BlockView::parse", "session::Session::call"] {
        assert!(wire.contains(name), "{name}");
    }
    for name in ["EventBatch::checked", "EventBatch::count", "events::EventBatch::slice"] {
        assert!(!wire.contains(name), "{name}");
    }
    let client = surface::functions("kimberlite-client");
    assert!(client.contains("Client::append") && client.contains("blocking::Client::append"));
    assert!(!client.iter().any(|name| name.contains("Backend")));
}
