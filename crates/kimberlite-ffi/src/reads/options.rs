//! The option structs of reads and subscriptions.

use std::ffi::c_char;

use kimberlite_client::{ReadOptions, StreamId, SubscribeOptions};
use kimberlite_wire::{Error, Place};

use super::filter::{KmbFilter, KmbPlace, read_filter, read_place};
use crate::boundary::arguments::{null, text};
use crate::boundary::sized::read_sized;
use crate::boundary::stream_argument::StreamArgument;
use crate::generated::{
    KMB_READ_BACKWARDS, KMB_READ_BEFORE_OFFSET, KMB_READ_SKIP_EXPIRED, KMB_SUBSCRIBE_ALL_STREAMS,
    KMB_SUBSCRIBE_SKIP_EXPIRED,
};

/// Selects the events of a read. Zero the struct and set size and max_events. A NULL pointer
/// selects the first 1,000 events. It is copied before the call returns.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct KmbReadOptions {
    /// The size of this struct, which later versions may extend.
    pub size: u32,
    /// A combination of KMB_READ_BACKWARDS, KMB_READ_BEFORE_OFFSET and KMB_READ_SKIP_EXPIRED.
    pub flags: u32,
    /// The first offset of a forward read.
    pub from_offset: u64,
    /// With KMB_READ_BEFORE_OFFSET, the exclusive upper bound of a backward read.
    pub before_offset: u64,
    /// The maximum number of events in a page; at least 1.
    pub max_events: u64,
    /// The approximate maximum size of a page; 0 for the limit.
    pub max_bytes: u64,
    /// The types and subjects to match, or NULL. Filtered and backward pages have origins.
    pub filter: *const KmbFilter,
    /// The UTF-8 name of the stream, or NULL. With a name, the argument stream_id must be 0.
    pub stream_name: *const c_char,
    /// The length of stream_name in bytes.
    pub stream_name_len: usize,
}

/// Selects the events of a subscription. Zero the struct and set size. It is copied before the call
/// returns.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct KmbSubscribeOptions {
    /// The size of this struct, which later versions may extend.
    pub size: u32,
    /// A combination of KMB_SUBSCRIBE_ALL_STREAMS and KMB_SUBSCRIBE_SKIP_EXPIRED.
    pub flags: u32,
    /// For one stream: its id.
    pub stream_id: u64,
    /// For one stream: the first offset.
    pub from_offset: u64,
    /// For all streams: where to start, or NULL for the beginning. The position KMB_FROM_NOW selects
    /// new events. A named reader takes only a position, and uses it only when it is created.
    pub from: *const KmbPlace,
    /// The events to match, or NULL. Pages have origins, except those of one unfiltered stream.
    pub filter: *const KmbFilter,
    /// For all streams: the UTF-8 name of a named reader, or NULL.
    pub name: *const c_char,
    /// The length of name in bytes.
    pub name_len: usize,
}

/// # Safety
/// The pointer must be NULL or valid as [`KmbReadOptions`] describes.
pub(super) unsafe fn read_selection(
    stream_id: u64,
    options: *const KmbReadOptions,
) -> Result<(StreamArgument, ReadOptions), Error> {
    if options.is_null() {
        return Ok((stream_id.into(), ReadOptions::default()));
    }
    // SAFETY: guaranteed by the caller.
    let options = unsafe {
        read_sized(options, KMB_READ_BACKWARDS | KMB_READ_BEFORE_OFFSET | KMB_READ_SKIP_EXPIRED)?
    };
    let mut read = ReadOptions::from_offset(options.from_offset).max_events(options.max_events);
    (read.backwards, read.max_bytes) = (options.flags & KMB_READ_BACKWARDS != 0, options.max_bytes);
    if options.flags & KMB_READ_BEFORE_OFFSET != 0 {
        read.before_offset = Some(options.before_offset);
    } else if options.before_offset != 0 {
        return Err(Error::invalid("options.before_offset requires KMB_READ_BEFORE_OFFSET"));
    }
    if !options.filter.is_null() {
        // SAFETY: guaranteed by the caller.
        read.filter = Some(unsafe { read_filter(options.filter)? });
    }
    // SAFETY: guaranteed by the caller.
    let stream =
        unsafe { StreamArgument::new(stream_id, options.stream_name, options.stream_name_len)? };
    Ok((stream, read.skip_expired(options.flags & KMB_READ_SKIP_EXPIRED != 0)))
}

/// # Safety
/// The pointer must be NULL or valid as [`KmbSubscribeOptions`] describes.
pub(super) unsafe fn subscribe_selection(
    options: *const KmbSubscribeOptions,
) -> Result<SubscribeOptions, Error> {
    if options.is_null() {
        return Err(null("options"));
    }
    // SAFETY: guaranteed by the caller.
    let (options, from, name, filter) = unsafe {
        let options = read_sized(options, KMB_SUBSCRIBE_ALL_STREAMS | KMB_SUBSCRIBE_SKIP_EXPIRED)?;
        let from = (!options.from.is_null()).then(|| read_place("options.from", options.from));
        let name = text("options.name", options.name, options.name_len)?;
        (options, from.transpose()?.unwrap_or_default(), name, read_filter(options.filter)?)
    };
    let selection = if options.flags & KMB_SUBSCRIBE_ALL_STREAMS == 0 {
        if from != Place::default() || !options.name.is_null() {
            return Err(Error::invalid("options.from and name require KMB_SUBSCRIBE_ALL_STREAMS"));
        }
        SubscribeOptions::stream(StreamId(options.stream_id), options.from_offset)
    } else if (options.stream_id, options.from_offset) != (0, 0) {
        return Err(Error::invalid("options.stream_id and from_offset must be 0 for all streams"));
    } else if options.name.is_null() {
        SubscribeOptions::all_streams(from)
    } else {
        SubscribeOptions::all_streams(from).name(name)
    };
    let selection = selection.skip_expired(options.flags & KMB_SUBSCRIBE_SKIP_EXPIRED != 0);
    Ok(if options.filter.is_null() { selection } else { selection.filter(filter) })
}
