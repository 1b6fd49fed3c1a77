//! Strings that the C functions borrow.

use std::ffi::c_char;
use std::ptr::null;

use super::api::{self, Object};
use super::object::{Outcome, Owned};

/// Keeps encoded strings alive during a call.
#[derive(Default)]
pub(super) struct Strings(Vec<Owned>);

type Text = (*const c_char, usize);

impl Strings {
    pub(super) fn add(&mut self, text: &Object) -> Outcome<Text> {
        let encoded = text.to_utf8()?;
        let text = encoded.as_bytes().map(|bytes| (bytes.as_ptr().cast(), bytes.len()));
        self.0.push(encoded);
        text
    }

    /// Returns a stream's id and name, of which one is set.
    pub(super) fn stream(&mut self, stream: &Object) -> Outcome<(u64, Text)> {
        if stream.has_class(api::PyUnicode_Type()) {
            Ok((0, self.add(stream)?))
        } else {
            Ok((stream.to_u64()?, (null(), 0)))
        }
    }
}
