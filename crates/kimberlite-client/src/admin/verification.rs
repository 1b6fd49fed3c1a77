//! A verification that succeeds only if it has covered every copy of a stream.

use kimberlite_wire::constant::CLOCK_PROTOCOL_VERSION;
use kimberlite_wire::{Error, ErrorCode};

use super::generated_types::VerifiedStream;
use crate::client::Client;
use crate::config::CallOptions;
use crate::types::StreamId;

pub(super) async fn verify_cluster(
    client: &Client,
    stream: StreamId,
    call: &CallOptions,
) -> Result<VerifiedStream, Error> {
    let (found, skipped) = client.verify_members(stream, call).await?;
    if !found.valid {
        let offset = found.first_bad_offset;
        let detail = format!("the block at offset {offset} does not match the hash chain");
        Err(Error::new(ErrorCode::Corruption, detail))
    } else if let Some(member) = skipped.first() {
        let detail = format!("could not verify the copy at {member}");
        Err(Error::new(ErrorCode::ClusterUnavailable, detail))
    } else if (1..CLOCK_PROTOCOL_VERSION.into()).contains(&client.backend.protocol_version()) {
        let detail = "the server does not report which members it has verified; upgrade it";
        Err(Error::new(ErrorCode::VersionMismatch, detail))
    } else {
        Ok(VerifiedStream { count: found.count, head: found.head.to_vec() })
    }
}
