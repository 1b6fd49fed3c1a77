//! The result of a call, and the record in which JavaScript reads it.

use std::cell::RefCell;

use kimberlite_wire::Error;

use crate::message::write;

/// The result of a call.
pub type CallResult = Result<CallResponse, Error>;

/// The response to a call: numbers, and messages for more.
#[derive(Default)]
pub struct CallResponse {
    numbers: [u64; 8],
    payload: Vec<u8>,
    pub more: Vec<u8>,
}

impl CallResponse {
    pub fn of(numbers: &[u64], payload: Vec<u8>) -> CallResponse {
        let mut response = CallResponse { payload, ..CallResponse::default() };
        response.numbers[..numbers.len()].copy_from_slice(numbers);
        response
    }
}

/// A response as JavaScript reads it: ten words, and the addresses of the messages.
#[repr(C)]
pub struct ResponseRecord {
    tag: u64,
    error: u64,
    numbers: [u64; 8],
    payload: *const u8,
    payload_length: usize,
    more: *const u8,
    more_length: usize,
}

thread_local! {
    /// The last response. It stays valid until the next one.
    static LAST_RESPONSE: RefCell<(CallResponse, Option<Box<ResponseRecord>>)> = RefCell::default();
}

/// Stores a response for JavaScript and returns its address.
pub fn put_response(tag: u32, outcome: CallResult) -> *const ResponseRecord {
    let (error, response) = match outcome {
        Ok(response) => (0, response),
        Err(error) => (error.number, of_error(&error)),
    };
    LAST_RESPONSE.with_borrow_mut(|(kept, record)| {
        *kept = response;
        let record = record.insert(Box::new(ResponseRecord {
            tag: u64::from(tag),
            error: u64::from(error),
            numbers: kept.numbers,
            payload: kept.payload.as_ptr(),
            payload_length: kept.payload.len(),
            more: kept.more.as_ptr(),
            more_length: kept.more.len(),
        }));
        std::ptr::from_ref::<ResponseRecord>(record)
    })
}

fn of_error(error: &Error) -> CallResponse {
    let key = error.outcome_unknown;
    let numbers = [
        u64::from(error.number),
        u64::from(error.is_retryable()),
        u64::from(error.retry_after_ms),
        error.value,
        u64::from(key.is_some()),
        key.map_or(0, |key| key.producer_id),
        key.map_or(0, |key| key.sequence),
        error.stream_id().unwrap_or(0),
        u64::from(error.reason().number()),
    ];
    CallResponse::of(&[], write(&numbers, &[error.detail.as_bytes()]))
}
