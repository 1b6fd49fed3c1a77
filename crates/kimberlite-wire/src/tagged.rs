//! Requests and responses with their tagged fields.
//!
//! A message struct has only the fixed fields. Its tagged fields travel next to it.

use crate::codec::{DecodeError, Field, Reader};
use crate::error::Error;
use crate::field_tag::Tag;
use crate::generated_contract::{ErrorCode, Operation};
use crate::generated_messages::{Request, Response};
use crate::generated_traits::tag;
use crate::tags::Tags;

/// A request or a response with its tagged fields.
#[derive(Clone, Debug, PartialEq)]
pub struct Tagged<B> {
    /// The fixed fields.
    pub body: B,
    /// The tagged fields.
    pub tags: Tags,
}

impl<B> From<B> for Tagged<B> {
    fn from(body: B) -> Tagged<B> {
        Tagged { body, tags: Tags::default() }
    }
}

impl<B> Tagged<B> {
    /// Adds a field as [`Tags::set_unless_default`] does.
    pub fn with<T: Field + Default + PartialEq>(mut self, tag: Tag<T>, value: T) -> Tagged<B> {
        self.tags.set_unless_default(tag, value);
        self
    }
}

impl Tagged<Request> {
    /// Appends the body.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.body.encode(out);
        out.extend_from_slice(self.tags.as_bytes());
    }

    /// Reads a body, and checks that it requires no unknown field.
    pub fn decode(operation: Operation, body: &[u8]) -> Result<Tagged<Request>, Error> {
        let reader = &mut Reader::new(body);
        let body = Request::read(operation, reader)?;
        let tags = Tags::decode(reader.take(reader.len())?)?;
        Tagged { body, tags }.checked()
    }

    /// VERSION_MISMATCH if the request requires a field that this release does not know.
    pub fn checked(self) -> Result<Tagged<Request>, Error> {
        let operation = self.body.operation();
        let Some(tag) = self.tags.unknown_required(operation) else { return Ok(self) };
        let detail = format!(
            "{} requires the field with tag {tag}, which this server does not support; nothing \
             was done: upgrade the server",
            operation.name()
        );
        Err(Error::new(ErrorCode::VersionMismatch, detail))
    }

    /// The position that a member must have applied before it checks the request's history.
    pub fn seen_position(&self) -> u64 {
        self.tags.get(tag::SEEN_POSITION).unwrap_or(self.body.seen_position())
    }
}

impl Tagged<Response> {
    /// Appends the body.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.body.encode(out);
        out.extend_from_slice(self.tags.as_bytes());
    }

    /// Reads a body.
    pub fn decode(operation: Operation, body: &[u8]) -> Result<Tagged<Response>, DecodeError> {
        let reader = &mut Reader::new(body);
        let body = Response::read(operation, reader)?;
        Ok(Tagged { body, tags: Tags::decode(reader.take(reader.len())?)? })
    }
}
