//! Filters and places, between JavaScript and the C ABI.

use kimberlite_ffi::{KmbFilter, KmbPlace};
use napi_derive::napi;

use crate::numbers::U64;

/// Which events are wanted. What is empty or 0 lets all pass.
#[napi(object, object_to_js = false)]
pub struct Filter {
    /// How the stream's name begins.
    pub prefix: String,
    /// The classes of streams, as bits.
    pub data_classes: u32,
    /// The types of events.
    pub types: Vec<String>,
    /// Their subjects.
    pub subjects: Vec<String>,
}

/// Passes a filter to `work` as a C struct, or NULL. The pointers are valid until it returns.
pub fn with_filter<T>(filter: Option<Filter>, work: impl FnOnce(*const KmbFilter) -> T) -> T {
    let Some(filter) = filter else { return work(std::ptr::null()) };
    let values = || filter.types.iter().chain(&filter.subjects);
    let text: String = [&filter.prefix].into_iter().chain(values()).map(String::as_str).collect();
    // The strings and arrays of JavaScript are too short to overflow 32 bits.
    let lens: Vec<u32> = values().map(|value| value.len() as u32).collect();
    work(&KmbFilter {
        text: text.as_ptr().cast(),
        text_len: text.len(),
        lens: if lens.is_empty() { std::ptr::null() } else { lens.as_ptr() },
        prefix_len: filter.prefix.len() as u32,
        type_count: filter.types.len() as u32,
        subject_count: filter.subjects.len() as u32,
        data_classes: filter.data_classes,
    })
}

/// A point in the order of a tenant's events.
#[napi(object)]
pub struct Place {
    /// A position.
    pub position: U64,
    /// A stream within that position.
    pub stream_id: U64,
    /// An offset of that stream.
    pub offset: U64,
}

impl From<Place> for KmbPlace {
    fn from(Place { position, stream_id, offset }: Place) -> KmbPlace {
        KmbPlace { position: position.0, stream_id: stream_id.0, offset: offset.0 }
    }
}

impl From<KmbPlace> for Place {
    fn from(KmbPlace { position, stream_id, offset }: KmbPlace) -> Place {
        Place { position: U64(position), stream_id: U64(stream_id), offset: U64(offset) }
    }
}
