//! Filters and places, as C gives them.

use std::ffi::c_char;

use kimberlite_client::EventFilter;
use kimberlite_wire::{Error, Place, limit};

use crate::boundary::arguments::{bounded, null, slice, text};

/// Selects events by stream prefix, data class, type and subject; all four must match. Functions
/// copy it before they return. A NULL pointer or a zeroed struct matches every event.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct KmbFilter {
    /// Concatenated UTF-8: the stream name prefix, which ignores ASCII case, then the types to
    /// match, then the subjects to match.
    pub text: *const c_char,
    /// Bytes of text.
    pub text_len: usize,
    /// The lengths of the types, then those of the subjects, in bytes. It must be NULL if both
    /// counts are 0, so that a list which happens to be empty is rejected instead of matching all.
    pub lens: *const u32,
    /// The length of the prefix in bytes; 0 for any name.
    pub prefix_len: u32,
    /// The number of types; 0 for any.
    pub type_count: u32,
    /// The number of subjects; 0 for any.
    pub subject_count: u32,
    /// The data classes to match, as a mask of 1 << KMB_DATA_CLASS_…; 0 for any.
    pub data_classes: u32,
}

/// A point in the order of a tenant's events, which is by position, stream id and offset. Reading
/// resumes at this point, inclusive. A stream_id and offset of 0 include the whole position.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct KmbPlace {
    /// A position.
    pub position: u64,
    /// A stream within that position.
    pub stream_id: u64,
    /// An offset of that stream.
    pub offset: u64,
}

/// # Safety
/// The pointer must be NULL or valid for reading, as [`KmbFilter`] says.
pub(super) unsafe fn read_filter(filter: *const KmbFilter) -> Result<EventFilter, Error> {
    if filter.is_null() {
        return Ok(EventFilter::default());
    }
    // SAFETY: the caller's promise; it may be unaligned.
    let filter = unsafe { filter.read_unaligned() };
    let (types, subjects) = (filter.type_count as usize, filter.subject_count as usize);
    bounded("the number of the filter's types", types, limit::FILTER_VALUES)?;
    bounded("the number of the filter's subjects", subjects, limit::FILTER_VALUES)?;
    if types + subjects == 0 && !filter.lens.is_null() {
        return Err(Error::invalid(
            "the list at filter.lens is empty; set it to NULL to select all types and subjects",
        ));
    }
    // SAFETY: the caller's promise.
    let (mut rest, lens) = unsafe {
        (
            text("filter.text", filter.text, filter.text_len)?,
            slice("filter.lens", filter.lens, types + subjects)?,
        )
    };
    let misfit = || Error::invalid("filter.prefix_len and filter.lens do not divide filter.text");
    let mut take = |len: &u32| {
        let taken;
        (taken, rest) = rest.split_at_checked(*len as usize).ok_or_else(misfit)?;
        Ok::<String, Error>(taken.to_string())
    };
    let filter = kimberlite_wire::EventFilter {
        stream_prefix: take(&filter.prefix_len)?,
        data_classes: filter.data_classes,
        types: lens[..types].iter().map(&mut take).collect::<Result<_, _>>()?,
        subjects: lens[types..].iter().map(&mut take).collect::<Result<_, _>>()?,
    };
    if rest.is_empty() { Ok(EventFilter::from_wire(filter)) } else { Err(misfit()) }
}

/// # Safety
/// The pointer must be NULL or valid for reading.
pub(super) unsafe fn read_place(argument: &str, place: *const KmbPlace) -> Result<Place, Error> {
    if place.is_null() {
        return Err(null(argument));
    }
    // SAFETY: the caller's promise; it may be unaligned.
    let KmbPlace { position, stream_id, offset } = unsafe { place.read_unaligned() };
    Ok(Place { position, stream_id, offset })
}
