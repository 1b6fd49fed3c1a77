//! The bytes of packed events, copied out of a Java array.

use std::ops::Deref;
use std::ptr::null_mut;

use jni_sys::{jbyteArray, jint};
use kimberlite_ffi::{KMB_APPEND_FROM_BUFFER, KMB_OK, kmb_buffer_reserve};

use crate::environment::{Env, java};

/// The library copies a smaller batch, even out of a send buffer.
const MIN_BUFFER_BYTES: usize = 16 << 10;

pub enum EventData {
    Copied(Vec<u8>),
    /// A buffer of `kmb_buffer_reserve`, which an append sends without another copy.
    SendBuffer {
        start: *mut u8,
        length: usize,
    },
}

impl EventData {
    /// Copies the first `length` bytes of an array; the array must have them.
    pub fn copied(env: Env, array: jbyteArray, length: usize) -> EventData {
        EventData::Copied(env.bytes(array, length))
    }

    /// Like [`EventData::copied`], but a large batch goes into a send buffer. Only appends accept
    /// one, and the bytes must not be read after the append.
    pub fn for_append(env: Env, array: jbyteArray, length: usize) -> EventData {
        let mut start = null_mut();
        // SAFETY: `start` is valid for reading and writing.
        let mut reserve = || unsafe { kmb_buffer_reserve(length, &mut start, null_mut()) };
        // If the batch is too large for a buffer, the append reports the limit that it exceeds.
        if length < MIN_BUFFER_BYTES || reserve() != KMB_OK {
            return EventData::copied(env, array, length);
        }
        java!(env, GetByteArrayRegion, array, 0, length as jint, start.cast());
        EventData::SendBuffer { start, length }
    }

    /// The flag that an append of these bytes needs.
    pub fn append_flag(&self) -> u32 {
        match self {
            EventData::Copied(_) => 0,
            EventData::SendBuffer { .. } => KMB_APPEND_FROM_BUFFER,
        }
    }
}

impl Deref for EventData {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match *self {
            EventData::Copied(ref bytes) => bytes,
            // SAFETY: the buffer has `length` initialized bytes, and no append has taken it yet.
            EventData::SendBuffer { start, length } => unsafe {
                std::slice::from_raw_parts(start, length)
            },
        }
    }
}

impl Drop for EventData {
    fn drop(&mut self) {
        if let EventData::SendBuffer { start, .. } = self {
            // SAFETY: `start` holds a reserved buffer, which a pending append keeps alive.
            unsafe { kmb_buffer_reserve(0, start, null_mut()) };
        }
    }
}
