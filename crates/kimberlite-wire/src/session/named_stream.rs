//! A stream that calls address by name.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::checksum;
use crate::error::Error;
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
}

impl NamedStream {
    /// A name that no call has resolved yet.
    pub fn new(name: &str) -> NamedStream {
        NamedStream { name: name.into(), create: None, stream_id: AtomicU64::new(0) }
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

    /// Sets the stream of a read or an append to the id that the name has now.
    pub fn address(&self, request: &mut Request, stream_id: u64) -> Result<(), Error> {
        if ![0, stream_id].contains(&self.stream_id()) {
            let detail =
                format!("the stream {:?} was replaced; read it again from its start", &*self.name);
            return Err(Error::new(ErrorCode::StreamNotFound, detail));
        }
        let field = request.stream_id_mut();
        *field.ok_or_else(|| Error::invalid("the operation takes no stream name"))? = stream_id;
        Ok(())
    }
}
