//! Retention, legal holds, proofs, a denied call and erasure.
//!
//!     kimberlite key new --signing clinic.example/db sign.key > sign.pub
//!     cargo run -p kimberlite --example governance

use std::error::Error;
use std::time::Duration;

use kimberlite::blocking::Client;
use kimberlite::{
    DataClass, EraseSubjectOptions, EraseSubjectsOptions, ErasureReceipt, ErrorCode, NewEvent,
    Offset, PlaceHoldOptions, ProvenEvent, RemovalStatusOptions, SetPolicyOptions,
    SignedCheckpointOptions, verify_proof,
};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Returns the proven event and the erasure's receipt. `keys` is the directory of the key files.
pub fn run(keys: &str) -> Result<(ProvenEvent, ErasureReceipt), Box<dyn Error>> {
    let public_key = std::fs::read_to_string(format!("{keys}/sign.pub"))?;
    let address = format!("memory:governance?allow_removal=true&signing_key_file={keys}/sign.key");
    let client = Client::connect(address.as_str())?;
    // This client lacks allow_removal, as admin tokens do by default.
    let service = Client::connect("memory:governance")?;

    let visits = client.create_stream("visits", DataClass::Phi)?;
    let invoices = client.create_stream("invoices", DataClass::Phi)?;
    for stream in [visits, invoices] {
        client.append(stream, [NewEvent::new("check-up").subject("patient/7")])?;
    }

    // cut-begin retain
    let policy = SetPolicyOptions::default().stream(invoices).keep_for(2192 * DAY).locked(true);
    client.set_policy(&policy)?;
    client.place_hold("case-12", &PlaceHoldOptions::default().subject("patient/7"))?;
    // Release the hold when the case closes.
    client.release_hold("case-12")?;
    // cut-end

    // cut-begin prove
    let checkpoint = client.signed_checkpoint(&SignedCheckpointOptions::default())?;
    let origin = checkpoint.lines().next().unwrap_or_default();
    let proof = client.prove(visits, Offset::START)?;
    // The recipient needs no database.
    let proven = verify_proof(&proof, &public_key, origin)?;
    println!("proven: {} {}", proven.stream_name, proven.subject);
    // cut-end

    // cut-begin denied
    let user = service.acting_for("user/42", "support")?;
    match user.erase_subject("request-81", "patient/7", &EraseSubjectOptions::default()) {
        Err(error) if error.code == ErrorCode::PermissionDenied => {
            println!("denied: ask an administrator");
        }
        other => drop(other?),
    }
    // cut-end

    // cut-begin erase
    let options = EraseSubjectsOptions::default();
    let receipt = client.erase_subjects("request-81", &["patient/7"], &options)?.receipt;
    println!("{} erased, {} kept", receipt.erased, receipt.kept);
    let status = client.removal_status(&RemovalStatusOptions::default().reference("request-81"))?;
    if status.is_removed {
        println!("removed from every member");
    }
    // cut-end

    service.close()?;
    client.close()?;
    Ok((proven, receipt))
}

#[allow(dead_code)] // The tests call `run` instead.
fn main() -> Result<(), Box<dyn Error>> {
    run(".").map(drop)
}
