//! Two exports that panic, for the tests of the boundary. Only the development build has them.

use kimberlite_wire::CompletionKind;

use crate::boundary::boundary;
use crate::calls::Call;
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::queue::KmbQueue;

/// Panics within the boundary.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_test_panic(detail_out: *mut *mut KmbDetail) -> KmbError {
    boundary!(detail_out, { panic!("a forced panic") })
}

/// Panics within a submitted operation.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_test_submit_panic(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::submitted(queue, CompletionKind::Append, tag, operation_out)?;
        call.run(client::get(client)?, async move |_, _| {
            if tag != u64::MAX {
                panic!("a forced panic");
            }
            Ok(())
        })
    })
}
