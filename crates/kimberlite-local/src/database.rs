//! One interface for the linked and the loaded engine. It uses enums rather than trait objects, so
//! that a call to the linked engine needs no additional allocation.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
#[cfg(feature = "linked")]
use kimberlite_engine::{BoxFuture, PayloadStream, TaggedResponse};
use kimberlite_wire::{Error, Response, Tagged};

#[cfg(feature = "linked")]
use crate::linked::LinkedDatabase;
#[cfg(feature = "loaded")]
use crate::loaded::{self, LoadedCall, LoadedDatabase};
use crate::options::{Call, DatabaseIdentity, KeySources, OpenOptions};

/// The largest chunk of a response that the engine is asked for: it stays in a core's cache between
/// the engine's copy and the reader's.
#[cfg(feature = "linked")]
const CHUNK_BYTES: usize = 256 << 10;

/// One client's share of an open database. Dropping it closes it.
pub struct Database(DatabaseKind);

enum DatabaseKind {
    #[cfg(feature = "linked")]
    Linked(LinkedDatabase),
    #[cfg(feature = "loaded")]
    Loaded(LoadedDatabase),
}

impl Database {
    /// Opens the database, or shares it if it is open. Blocks.
    pub fn open(
        options: OpenOptions,
        keys: KeySources,
    ) -> Result<(Database, DatabaseIdentity), Error> {
        #[cfg(feature = "loaded")]
        if loaded::library::is_used() {
            debug_assert_eq!(keys, KeySources::default());
            let (database, identity) = LoadedDatabase::open(&options)?;
            return Ok((Database(DatabaseKind::Loaded(database)), identity));
        }
        #[cfg(feature = "linked")]
        return Database::open_linked(options, keys);
        #[cfg(not(feature = "linked"))]
        unreachable!("a build without the engine always uses the engine library")
    }

    /// [`Database::open`] for the engine library itself, which must not load another one.
    #[cfg(feature = "linked")]
    pub fn open_linked(
        options: OpenOptions,
        keys: KeySources,
    ) -> Result<(Database, DatabaseIdentity), Error> {
        let (database, identity) = LinkedDatabase::open(options, keys)?;
        Ok((Database(DatabaseKind::Linked(database)), identity))
    }

    /// Starts a request. A write is queued before this returns, so writes keep their order.
    pub fn handle(&self, call: Call<'_>, payload: Bytes) -> PendingReply {
        PendingReply(match &self.0 {
            #[cfg(feature = "linked")]
            DatabaseKind::Linked(database) => ReplyKind::Linked(database.handle(call, payload)),
            #[cfg(feature = "loaded")]
            DatabaseKind::Loaded(database) => {
                ReplyKind::Loaded(Some(database.handle(&call, payload)))
            }
        })
    }

    /// Releases this share, even while other threads start requests. Releasing the last one closes
    /// the database, which blocks.
    pub fn close(&self) -> Result<(), Error> {
        match &self.0 {
            #[cfg(feature = "linked")]
            DatabaseKind::Linked(database) => {
                database.close();
                Ok(())
            }
            #[cfg(feature = "loaded")]
            DatabaseKind::Loaded(database) => database.close(),
        }
    }
}

/// The response to a request.
pub struct Reply {
    /// The body with its tagged fields.
    pub response: Tagged<Response>,
    /// The blocks or rows that follow the body, for operations that return any.
    pub payload: Option<Payload>,
}

/// The future of a [`Reply`].
pub struct PendingReply(ReplyKind);

enum ReplyKind {
    #[cfg(feature = "linked")]
    Linked(BoxFuture<'static, Result<TaggedResponse, Error>>),
    /// `None` after the body has arrived.
    #[cfg(feature = "loaded")]
    Loaded(Option<LoadedCall>),
}

impl Future for PendingReply {
    type Output = Result<Reply, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let (response, payload) = match &mut self.0 {
            #[cfg(feature = "linked")]
            ReplyKind::Linked(future) => {
                let (response, payload) = std::task::ready!(future.as_mut().poll(context))?.split();
                (response, payload.map(PayloadKind::Linked))
            }
            #[cfg(feature = "loaded")]
            ReplyKind::Loaded(call) => {
                let pending = call.as_mut().expect("a complete future is not polled again");
                let (body, has_payload) = std::task::ready!(pending.poll_body(context))?;
                (body, call.take().filter(|_| has_payload).map(PayloadKind::Loaded))
            }
        };
        Poll::Ready(Ok(Reply { response, payload: payload.map(Payload) }))
    }
}

/// The payload of a response, produced at the pace of its reader. Dropping it stops that work.
pub struct Payload(PayloadKind);

enum PayloadKind {
    #[cfg(feature = "linked")]
    Linked(Box<dyn PayloadStream>),
    #[cfg(feature = "loaded")]
    Loaded(LoadedCall),
}

impl Payload {
    /// Returns the next chunk, which may end anywhere; `None` at the end.
    pub fn poll_chunk(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, Error>>> {
        match &mut self.0 {
            #[cfg(feature = "linked")]
            PayloadKind::Linked(stream) => stream.poll_chunk(context, CHUNK_BYTES),
            #[cfg(feature = "loaded")]
            PayloadKind::Loaded(call) => call.poll_chunk(context),
        }
    }
}
