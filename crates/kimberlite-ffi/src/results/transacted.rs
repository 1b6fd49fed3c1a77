//! Where a transaction landed.

use kimberlite_client::Transacted;

use crate::boundary::quietly;
use crate::generated::{KMB_REPEAT_NO, KMB_REPEAT_UNKNOWN, KMB_REPEAT_YES};
use crate::owned::{OwnedResult, ResultPointer};

/// The result of a transaction.
///
/// Ownership: freed once by kmb_transacted_free; first_offsets is valid until then. Threads: any
/// thread may read it.
#[repr(C)]
pub struct KmbTransacted {
    /// For each append, the offset of its first event.
    pub first_offsets: *const u64,
    /// The number of appends.
    pub count: usize,
    /// Its position, which no other events have.
    pub position: u64,
    /// The commit time, in nanoseconds since the Unix epoch.
    pub timestamp_ns: u64,
}

pub(crate) type OwnedTransacted = OwnedResult<KmbTransacted, Transacted>;

/// A result for the caller, who frees it.
pub(crate) fn transacted_pointer(transacted: Transacted) -> ResultPointer<KmbTransacted> {
    let Transacted { first_offsets: ref offsets, position, timestamp_ns, .. } = transacted;
    let public = KmbTransacted {
        first_offsets: offsets.as_ptr(),
        count: offsets.len(),
        position,
        timestamp_ns,
    };
    OwnedTransacted::new(public, transacted).into_pointer()
}

pub(crate) const fn repeat_number(repeated: Option<bool>) -> u32 {
    match repeated {
        Some(false) => KMB_REPEAT_NO,
        Some(true) => KMB_REPEAT_YES,
        None => KMB_REPEAT_UNKNOWN,
    }
}

/// Returns whether an idempotent transaction found its events already stored, as one of
/// `KMB_REPEAT_*`. transacted: a result from the library, not a copy; NULL gives KMB_REPEAT_UNKNOWN.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_transacted_repeat(transacted: *const KmbTransacted) -> u32 {
    // SAFETY: the caller passes NULL or a result of its own.
    let owned = unsafe { transacted.cast::<OwnedTransacted>().as_ref() };
    repeat_number(owned.and_then(|owned| owned.memory.repeated))
}

/// Frees the result of a transaction. Call it only once; NULL is ignored.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_transacted_free(transacted: *mut KmbTransacted) {
    // SAFETY: the caller passes NULL or a result of its own.
    quietly(|| unsafe { OwnedTransacted::free(transacted) });
}
