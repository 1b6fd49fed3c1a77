//! Replays the outcomes of the calls that an SDK has made, and stops at the first new call.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use kimberlite_wire::{Error, ErrorCode, ErrorReason, Value};

use crate::aggregate::calls::Found;
use crate::aggregate::records::{Fields, record_of};
use crate::record::FieldValue::{self, Bytes, Number};

/// Starts the detail of a call's error, and precedes the call's number. The SDK has the real error.
const FAILED_CALL: &str = "relayed call ";

pub(super) struct Outcomes<'a> {
    pub(super) fields: Fields<'a>,
    /// Whether the SDK's client passes events unchanged.
    pub(super) is_verbatim: bool,
    /// The number of outcomes that have been taken.
    pub(super) count: Cell<u64>,
    /// The first call without an outcome.
    next: RefCell<Vec<u8>>,
}

impl<'a> Outcomes<'a> {
    pub(super) fn new(record: &'a [u8]) -> Result<Outcomes<'a>, Error> {
        let fields = Fields(Cell::new(record));
        let is_verbatim = fields.flag()?;
        Ok(Outcomes { fields, is_verbatim, count: Cell::new(0), next: RefCell::default() })
    }

    /// Runs work as far as the outcomes allow. Returns its response, or the call that it needs.
    pub(super) fn replay(
        &self,
        work: impl Future<Output = Result<Vec<u8>, Error>>,
    ) -> Result<Vec<u8>, Error> {
        match pin!(work).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Pending => Ok(self.next.take()),
            Poll::Ready(Ok(response)) => Ok(response),
            Poll::Ready(Err(error)) => match error.detail.strip_prefix(FAILED_CALL).map(str::parse)
            {
                Some(Ok(call)) => record_of(&[Bytes(b"failed"), Number(call)]),
                _ => Err(error),
            },
        }
    }

    /// Returns once the fields of a call's result come next. Without an outcome, it never returns.
    pub(super) async fn call(&self, request: &[FieldValue<'_>]) -> Result<(), Error> {
        if self.fields.0.get().is_empty() {
            self.next.replace(record_of(request)?);
            return std::future::pending().await;
        }
        self.count.set(self.count.get() + 1);
        let number = self.fields.number()?;
        if number == 0 {
            return Ok(());
        }
        let code = ErrorCode::ALL.into_iter().find(|code| u64::from(code.number()) == number);
        let reason = u8::try_from(self.fields.number()?).ok().and_then(ErrorReason::from_number);
        let detail = format!("{FAILED_CALL}{}", self.count.get());
        Err(Error::new(code.unwrap_or(ErrorCode::Unknown), detail)
            .with_reason(reason.unwrap_or(ErrorReason::Unspecified))
            .with_value(self.fields.number()?))
    }

    pub(super) async fn query(&self, sql: &str, params: &[Value]) -> Result<Found, Error> {
        let mut list = Vec::new();
        for param in params {
            list.extend(record_of(&match param {
                Value::String(text) => [Number(1), Bytes(text.as_bytes())],
                Value::Int64(number) => [Number(0), Number(*number as u64)],
                _ => return Err(Error::new(ErrorCode::Internal, "a parameter cannot be relayed")),
            })?);
        }
        self.call(&[Bytes(b"query"), Bytes(sql.as_bytes()), Bytes(&list)]).await?;
        let first = self.fields.flag()?.then_some(self.fields.number()?);
        Ok(Found { first, position: self.fields.number()? })
    }

    /// The SDK draws the time, because WebAssembly's offline calls have no random numbers.
    pub(super) async fn pause(&self, longest_ms: u64) -> Result<(), Error> {
        self.call(&[Bytes(b"pause"), Number(longest_ms)]).await
    }
}
