//! Erasures whose scope is a required argument, so that a missing value cannot widen it.

use kimberlite_wire::Error;

use super::erasure::erase;
use super::generated_types::{
    EraseOffsetsOptions, EraseOptions, EraseStreamOptions, EraseSubjectOptions, ErasureReceipt,
};
use crate::client::Client;
use crate::config::CallOptions;
use crate::types::StreamId;

pub(super) async fn erase_subject(
    client: &Client,
    reference: &str,
    subject: &str,
    options: &EraseSubjectOptions,
    call: &CallOptions,
) -> Result<ErasureReceipt, Error> {
    let EraseSubjectOptions { stream, prefix, dry_run, .. } = options.clone();
    let options = EraseOptions { stream, prefix, dry_run, ..EraseOptions::default() };
    erase(client, reference, &options.subject(subject), call).await
}

pub(super) async fn erase_offsets(
    client: &Client,
    reference: &str,
    stream: StreamId,
    offsets: &[u64],
    options: &EraseOffsetsOptions,
    call: &CallOptions,
) -> Result<ErasureReceipt, Error> {
    let options = EraseOptions::default().dry_run(options.dry_run);
    erase(client, reference, &options.stream(stream).offsets(offsets), call).await
}

pub(super) async fn erase_stream(
    client: &Client,
    reference: &str,
    stream: StreamId,
    options: &EraseStreamOptions,
    call: &CallOptions,
) -> Result<ErasureReceipt, Error> {
    let options = EraseOptions::default().dry_run(options.dry_run);
    erase(client, reference, &options.stream(stream), call).await
}
