//! Pages as JavaScript gets them: one copy of all parts, or a view of each. `src/page.ts` decodes
//! them.

use std::mem::MaybeUninit;
use std::ptr::null_mut;
use std::slice::from_raw_parts;
use std::sync::Arc;

use kimberlite_ffi::{KMB_OK, KmbPage, kmb_page_attributes, kmb_page_free, kmb_page_origins};
use napi::bindgen_prelude::ToNapiValue;
use napi::{Error, Result, sys};

use crate::buffers::{buffer, external};

/// Smaller pages are always copied: that is faster, and their recycled buffers may be much larger.
const ZERO_COPY_BYTES: usize = 64 << 10;

/// The bit of a tag that requests views. JavaScript's own tags have 32 bits.
const ZERO_COPY_TAG: u64 = 1 << 32;

/// The tag of an operation that returns a page.
pub fn page_tag(tag: u32, zero_copy: bool) -> u64 {
    u64::from(tag) | if zero_copy { ZERO_COPY_TAG } else { 0 }
}

/// A stream's name, the principal, the person and the purpose.
const SOURCE_TEXTS: usize = 4;

/// The memory of a page, in the order in which JavaScript gets it.
pub struct PageParts<'a> {
    /// The attributes that have a column, as bits.
    pub attributes: u32,
    /// How many sources the events have; 0 for a read or subscription without a filter.
    pub sources: usize,
    /// The numbers come first, the widest before the others, so that they are aligned:
    ///
    /// - timestamps, offsets, positions, and the streams of the sources;
    /// - lengths, the ends of the attributes' values, each event's source, and the ends of the
    ///   sources' texts;
    /// - those texts, the data, and the attributes' values.
    ///
    /// Without sources, there are no offsets and positions either.
    pub parts: [&'a [u8]; 11],
}

impl<'a> PageParts<'a> {
    /// # Safety
    /// The page must be from the library, and must not be freed while the result is in use.
    pub unsafe fn of(page: *const KmbPage) -> Result<PageParts<'a>> {
        let (mut found, mut origins) = (MaybeUninit::uninit(), MaybeUninit::uninit());
        // SAFETY: the caller's promise; a page's columns have a value for each event, are never
        // NULL, and live as long as the page.
        unsafe {
            if kmb_page_attributes(page, found.as_mut_ptr(), null_mut()) != KMB_OK
                || kmb_page_origins(page, origins.as_mut_ptr(), null_mut()) != KMB_OK
            {
                return Err(Error::from_reason("the page's columns cannot be read"));
            }
            let (page, found, origins) = (&*page, found.assume_init(), origins.assume_init());
            let parts = [
                from_raw_parts(page.timestamps.cast(), page.count * 8),
                from_raw_parts(origins.offsets.cast(), origins.count * 8),
                from_raw_parts(origins.positions.cast(), origins.count * 8),
                from_raw_parts(origins.stream_ids.cast(), origins.source_count * 8),
                from_raw_parts(page.lens.cast(), page.count * 4),
                from_raw_parts(found.ends.cast(), page.count * 4 * found.columns as usize),
                from_raw_parts(origins.sources.cast(), origins.count * 4),
                from_raw_parts(origins.text_ends.cast(), origins.source_count * 4 * SOURCE_TEXTS),
                from_raw_parts(origins.text, origins.text_len),
                from_raw_parts(page.data, page.data_len),
                from_raw_parts(found.data, found.data_len),
            ];
            Ok(PageParts { attributes: found.attributes, sources: origins.source_count, parts })
        }
    }

    fn copy_to(&self, mut room: &mut [u8]) {
        for part in self.parts {
            let (place, rest) = room.split_at_mut(part.len());
            place.copy_from_slice(part);
            room = rest;
        }
    }
}

/// A page of the library, which is freed on drop.
pub struct OwnedPage(*mut KmbPage);

// SAFETY: any thread may read and free a page.
unsafe impl Send for OwnedPage {}
// SAFETY: as above.
unsafe impl Sync for OwnedPage {}

impl Drop for OwnedPage {
    fn drop(&mut self) {
        // SAFETY: the page has no other owner.
        unsafe { kmb_page_free(self.0) };
    }
}

impl OwnedPage {
    /// # Safety
    /// The page must be from the library, and nobody else may free it.
    pub unsafe fn new(page: *mut KmbPage) -> OwnedPage {
        OwnedPage(page)
    }

    /// Writes the page's numbers, and returns its bytes in the form that `tag` requests.
    ///
    /// # Safety
    /// The environment must be live.
    pub unsafe fn into_js(
        self,
        env: sys::napi_env,
        tag: u64,
        numbers: &mut [u64],
    ) -> Result<sys::napi_value> {
        // SAFETY: the page is not freed before this function returns.
        let (found, page) = unsafe { (PageParts::of(self.0)?, &*self.0) };
        numbers.copy_from_slice(&[
            page.count as u64,
            page.first_offset,
            page.end_offset,
            page.position,
            u64::from(found.attributes),
            page.data_len as u64,
            page.next_offset,
            found.sources as u64,
        ]);
        let length = found.parts.iter().map(|part| part.len()).sum();
        // SAFETY: the caller's promise. The parts are this page's own heap memory, which the
        // library does not read again.
        unsafe {
            if tag & ZERO_COPY_TAG == 0 || length < ZERO_COPY_BYTES {
                return buffer(env, length, |room| found.copy_to(room));
            }
            let owner = Arc::new(self);
            let parts = found.parts.into_iter().filter(|part| !part.is_empty());
            let views: Result<Vec<_>> = parts.map(|part| external(env, &owner, part)).collect();
            Vec::to_napi_value(env, views?)
        }
    }
}
