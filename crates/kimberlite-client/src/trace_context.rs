//! Adds a `traceparent` to the events of a write, and the same one to those of its retry.

use std::collections::{HashMap, VecDeque};
use std::sync::Mutex;

use kimberlite_wire::{AppendKey, Attribute, Error, EventBatch, limit};

use crate::append_options::AppendOptions;
use crate::backend::{Backend, UNKNOWN_LOG_ID};
use crate::process::PerProcess;
use crate::sync::lock;

/// WebAssembly has no tracing, and omits this module's code to stay small.
const IS_SUPPORTED: bool = cfg!(not(target_family = "wasm"));

const MAX_REMEMBERED: usize = 65_536;

#[derive(Clone, Copy)]
struct TraceContext {
    traceparent: [u8; 55],
}

/// The database, the tenant and the key.
type WriteId = ([u8; 16], u64, AppendKey);

/// The contexts of the newest writes with an unknown outcome. A retry with a key must send the
/// same bytes as the first attempt, and may use another client.
#[derive(Default)]
struct RetryContexts {
    by_write: HashMap<WriteId, TraceContext>,
    order: VecDeque<WriteId>,
}

static RETRY_CONTEXTS: PerProcess<Mutex<RetryContexts>> = PerProcess::new();

impl RetryContexts {
    /// A client that has not connected yet gets the newest context with its tenant and key.
    fn get(&self, write: WriteId) -> Option<TraceContext> {
        let (log_id, tenant_id, key) = write;
        if log_id != UNKNOWN_LOG_ID {
            return self.by_write.get(&write).copied();
        }
        let mut matching = self.order.iter().filter(|(_, t, k)| (*t, *k) == (tenant_id, key));
        self.by_write.get(matching.next_back()?).copied()
    }

    fn insert(&mut self, write: WriteId, context: TraceContext) {
        if self.by_write.insert(write, context).is_none() {
            self.order.push_back(write);
        }
        if self.order.len() > MAX_REMEMBERED
            && let Some(oldest) = self.order.pop_front()
        {
            self.by_write.remove(&oldest);
        }
    }
}

fn write_id(backend: &Backend, key: AppendKey) -> WriteId {
    (backend.log_id(), backend.tenant_id(), key)
}

/// The context that one write sends, if any.
pub(crate) struct WriteTrace(Option<TraceContext>);

impl WriteTrace {
    /// Chooses the context in the options; with a key, that of the first attempt.
    pub(crate) fn new(backend: &Backend, options: &AppendOptions) -> Result<WriteTrace, Error> {
        let given = options.traceparent.as_deref().filter(|text| !text.is_empty());
        if !IS_SUPPORTED {
            return match given {
                Some(_) => Err(Error::invalid("traceparent is not supported in WebAssembly")),
                None => Ok(WriteTrace(None)),
            };
        }
        let given = given.map(parse).transpose()?;
        backend.process().check()?;
        Ok(WriteTrace(match options.key {
            Some(key) => {
                let write = write_id(backend, key);
                lock(&RETRY_CONTEXTS).get(write)
            }
            None => given.map(|traceparent| TraceContext { traceparent }),
        }))
    }

    /// Returns the events to send. They are unchanged if the batch would exceed its limit.
    pub(crate) fn apply(&self, events: EventBatch) -> EventBatch {
        match &self.0 {
            Some(context) if IS_SUPPORTED => context.add_to(&events).unwrap_or(events),
            _ => events,
        }
    }

    /// Keeps the context for a retry, if the error has a key.
    pub(crate) fn failed(&self, backend: &Backend, error: &Error) {
        let Some(key) = error.outcome_unknown.filter(|_| IS_SUPPORTED) else { return };
        let (write, mut contexts) = (write_id(backend, key), lock(&RETRY_CONTEXTS));
        if let Some(context) = self.0 {
            contexts.insert(write, context);
        } else {
            // A restored database can issue a key again.
            contexts.by_write.remove(&write);
        }
    }
}

fn parse(traceparent: &str) -> Result<[u8; 55], Error> {
    let is_valid = traceparent.bytes().enumerate().all(|(index, byte)| match index {
        2 | 35 | 52 => byte == b'-',
        _ => byte.is_ascii_hexdigit(),
    });
    <[u8; 55]>::try_from(traceparent.as_bytes()).ok().filter(|_| is_valid).ok_or_else(|| {
        Error::invalid("traceparent must be 2, 32, 16 and 2 hexadecimal digits, joined by hyphens")
    })
}

impl TraceContext {
    fn add_to(&self, events: &EventBatch) -> Result<EventBatch, Error> {
        let [types, subjects, ids, times, given]: [Vec<&[u8]>; 5] = Attribute::ALL
            .map(|attribute| events.attributes().column(attribute).into_iter().flatten().collect());
        let data: Vec<&[u8]> = events.iter().collect();
        let (mut bytes, mut bounds) = (Vec::new(), vec![0]);
        for index in 0..data.len() {
            let metadata = given.get(index).copied().unwrap_or_default();
            match self.extended(metadata) {
                Some(parts) => parts.iter().for_each(|part| bytes.extend_from_slice(part)),
                None => bytes.extend_from_slice(metadata),
            }
            bounds.push(bytes.len());
        }
        let metadata: Vec<&[u8]> = bounds.windows(2).map(|at| &bytes[at[0]..at[1]]).collect();
        EventBatch::from_slices(&data, [&types, &subjects, &ids, &times, &metadata])
    }

    /// The parts of the metadata with a new last member. Invalid JSON stays invalid.
    fn extended<'a>(&'a self, metadata: &'a [u8]) -> Option<[&'a [u8]; 6]> {
        let object = if metadata.is_empty() { "{}" } else { std::str::from_utf8(metadata).ok()? };
        // An escaped letter could spell the same name.
        if ["\"traceparent\"", "\\u006", "\\u007"].iter().any(|taken| object.contains(taken)) {
            return None;
        }
        let (head, tail) = object.as_bytes().split_at(object.rfind('}')?);
        let comma: &[u8] = if head.trim_ascii_end().ends_with(b"{") { b"" } else { b"," };
        let parts: [&[u8]; 6] =
            [head, comma, b"\"traceparent\":\"", &self.traceparent, b"\"", tail];
        let len: usize = parts.iter().map(|part| part.len()).sum();
        (len as u64 <= limit::METADATA_BYTES).then_some(parts)
    }
}

#[cfg(test)]
mod tests {
    use kimberlite_wire::NewEvent;

    use super::*;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    fn context() -> TraceContext {
        TraceContext { traceparent: parse(PARENT).unwrap() }
    }

    /// Only the metadata changes, whether or not an event has an id.
    #[test]
    fn only_the_metadata_changes() {
        let batch = |first: &str, second: &str| {
            let event = NewEvent::new("a").event_type("t").subject("s").time_ns(-1);
            let events = [event.clone().event_id("1").metadata(first), event.metadata(second)];
            EventBatch::from_events(events).unwrap()
        };
        let traced = format!(r#"{{"traceparent":"{PARENT}"}}"#);
        assert_eq!(context().add_to(&batch("", "")), Ok(batch(&traced, &traced)));
    }

    /// The oldest context is dropped, and a repeated failure counts once.
    #[test]
    fn remembered_contexts_are_bounded() {
        let id = |sequence| ([0; 16], 1, AppendKey { producer_id: 1, sequence });
        let mut contexts = RetryContexts::default();
        for sequence in (0..=MAX_REMEMBERED as u64).chain([7]) {
            contexts.insert(id(sequence), context());
        }
        assert_eq!([0, 1].map(|n| contexts.by_write.contains_key(&id(n))), [false, true]);
    }
}
