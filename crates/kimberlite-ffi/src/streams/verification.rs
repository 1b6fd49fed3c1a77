//! Verifying a stream's hash chain, in the database or in this process.

use kimberlite_client::StreamId;
use kimberlite_wire::{CompletionKind, Error};

use crate::boundary::arguments::OutParam;
use crate::boundary::boundary;
use crate::calls::{Call, CallResult, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::queue::{CompletionPayload, KmbQueue};
use crate::results::{KmbVerification, OwnedVerification};

impl CallResult for KmbVerification {
    type Output = KmbVerification;

    fn into_output(self) -> KmbVerification {
        self
    }

    fn into_payload(self) -> CompletionPayload {
        OwnedVerification::new(self, ()).into_pointer().into_payload()
    }
}

fn verify(
    call: Call<KmbVerification>,
    client: *mut KmbClient,
    stream_id: u64,
) -> Result<(), Error> {
    call.run(client::get(client)?, async move |client, options| {
        Ok(client.verify(StreamId(stream_id), &options).await?.into())
    })
}

fn verify_locally(
    call: Call<KmbVerification>,
    client: *mut KmbClient,
    stream_id: u64,
) -> Result<(), Error> {
    call.run(client::get(client)?, async move |client, options| {
        Ok(client.verify_locally(StreamId(stream_id), &options).await?.into())
    })
}

/// Verifies a stream's hash chain in the database. Returns OK even if the chain is invalid; check
/// the result's valid field.
///
/// verification_out: receives the result.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_verify(
    client: *mut KmbClient,
    stream_id: u64,
    call: *const KmbCallOptions,
    verification_out: *mut KmbVerification,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let verification_out = OutParam::new("verification_out", verification_out)?;
        verify(Call::blocking(verification_out).with_options(call)?, client, stream_id)
    })
}

/// Submits kmb_verify. The completion's result: a KmbVerification, to be freed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_verify(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    stream_id: u64,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Verify;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        verify(call, client, stream_id)
    })
}

/// Reads a stream and verifies its hash chain in this process, trusting the database only for the
/// stream's name, data class and head. Concurrent appends are excluded. If a block is damaged,
/// altered or missing, or the chain does not end at that head, returns OK with valid set to 0.
/// Fails with REMOVED if events were erased or have expired; use the verify_history call instead.
///
/// call: its deadline applies to each read. verification_out: receives the result.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_verify_locally(
    client: *mut KmbClient,
    stream_id: u64,
    call: *const KmbCallOptions,
    verification_out: *mut KmbVerification,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let verification_out = OutParam::new("verification_out", verification_out)?;
        verify_locally(Call::blocking(verification_out).with_options(call)?, client, stream_id)
    })
}

/// Submits kmb_verify_locally. The completion's kind is KMB_COMPLETION_VERIFY; its result: a
/// KmbVerification, to be freed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_verify_locally(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    stream_id: u64,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Verify;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        verify_locally(call, client, stream_id)
    })
}
