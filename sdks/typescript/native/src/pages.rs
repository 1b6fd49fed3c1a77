//! Pages as JavaScript gets them: one array of bytes, which `src/page.ts` takes apart.

use std::mem::MaybeUninit;
use std::ptr::null_mut;
use std::slice::from_raw_parts;

use kimberlite_ffi::{KMB_OK, KmbPage, kmb_page_attributes, kmb_page_origins};
use napi::{Error, Result, sys};

use crate::buffers::{buffer, view};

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

/// The numbers and the bytes of a page. The bytes go to the ArrayBuffer that was lent for them if
/// they fit.
///
/// # Safety
/// The environment must be live, and the page from the library and not freed yet.
pub unsafe fn page(
    env: sys::napi_env,
    page: *const KmbPage,
    numbers: &mut [u64],
    lent: Option<sys::napi_value>,
) -> Result<Option<sys::napi_value>> {
    // SAFETY: the caller's promise.
    let (found, page) = unsafe { (PageParts::of(page)?, &*page) };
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
    let fill = |room: &mut [u8]| found.copy_to(room);
    // SAFETY: the caller's promise.
    unsafe {
        match lent {
            Some(memory) => view(env, memory, length, fill),
            None => buffer(env, length, fill),
        }
    }
    .map(Some)
}
