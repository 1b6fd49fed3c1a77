//! Converts events from and to CloudEvents in JSON, without a client.

use std::ptr::null_mut;

use kimberlite_ffi::{
    KmbDetail, KmbError, KmbPage, kmb_from_cloud_events, kmb_page_free, kmb_to_cloud_events_at,
};
use napi::Result;
use napi::bindgen_prelude::Either;
use napi_derive::napi;

use crate::buffers::Bytes;
use crate::failure::{Failure, call};
use crate::numbers::U64;
use crate::pages::PageParts;
use crate::writes::event_count;

/// A page that no completion delivers.
#[napi(object, object_from_js = false)]
pub struct PackedPage {
    /// How many events it has.
    pub count: u32,
    /// The attributes that have a column, as bits.
    pub attributes: u32,
    /// The length of the events' data.
    pub data_bytes: u32,
    /// Its parts, one after the other.
    pub bytes: Bytes,
}

/// Passes the page that a function of the library makes to `convert`, then frees it.
fn with_page<T>(
    make: impl FnOnce(*mut *mut KmbPage, *mut *mut KmbDetail) -> KmbError,
    convert: impl FnOnce(&KmbPage, PageParts<'_>) -> T,
) -> Result<Either<T, Failure>> {
    let mut page = null_mut();
    if let Err(failure) = call(|detail| make(&mut page, detail)) {
        return Ok(Either::B(failure));
    }
    // SAFETY: the library has just made the page, which is freed once, after its last use.
    unsafe {
        let converted = PageParts::of(page).map(|parts| Either::A(convert(&*page, parts)));
        kmb_page_free(page);
        converted
    }
}

/// Parses one CloudEvent or an array of them.
#[napi]
pub fn from_cloud_events(json: &[u8]) -> Result<Either<PackedPage, Failure>> {
    with_page(
        // SAFETY: the text has that many bytes, and `with_page` gives the outputs.
        |page, detail| unsafe {
            kmb_from_cloud_events(json.as_ptr().cast(), json.len(), page, detail)
        },
        // The events are within the limits of one append.
        |page, found| PackedPage {
            count: page.count as u32,
            attributes: found.attributes,
            data_bytes: page.data_len as u32,
            bytes: Bytes(found.parts.concat()),
        },
    )
}

/// Formats one event, which is packed as for an append.
#[napi]
pub fn to_cloud_event(
    data: &[u8],
    lengths: &[u32],
    attributes: u32,
    offset: U64,
    timestamp_ns: U64,
    source: String,
) -> Result<Either<String, Failure>> {
    with_page(
        // SAFETY: each array has the given length, and `with_page` gives the outputs.
        |page, detail| unsafe {
            kmb_to_cloud_events_at(
                data.as_ptr(),
                data.len(),
                lengths.as_ptr(),
                event_count(lengths, attributes),
                attributes,
                offset.0,
                timestamp_ns.0,
                source.as_ptr().cast(),
                source.len(),
                page,
                detail,
            )
        },
        |_, PageParts { parts: [.., line, _], .. }| String::from_utf8_lossy(line).into_owned(),
    )
}
