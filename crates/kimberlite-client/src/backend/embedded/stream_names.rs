//! Resolves stream names in an embedded database. A lookup never waits, so every call makes one,
//! and the cache only detects replaced streams. A creation does wait, and later appends wait for it
//! to keep their order.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use kimberlite_wire::session::NamedStream;
use kimberlite_wire::{Actor, Error, ErrorCode, Request, Response, Tagged, tag};
use tokio::sync::{Mutex as FairMutex, MutexGuard};

use super::EmbeddedBackend;
use super::appends::InProgress;
use super::pending_calls::CallDeadline;
use crate::sync::lock;
use crate::types::unexpected_response;

/// The appends that create a stream, or were called after one that does.
#[derive(Default)]
pub(super) struct CreationQueue {
    order: FairMutex<()>,
    len: AtomicUsize,
}

/// Later appends wait until this is dropped.
pub(super) type CreationTurn<'a> = (MutexGuard<'a, ()>, InProgress<'a>);

impl EmbeddedBackend {
    /// Sets the ids of the streams that the request has names for.
    pub(super) async fn resolve(
        &self,
        actor: Option<&Arc<Actor>>,
        stream: Option<&NamedStream>,
        Tagged { body: request, tags }: &mut Tagged<Request>,
        deadline: &CallDeadline<'_>,
    ) -> Result<Option<CreationTurn<'_>>, Error> {
        let mut turn = None;
        if request.operation().has_events() && self.creations.len.load(Ordering::Relaxed) > 0 {
            turn = Some(self.take_turn(deadline).await?);
        }
        let Some(names) = stream else { return Ok(turn) };
        // With a `read_position`, the database detects a recreated stream.
        if tags.get(tag::READ_POSITION).or(tags.get(tag::HISTORY_POSITION)).is_none() {
            let cache = lock(&self.names);
            names.all().for_each(|stream| cache.pin(stream, request));
        }
        for stream in names.all() {
            let stream_id = match self.find(actor, stream, deadline).await? {
                Some(stream_id) => stream_id,
                None => {
                    if turn.is_none() {
                        turn = Some(self.take_turn(deadline).await?);
                    }
                    let creation = stream.tagged_creation().unwrap_or(stream.lookup()?.into());
                    // Boxed, because it is large and rarely needed.
                    let sent = Box::pin(self.send(actor, &creation, Bytes::new(), deadline));
                    let created = sent.await?.body;
                    self.learn_names(&creation.body, &created);
                    match created {
                        Response::CreateStream(created) => created.stream_id,
                        other => return Err(unexpected_response(&other)),
                    }
                }
            };
            stream.address(request, stream_id)?;
            stream.reached(stream_id);
        }
        Ok(turn)
    }

    /// `None` if the stream must be created, or if a creation has to report its other data class.
    async fn find(
        &self,
        actor: Option<&Arc<Actor>>,
        stream: &NamedStream,
        deadline: &CallDeadline<'_>,
    ) -> Result<Option<u64>, Error> {
        let (lookup, timeout) = (Tagged::from(stream.lookup()?), deadline.left());
        match self
            .begin(actor, &lookup, Bytes::new(), timeout, deadline)
            .await
            .map(|reply| reply.response.body)
            .inspect(|found| self.learn_names(&lookup.body, found))
        {
            Ok(Response::StreamInfo(found)) => {
                let has_class = stream.create.is_none_or(|c| c.number() == found.stream.data_class);
                Ok(has_class.then_some(found.stream.stream_id))
            }
            Ok(other) => Err(unexpected_response(&other)),
            Err(e) if e.code == ErrorCode::StreamNotFound => {
                lock(&self.names).remove(stream);
                if stream.create.is_some() { Ok(None) } else { Err(e) }
            }
            Err(e) => Err(e),
        }
    }

    /// Remembers the ids of the names in a response.
    pub(super) fn learn_names(&self, request: &Request, response: &Response) {
        if let Request::CreateStream(_) | Request::StreamInfo(_) | Request::ListStreams(_) = request
        {
            lock(&self.names).learn(request, response, 0, 0);
        }
    }

    async fn take_turn(&self, deadline: &CallDeadline<'_>) -> Result<CreationTurn<'_>, Error> {
        let queued = InProgress::begin(&self.creations.len);
        Ok((self.pending.bounded(self.creations.order.lock(), deadline).await?, queued))
    }
}
