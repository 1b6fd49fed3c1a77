//! Arrow's C stream interface over any source of batches.

use std::ffi::{CString, c_char, c_int};

use kimberlite_client::process::Process;
use kimberlite_wire::{Error, ErrorCode};

use super::c_interface::{ArrowField, CArray, CSchema, CStream, array_of, no_array, schema_of};
use super::columns::ArrowColumn;
use crate::boundary::{caught, quietly};

/// Rows of some columns.
pub(crate) struct ArrowBatch {
    pub(crate) length: usize,
    pub(crate) columns: Vec<ArrowColumn>,
}

/// Gives a stream its batches. Both functions may wait.
pub(crate) trait BatchSource: Send {
    /// The columns, the same at every call.
    fn fields(&mut self) -> Result<Vec<ArrowField>, Error>;
    /// The next batch; `None` after the last.
    fn next(&mut self) -> Result<Option<ArrowBatch>, Error>;
}

/// The private data of a stream.
struct StreamOwner {
    batches: Box<dyn BatchSource>,
    last_error: Option<CString>,
    process: Process,
}

/// Makes a stream for the caller, who releases it.
pub(crate) fn export(batches: impl BatchSource + 'static) -> CStream {
    let (batches, process) = (Box::new(batches), Process::current());
    let owner = Box::new(StreamOwner { batches, last_error: None, process });
    CStream {
        get_schema: Some(get_schema),
        get_next: Some(get_next),
        get_last_error: Some(get_last_error),
        release: Some(release),
        private_data: Box::into_raw(owner).cast(),
    }
}

/// Runs one of the stream's functions and keeps its error.
///
/// # Safety
/// The stream must be one that `export` made and that was not released, and no other thread may use
/// it.
unsafe fn run<T>(
    stream: *mut CStream,
    out: *mut T,
    work: impl FnOnce(&mut dyn BatchSource) -> Result<T, Error>,
) -> c_int {
    // SAFETY: the caller's promise.
    let owner = unsafe { &mut *(*stream).private_data.cast::<StreamOwner>() };
    let batches = &mut owner.batches;
    match owner.process.check().and_then(|()| caught(move || work(&mut **batches))) {
        Ok(value) => {
            // SAFETY: Arrow's consumer passes a valid pointer.
            unsafe { out.write(value) };
            owner.last_error = None;
            0
        }
        Err(e) => {
            owner.last_error = CString::new(e.to_string().replace('\0', " ")).ok();
            errno(e.code)
        }
    }
}

unsafe extern "C" fn get_schema(stream: *mut CStream, out: *mut CSchema) -> c_int {
    // SAFETY: Arrow's rules are those that `run` demands.
    unsafe { run(stream, out, |batches| Ok(schema_of(&batches.fields()?))) }
}

unsafe extern "C" fn get_next(stream: *mut CStream, out: *mut CArray) -> c_int {
    let next = |batches: &mut dyn BatchSource| {
        Ok(batches.next()?.map_or_else(no_array, |batch| array_of(batch.length, batch.columns)))
    };
    // SAFETY: as above.
    unsafe { run(stream, out, next) }
}

/// The text belongs to the stream and is valid until its next call.
unsafe extern "C" fn get_last_error(stream: *mut CStream) -> *const c_char {
    // SAFETY: as above.
    let owner = unsafe { &*(*stream).private_data.cast::<StreamOwner>() };
    owner.last_error.as_ref().map_or(std::ptr::null(), |text| text.as_ptr())
}

unsafe extern "C" fn release(stream: *mut CStream) {
    quietly(|| {
        // SAFETY: the consumer passes a stream that it has not released; the owner is ours.
        let owner = unsafe { Box::from_raw((*stream).private_data.cast::<StreamOwner>()) };
        if owner.process.is_ancestor() {
            // Its reader or cursor belongs to the parent.
            std::mem::forget(owner);
        }
    });
    // SAFETY: as above.
    unsafe { (*stream).release = None };
}

/// The closest error number of C.
fn errno(code: ErrorCode) -> c_int {
    match code {
        ErrorCode::InvalidArgument => libc::EINVAL,
        ErrorCode::Timeout => libc::ETIMEDOUT,
        ErrorCode::Closed | ErrorCode::Cancelled => libc::ECANCELED,
        ErrorCode::LimitExceeded => libc::ENOMEM,
        _ => libc::EIO,
    }
}
