//! A database that the program reaches by a function call: a server's own, for its HTTP API.
//!
//! Each request is executed once. Nothing is retried, and appends have no producer.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kimberlite_wire::session::NamedStream;
use kimberlite_wire::{Error, ErrorCode, Request, Response, Tagged};

use crate::answer::Answer;
use crate::types::unexpected_response;

/// Polls the next chunk of a payload, which may end anywhere; `None` at the end.
pub type Chunks = Box<dyn FnMut(&mut Context<'_>) -> Poll<Option<Result<Bytes, Error>>> + Send>;

/// The future of a response's body and payload.
pub type Execution =
    Pin<Box<dyn Future<Output = Result<(Tagged<Response>, Chunks), Error>> + Send>>;

/// Executes requests for one caller.
pub trait Executor: Send + Sync {
    /// The timeout bounds the whole response, except for the payload of a subscription.
    fn execute(
        self: Arc<Self>,
        request: Tagged<Request>,
        payload: Bytes,
        timeout: Duration,
    ) -> Execution;
}

pub(super) struct DirectBackend {
    pub(super) executor: Arc<dyn Executor>,
    pub(super) log_id: [u8; 16],
}

impl DirectBackend {
    /// Sends a request and returns the whole response, whose size the request must limit.
    pub(super) async fn call(
        &self,
        stream: Option<&NamedStream>,
        mut request: Tagged<Request>,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Answer, Error> {
        let started = Instant::now();
        let names = Vec::from_iter(stream.into_iter().flat_map(NamedStream::all));
        for stream in names {
            // The request itself is not sent if this fails.
            let timeout = timeout.saturating_sub(started.elapsed());
            let stream_id = self.resolve(stream, timeout).await.map_err(Error::without_effect)?;
            stream.address(&mut request.body, stream_id)?;
            stream.reached(stream_id);
        }
        let timeout = timeout.saturating_sub(started.elapsed());
        let (response, mut chunks) =
            Arc::clone(&self.executor).execute(request, payload, timeout).await?;
        let mut answer = Answer::from(response);
        while let Some(chunk) = poll_fn(&mut chunks).await {
            answer.payload.push(chunk?);
        }
        Ok(answer)
    }

    /// The id that a name has now. A creation also reports a stream of another data class.
    async fn resolve(&self, stream: &NamedStream, timeout: Duration) -> Result<u64, Error> {
        let send = |request| Arc::clone(&self.executor).execute(request, Bytes::new(), timeout);
        let found = send(stream.lookup()?.into()).await.map(|(response, _)| response.body);
        let creation = match (found, stream.tagged_creation()) {
            (Ok(Response::StreamInfo(found)), _)
                if stream.create.is_none_or(|class| class.number() == found.stream.data_class) =>
            {
                return Ok(found.stream.stream_id);
            }
            (Ok(_), Some(creation)) => creation,
            (Err(error), Some(creation)) if error.code == ErrorCode::StreamNotFound => creation,
            (found, _) => return Err(unexpected_response(&found?)),
        };
        match send(creation).await?.0.body {
            Response::CreateStream(created) => Ok(created.stream_id),
            other => Err(unexpected_response(&other)),
        }
    }
}
