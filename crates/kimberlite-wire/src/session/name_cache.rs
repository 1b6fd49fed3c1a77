//! The ids of stream names, for as long as they are known to be right.
//!
//! A running database never reuses a tenant id or a stream id, and a restored one has a log id that
//! the session rejects. However, a server that restarts from an older copy of its directory assigns
//! ids again. Each new connection therefore starts a generation, and earlier entries are used only
//! after an earlier connection has proved that its server is still running.
//!
//! Guards have entries of their own. Their lookups tell the caller nothing, so its offsets still
//! belong to the stream that it last used under the name.

use std::collections::HashMap;

use super::named_stream::NamedStream;
use crate::generated_contract::limit;
use crate::generated_messages::{Request, Response, StreamInfo, StreamInfoResponse};

#[derive(Clone, Copy, Debug)]
struct Entry {
    stream_id: u64,
    data_class: u8,
    /// The generation in which the request for it was sent.
    generation: u64,
}

/// The stream names of one session, and therefore of one database and tenant.
#[derive(Debug, Default)]
pub struct NameCache {
    /// By [`key`].
    entries: HashMap<Box<str>, Entry>,
    /// The number of connections that have become usable.
    pub(super) generation: u64,
    /// The oldest generation that is known to share its history with the current one.
    valid_from: u64,
}

/// The exact name, so that the database sees every other spelling. The key of a guard ends
/// with NUL, which no stream's name contains.
fn key(name: &str, is_guard: bool) -> String {
    name.to_string() + if is_guard { "\0" } else { "" }
}

impl NameCache {
    /// A stream of another class is a miss, so that the server reports the conflict.
    pub(super) fn get(&self, stream: &NamedStream) -> Option<u64> {
        let entry = self.entries.get(key(&stream.name, stream.is_guard()).as_str())?;
        let has_class = stream.create.is_none_or(|class| class.number() == entry.data_class);
        (has_class && entry.generation >= self.valid_from).then_some(entry.stream_id)
    }

    /// Binds a write that depends on offsets to the stream that last had its name, in any
    /// generation. The caller's offsets are from that stream, and may match another by chance.
    pub fn pin(&self, stream: &NamedStream, request: &Request) {
        if stream.has_offset_in(request)
            && let Some(entry) = self.entries.get(key(&stream.name, false).as_str())
        {
            stream.reached(entry.stream_id);
        }
    }

    /// Forgets a name whose stream was not found.
    pub fn remove(&mut self, stream: &NamedStream) {
        self.entries.remove(key(&stream.name, stream.is_guard()).as_str());
    }

    /// Starts the generation of a new connection, and returns it.
    pub(super) fn next_generation(&mut self) -> u64 {
        self.generation += 1;
        self.valid_from = self.generation;
        self.generation
    }

    /// Learns from the response to a request that was sent in generation `sent_in`, on the
    /// connection that started generation `connected_in`.
    pub fn learn(
        &mut self,
        request: &Request,
        response: &Response,
        connected_in: u64,
        sent_in: u64,
    ) {
        if sent_in == self.generation {
            self.valid_from = self.valid_from.min(connected_in);
        }
        let streams = match (request, response) {
            (Request::CreateStream(request), Response::CreateStream(body)) => {
                let (stream_id, data_class) = (body.stream_id, request.data_class);
                let entry = Entry { stream_id, data_class, generation: sent_in };
                return self.insert(&request.name, false, entry);
            }
            (_, Response::StreamInfo(body)) => std::slice::from_ref(&body.stream),
            (_, Response::ListStreams(body)) => &body.streams,
            _ => return,
        };
        for &StreamInfo { ref name, stream_id, data_class, .. } in streams {
            self.insert(name, false, Entry { stream_id, data_class, generation: sent_in });
        }
    }

    /// Learns from the lookup of a guard.
    pub(super) fn learn_for_guard(&mut self, response: &Response, generation: u64) {
        if let Response::StreamInfo(StreamInfoResponse { stream, .. }) = response {
            let StreamInfo { stream_id, data_class, .. } = *stream;
            self.insert(&stream.name, true, Entry { stream_id, data_class, generation });
        }
    }

    fn insert(&mut self, name: &str, is_guard: bool, entry: Entry) {
        if name.len() as u64 > limit::STREAM_NAME_BYTES {
            return;
        }
        if self.entries.len() as u64 >= limit::CACHED_STREAM_NAMES {
            // Evicting an arbitrary eighth needs no bookkeeping on hits, and a scan of more streams
            // than fit still finds most of them.
            let mut index = 0_usize;
            self.entries.retain(|_, _| {
                index += 1;
                !index.is_multiple_of(8)
            });
        }
        self.entries.insert(key(name, is_guard).into(), entry);
    }
}
