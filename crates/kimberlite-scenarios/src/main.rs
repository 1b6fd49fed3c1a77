//! The scenario driver for the Rust client. test-fixtures/README.md describes its protocol.

mod aggregate;
mod generated_admin;
mod generated_options;
mod steps;
mod values;

use serde_json::{Value as Json, json};

use crate::values::Argument;

fn main() -> std::io::Result<()> {
    let mut driver = steps::Driver::default();
    for line in std::io::stdin().lines() {
        let request: Json = serde_json::from_str(&line?)?;
        let response = match driver.call(request["op"].text(), &request["args"]) {
            Ok(result) => json!({ "result": result }),
            Err(e) => {
                let (reason, stream) = (e.reason().number(), e.stream_id().unwrap_or(0));
                json!({ "error": [e.code.name(), e.detail, e.is_retryable(), reason, stream] })
            }
        };
        println!("{response}");
    }
    Ok(())
}
