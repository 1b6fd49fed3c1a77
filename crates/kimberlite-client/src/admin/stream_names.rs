//! Resolves the stream name of an administrative call.
//!
//! The name is always looked up. Unlike a read or an append, such a call can succeed for a deleted
//! stream, so an outdated id in the cache would go unnoticed.

use std::sync::Arc;

use kimberlite_wire::Error;
use kimberlite_wire::session::NamedStream;

use super::values::Check;
use crate::client::Client;
use crate::config::CallOptions;
use crate::subscription::history::remaining;
use crate::types::StreamId;
use crate::wait::background::now_ms;

/// The stream of a call, and the client and options for the rest of the call.
pub(super) struct Target {
    /// Confirms a name after a reconnection, because a server that restarted from an older copy of
    /// its directory may have assigned the id to another stream.
    pub(super) client: Client,
    /// `None` only if the call has neither an id nor a name.
    pub(super) stream: Option<StreamId>,
    pub(super) call: CallOptions,
}

impl Target {
    pub(super) async fn find(
        client: &Client,
        id: Option<StreamId>,
        name: Option<&str>,
        call: &CallOptions,
    ) -> Result<Target, Error> {
        let mut client = client.clone();
        let Some(name) = name else { return Ok(Target { client, stream: id, call: *call }) };
        if id.is_some() {
            return Err(Error::invalid("stream and stream_name are both set; use one of them"));
        }
        name.check("stream_name")?;
        // Rejects a name that is too long, as reads and appends do.
        NamedStream::new(name).lookup()?;
        let started_ms = now_ms();
        client.backend = Arc::new(client.backend.with_names(NamedStream::guard(name, 0)));
        let found = client.stream_by_name(name, call).await.map_err(Error::without_effect)?;
        let stream = StreamId(found.stream_id);
        // In a request, 0 would select the whole tenant.
        stream.check("the id in the response")?;
        let call = remaining(&client.backend, call, started_ms)?;
        client.backend = Arc::new(client.backend.with_names(NamedStream::guard(name, stream.0)));
        Ok(Target { client, stream: Some(stream), call })
    }
}
