//! A stream that calls address by name.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::checksum;
use crate::error::Error;
use crate::generated_contract::constant::ANY_OFFSET;
use crate::generated_contract::{DataClass, ErrorCode, limit};
use crate::generated_messages::{CreateStreamRequest, Request, StreamInfoRequest};
use crate::generated_traits::tag;
use crate::tagged::Tagged;

/// The name of a call's stream, and afterwards its id. Calls that share one, such as the pages of
/// a read, all reach the same stream or fail.
#[derive(Debug)]
pub struct NamedStream {
    pub(super) name: Box<str>,
    /// The data class with which the stream is created, and which an existing one must have.
    pub create: Option<DataClass>,
    stream_id: AtomicU64,
    usage: Usage,
    /// The other names of the same write.
    others: Vec<NamedStream>,
}

/// How a request uses the id of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Usage {
    /// As the stream of a read or an append.
    Whole,
    /// In the part with this index. A write's parts are its appends, its unchanged streams and its
    /// subject conditions, in that order.
    Part(usize),
    /// The request already has the id, which the name must still have.
    Guard,
}

impl NamedStream {
    /// A name that no call has resolved yet.
    pub fn new(name: &str) -> NamedStream {
        let (stream_id, others) = (AtomicU64::new(0), Vec::new());
        NamedStream { name: name.into(), create: None, stream_id, usage: Usage::Whole, others }
    }

    /// Makes the requests that have this id fail unless it is the id of the name. With the id 0,
    /// it marks the lookup of that id.
    #[doc(hidden)]
    pub fn guard(name: &str, stream_id: u64) -> NamedStream {
        let stream_id = AtomicU64::new(stream_id);
        NamedStream { stream_id, usage: Usage::Guard, ..NamedStream::new(name) }
    }

    /// Adds the name of a part of a write to its `names`: an append, an unchanged stream or a
    /// subject condition, which are counted in that order.
    #[doc(hidden)]
    pub fn add_part(names: &mut Option<NamedStream>, index: usize, name: &str) {
        let part = NamedStream { usage: Usage::Part(index), ..NamedStream::new(name) };
        match names {
            Some(first) => first.others.push(part),
            None => *names = Some(part),
        }
    }

    /// All names of the call, starting with this one.
    #[doc(hidden)]
    pub fn all(&self) -> impl Iterator<Item = &NamedStream> {
        let is_lookup = self.is_guard() && self.stream_id() == 0;
        (!is_lookup).then_some(self).into_iter().chain(&self.others)
    }

    /// Whether it is from [`NamedStream::guard`].
    #[doc(hidden)]
    pub fn is_guard(&self) -> bool {
        self.usage == Usage::Guard
    }

    /// Whether a request depends on the name. A guard ignores requests for other streams.
    #[doc(hidden)]
    pub fn applies_to(&self, request: &Request) -> bool {
        !self.is_guard() || request.stream_id() == self.stream_id()
    }

    /// Whether it is the call's only name, and that of the stream that is read or appended to.
    pub(super) fn is_single(&self) -> bool {
        self.usage == Usage::Whole && self.others.is_empty()
    }

    /// Whether a write expects an offset of this stream. Offset 0 is right for any new stream.
    pub(super) fn has_offset_in(&self, request: &Request) -> bool {
        let is_later = |offset| (1..ANY_OFFSET).contains(&offset);
        let (appends, unchanged, conditions) = match request {
            Request::Append(append) => return is_later(append.expected_offset),
            Request::Transact(write) => (&write.appends, &write.unchanged, &[][..]),
            Request::AppendIf(write) => (&write.appends, &write.unchanged, &write.conditions[..]),
            _ => return false,
        };
        let mut expected = appends.iter().map(|append| append.expected_offset);
        if let Usage::Part(index) = self.usage {
            let offsets = expected.chain(unchanged.iter().map(|stream| stream.offset));
            let mut offsets = offsets.chain(conditions.iter().map(|c| c.since_offset));
            return offsets.nth(index).is_some_and(is_later);
        }
        unchanged.is_empty()
            && (expected.any(is_later)
                || conditions.iter().any(|c| c.stream_id == 0 && c.since_offset > 0))
    }

    /// The name as it was given.
    #[doc(hidden)]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The request that resolves the name. It fails if the name is empty or too long.
    pub fn lookup(&self) -> Result<Request, Error> {
        match self.name.len() as u64 {
            0 => Err(Error::invalid("the stream name is empty")),
            len if len > limit::STREAM_NAME_BYTES => {
                let what = "the length of the stream name in bytes";
                Err(Error::limit(what, len, limit::STREAM_NAME_BYTES))
            }
            _ => {
                let name = String::from(&*self.name);
                Ok(Request::StreamInfo(StreamInfoRequest { stream_id: 0, name }))
            }
        }
    }

    /// The request that creates the stream, or checks the data class of an existing one.
    pub fn creation(&self) -> Option<Request> {
        let (data_class, name) = (self.create?.number(), String::from(&*self.name));
        Some(Request::CreateStream(CreateStreamRequest { name, data_class }))
    }

    /// [`NamedStream::creation`] with its tagged fields.
    #[doc(hidden)]
    pub fn tagged_creation(&self) -> Option<Tagged<Request>> {
        Some(Tagged::from(self.creation()?).with(tag::HASHES_WRITERS, true))
    }

    /// Equal for names that differ only in case.
    pub(super) fn name_hash(&self) -> u64 {
        checksum::crc32c(self.name.to_ascii_lowercase().as_bytes()).into()
    }

    /// The id of the stream that a call has reached; 0 until then.
    pub fn stream_id(&self) -> u64 {
        self.stream_id.load(Ordering::Acquire)
    }

    /// Records that a call has reached this stream.
    pub fn reached(&self, stream_id: u64) {
        self.stream_id.store(stream_id, Ordering::Release);
    }

    /// Records the stream of a read or an append that has succeeded.
    pub(super) fn reached_by(&self, request: &mut Request) {
        if let (Usage::Whole, Some(stream_id)) = (self.usage, request.stream_id_mut()) {
            self.reached(*stream_id);
        }
    }

    /// Gives a request the id that the name has now.
    pub fn address(&self, request: &mut Request, stream_id: u64) -> Result<(), Error> {
        if ![0, stream_id].contains(&self.stream_id()) {
            let detail =
                format!("the stream {:?} was replaced; read it again from its start", &*self.name);
            return Err(Error::new(ErrorCode::StreamNotFound, detail));
        }
        let field = match self.usage {
            Usage::Whole => request.stream_id_mut(),
            Usage::Part(index) => part_id_mut(request, index),
            Usage::Guard => return Ok(()),
        };
        *field.ok_or_else(|| Error::invalid("the operation takes no stream name"))? = stream_id;
        Ok(())
    }
}

fn part_id_mut(request: &mut Request, index: usize) -> Option<&mut u64> {
    let (appends, unchanged, conditions) = match request {
        Request::Transact(write) => (&mut write.appends, &mut write.unchanged, &mut [][..]),
        Request::AppendIf(write) => {
            (&mut write.appends, &mut write.unchanged, &mut write.conditions[..])
        }
        _ => return None,
    };
    let ids = appends.iter_mut().map(|append| &mut append.stream_id);
    let ids = ids.chain(unchanged.iter_mut().map(|stream| &mut stream.stream_id));
    ids.chain(conditions.iter_mut().map(|condition| &mut condition.stream_id)).nth(index)
}
