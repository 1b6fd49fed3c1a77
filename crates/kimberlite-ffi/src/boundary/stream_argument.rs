//! The stream of a call: stream_id, or the option stream_name.

use std::ffi::c_char;

use kimberlite_client::{StreamId, StreamRef};
use kimberlite_wire::{Error, limit};

use super::arguments::{bounded, text};

pub(crate) enum StreamArgument {
    Id(StreamId),
    Name(String),
}

impl From<u64> for StreamArgument {
    fn from(stream_id: u64) -> StreamArgument {
        StreamArgument::Id(StreamId(stream_id))
    }
}

impl From<StreamArgument> for StreamRef {
    fn from(stream: StreamArgument) -> StreamRef {
        match stream {
            StreamArgument::Id(id) => StreamRef::Id(id),
            StreamArgument::Name(name) => StreamRef::Name(name),
        }
    }
}

impl StreamArgument {
    /// # Safety
    /// The name must be NULL or valid for reading `name_len` bytes.
    pub(crate) unsafe fn new(
        stream_id: u64,
        name: *const c_char,
        name_len: usize,
    ) -> Result<StreamArgument, Error> {
        if name.is_null() && name_len == 0 {
            return Ok(stream_id.into());
        }
        if stream_id != 0 {
            return Err(Error::invalid("stream_id must be 0 if options.stream_name is set"));
        }
        bounded("the length of the stream name in bytes", name_len, limit::STREAM_NAME_BYTES)?;
        // SAFETY: the caller guarantees it.
        Ok(StreamArgument::Name(unsafe { text("options.stream_name", name, name_len)? }.into()))
    }
}
