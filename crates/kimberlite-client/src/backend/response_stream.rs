//! Responses whose payload is taken as it arrives, from a server or an embedded database.

use std::task::{Context, Poll};

use bytes::Bytes;
use kimberlite_wire::{Error, ErrorCode};

#[cfg(feature = "local")]
use super::embedded::EmbeddedResponseStream;
use super::server::{ServerFlowControl, ServerResponseStream};
use crate::wait::timer::Timer;

/// The payload of a response as it arrives. Dropping it stops the operation that produces it.
pub(crate) enum ResponseStream {
    Server(ServerResponseStream),
    #[cfg(feature = "local")]
    Embedded(EmbeddedResponseStream),
    #[cfg(not(target_family = "wasm"))]
    Direct(super::direct::Chunks),
}

impl ResponseStream {
    /// The next chunk, which may end anywhere; `None` at the end.
    pub(crate) fn poll_chunk(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Error>>> {
        match self {
            ResponseStream::Server(stream) => stream.poll_chunk(context),
            #[cfg(feature = "local")]
            ResponseStream::Embedded(stream) => stream.poll_chunk(context),
            #[cfg(not(target_family = "wasm"))]
            ResponseStream::Direct(chunks) => chunks(context),
        }
    }

    /// The same as a future. TIMEOUT if the timer, which was set to `timeout_ms`, fires first.
    pub(crate) async fn next_chunk(
        &mut self,
        timer: &mut Timer,
        timeout_ms: u64,
        what: &str,
    ) -> Result<Option<Bytes>, Error> {
        std::future::poll_fn(|context| {
            if let Poll::Ready(chunk) = self.poll_chunk(context) {
                return Poll::Ready(chunk.transpose());
            }
            timer.poll(context).map(|fired| {
                fired?;
                let detail = format!("the next part of {what} took longer than {timeout_ms} ms");
                Err(Error::new(ErrorCode::Timeout, detail))
            })
        })
        .await
    }

    /// Grants credit to the sender, also without the stream at hand.
    pub(crate) fn flow_control(&self) -> FlowControl {
        match self {
            ResponseStream::Server(stream) => FlowControl::Server(stream.flow_control()),
            #[cfg(feature = "local")]
            ResponseStream::Embedded(_) => FlowControl::OnDemand,
            #[cfg(not(target_family = "wasm"))]
            ResponseStream::Direct(_) => FlowControl::OnDemand,
        }
    }
}

/// Lets the sender of a response send more of its payload.
#[derive(Clone)]
pub(crate) enum FlowControl {
    Server(ServerFlowControl),
    /// A database in this process is asked for each chunk, so it never sends ahead.
    #[cfg(not(target_family = "wasm"))]
    OnDemand,
}

impl FlowControl {
    pub(crate) fn grant(&self, bytes: u64) {
        match self {
            FlowControl::Server(flow_control) => flow_control.grant(bytes),
            #[cfg(not(target_family = "wasm"))]
            FlowControl::OnDemand => {}
        }
    }
}
