//! Converts a `KmbPage` to Python's `Page`; see `_pages.py`.

use std::mem::zeroed;
use std::ptr::null_mut;

use super::api::Object;
use super::object::{Outcome, Owned, Slots, bytes, named_tuple, none, require, tuple, unsigned};
use crate::generated::KMB_OK;
use crate::results::{KmbAttributes, KmbOrigins, KmbPage, kmb_page_attributes, kmb_page_origins};

/// Returns an array as a slice of `memory`, which is indexed by address, or else as a copy.
#[inline(never)]
unsafe fn column<T>(memory: Option<&Object>, start: *const T, count: usize) -> Outcome {
    let len = count * size_of::<T>();
    match memory {
        Some(memory) if len > 0 => memory.slice(start.expose_provenance(), start.addr() + len),
        // SAFETY: the caller passes an array of a live page.
        _ => bytes(unsafe { std::slice::from_raw_parts(start.cast(), len) }),
    }
}

unsafe fn origin_columns(memory: Option<&Object>, origins: &KmbOrigins) -> Outcome<[Owned; 6]> {
    // SAFETY: the arrays have the lengths that `KmbOrigins` documents.
    unsafe {
        Ok([
            column(memory, origins.offsets, origins.count)?,
            column(memory, origins.positions, origins.count)?,
            column(memory, origins.sources, origins.count)?,
            column(memory, origins.stream_ids, origins.source_count)?,
            column(memory, origins.text, origins.text_len)?,
            column(memory, origins.text_ends, 4 * origins.source_count)?,
        ])
    }
}

pub(super) unsafe fn decode_page(constants: &Object, arguments: &Object) -> Outcome {
    let [page_class, columns_class, origins_class, new_tuple, view_bytes] = constants.unpack()?;
    let [address, sourced, retain] = arguments.unpack()?;
    let (page, sourced) = (address.to_pointer::<KmbPage>()?, sourced.to_bool()?);
    let names = [c"_columns", c"first_offset", c"position", c"stream_end_offset"];
    let slots = Slots::of(page_class, names)?;
    // SAFETY: the caller keeps the page alive, until `memory` does.
    unsafe {
        let (mut attributes, mut origins): (KmbAttributes, KmbOrigins) = zeroed();
        require(kmb_page_attributes(page, &raw mut attributes, null_mut()) == KMB_OK)?;
        require(!sourced || kmb_page_origins(page, &raw mut origins, null_mut()) == KMB_OK)?;
        let page = page.read();
        let is_large = page.data_len >= view_bytes.to_usize()?;
        let retain = retain.optional().filter(|_| is_large);
        let memory = retain.map(|retain| retain.call(&*tuple([])?)).transpose()?;
        let memory = memory.as_deref();
        let origins = if sourced {
            named_tuple(new_tuple, origins_class, origin_columns(memory, &origins)?)?
        } else {
            none()
        };
        let columns = [
            unsigned(page.count as u64)?,
            unsigned(page.first_offset)?,
            unsigned(if sourced {
                page.next_offset
            } else {
                page.first_offset + page.count as u64
            })?,
            column(memory, page.data, page.data_len)?,
            column(memory, page.ends, page.count)?,
            column(memory, page.lens, page.count)?,
            column(memory, page.timestamps, page.count)?,
            unsigned(attributes.attributes.into())?,
            column(memory, attributes.data, attributes.data_len)?,
            column(memory, attributes.ends, attributes.columns as usize * page.count)?,
            origins,
        ];
        slots.create([
            named_tuple(new_tuple, columns_class, columns)?,
            unsigned(page.first_offset)?,
            unsigned(page.position)?,
            unsigned(page.end_offset)?,
        ])
    }
}
