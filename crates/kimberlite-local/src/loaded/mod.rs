//! The client's side of the engine library's interface.

pub(crate) mod library;
mod own_file;

use std::task::{Context, Poll};

use bytes::Bytes;
use kimberlite_wire::{Error, ErrorCode, Response, Tagged};

use crate::abi::encoding::Message;
use crate::abi::{EngineTable, Outcome, Owner, Status, WakeHandle};
use crate::options::{Call, DatabaseIdentity, OpenOptions};

pub(crate) struct LoadedDatabase {
    engine: &'static EngineTable,
    database: Owner,
}

impl LoadedDatabase {
    pub(crate) fn open(options: &OpenOptions) -> Result<(LoadedDatabase, DatabaseIdentity), Error> {
        let engine = library::engine()?;
        let mut database = Owner::none();
        match (engine.open)(options.to_bytes().into(), &mut database) {
            Outcome { status: Status::Body, bytes } => {
                Ok((LoadedDatabase { engine, database }, DatabaseIdentity::from_bytes(bytes)?))
            }
            other => Err(failure(other)),
        }
    }

    pub(crate) fn handle(&self, call: &Call<'_>, payload: Bytes) -> LoadedCall {
        let (call, payload) = (call.to_bytes().into(), payload.into());
        // SAFETY: the database is from this engine's `open`.
        let call = unsafe { (self.engine.handle)(&self.database, call, payload) };
        LoadedCall { engine: self.engine, call }
    }

    pub(crate) fn close(&self) -> Result<(), Error> {
        // SAFETY: the database is from this engine's `open`.
        let outcome = unsafe { (self.engine.close)(&self.database) };
        if outcome.status == Status::End { Ok(()) } else { Err(failure(outcome)) }
    }
}

/// A request in progress, and then its payload.
pub(crate) struct LoadedCall {
    engine: &'static EngineTable,
    call: Owner,
}

impl LoadedCall {
    fn poll(&mut self, context: &Context<'_>) -> Poll<Outcome> {
        let waker = WakeHandle::new(context.waker().clone());
        // SAFETY: the call is from this engine's `handle`.
        let outcome = unsafe { (self.engine.poll)(&mut self.call, &waker) };
        if outcome.status == Status::Pending { Poll::Pending } else { Poll::Ready(outcome) }
    }

    /// Returns the response's body, and whether a payload follows.
    pub(crate) fn poll_body(
        &mut self,
        context: &Context<'_>,
    ) -> Poll<Result<(Tagged<Response>, bool), Error>> {
        self.poll(context).map(|outcome| match outcome.status {
            Status::Body => Ok((Tagged::from_bytes(outcome.bytes)?, false)),
            Status::BodyWithPayload => Ok((Tagged::from_bytes(outcome.bytes)?, true)),
            _ => Err(failure(outcome)),
        })
    }

    pub(crate) fn poll_chunk(
        &mut self,
        context: &Context<'_>,
    ) -> Poll<Option<Result<Bytes, Error>>> {
        self.poll(context).map(|outcome| match outcome.status {
            Status::Chunk => Some(Ok(outcome.bytes.into_bytes())),
            Status::End => None,
            _ => Some(Err(failure(outcome))),
        })
    }
}

/// Returns the error in an outcome that is not the expected one.
fn failure(Outcome { status, bytes }: Outcome) -> Error {
    match status {
        Status::Failed => Error::from_bytes(bytes).unwrap_or_else(|undecodable| undecodable),
        _ => Error::new(ErrorCode::Internal, format!("the engine library returned {status:?}")),
    }
}
