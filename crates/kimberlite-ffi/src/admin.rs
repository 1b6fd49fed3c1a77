//! The one path of all administrative calls.

use kimberlite_client::{invoke, invoke_offline};
use kimberlite_wire::{CompletionKind, Error, limit};

use crate::boundary::arguments::{OutParam, bounded, slice};
use crate::boundary::boundary;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::owned::ResultPointer;
use crate::queue::KmbQueue;
use crate::results::{KmbRecord, record_pointer};

/// # Safety
/// As for [`slice`].
unsafe fn read_arguments<'a>(arguments: *const u8, len: usize) -> Result<&'a [u8], Error> {
    bounded("the size of arguments in bytes", len, limit::CALL_ARGUMENT_BYTES)?;
    // SAFETY: the caller's promise.
    unsafe { slice("arguments", arguments, len) }
}

fn run(
    call: Call<ResultPointer<KmbRecord>>,
    client: *mut KmbClient,
    number: u32,
    arguments: &[u8],
) -> Result<(), Error> {
    let arguments = arguments.to_vec();
    call.run(client::get(client)?, async move |client, options| {
        Ok(record_pointer(invoke(&client, number, &arguments, &options).await?))
    })
}

/// Runs an administrative call. docs/reference/calls.md lists their arguments and results.
///
/// number: a `KMB_INVOKE_*` constant. arguments: arguments_len bytes from kmb_record_new.
/// record_out: receives the result; the caller reads it with kmb_record_get and frees it with
/// kmb_record_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_invoke(
    client: *mut KmbClient,
    number: u32,
    arguments: *const u8,
    arguments_len: usize,
    call: *const KmbCallOptions,
    record_out: *mut *mut KmbRecord,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::new("record_out", record_out)?).with_options(call)?;
        run(call, client, number, read_arguments(arguments, arguments_len)?)
    })
}

/// Submits kmb_invoke. The completion's result: a KmbRecord, to be freed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_invoke(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    number: u32,
    arguments: *const u8,
    arguments_len: usize,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Invoke;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        run(call, client, number, read_arguments(arguments, arguments_len)?)
    })
}

/// Like kmb_invoke, for the calls that need no client. It does no I/O.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_invoke_offline(
    number: u32,
    arguments: *const u8,
    arguments_len: usize,
    record_out: *mut *mut KmbRecord,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let record_out = OutParam::new("record_out", record_out)?;
        let result = invoke_offline(number, read_arguments(arguments, arguments_len)?)?;
        record_out.write(record_pointer(result).0);
        Ok(())
    })
}
