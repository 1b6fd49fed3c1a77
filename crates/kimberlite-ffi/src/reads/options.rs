//! Converts the option structs of reads and subscriptions for the core.

use kimberlite_client::{ReadOptions, SubscribeOptions};
use kimberlite_wire::{Error, Place};

use super::filter::{read_filter, read_place};
use super::generated_options::{KmbReadOptions, KmbSubscribeOptions, READ_FLAGS, SUBSCRIBE_FLAGS};
use crate::boundary::arguments::{null, text};
use crate::boundary::sized::read_sized;
use crate::boundary::stream_argument::StreamArgument;
use crate::generated::{KMB_SUBSCRIBE_ALL_STREAMS, KMB_SUBSCRIBE_WORKER};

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
    let options = unsafe { read_sized(options, READ_FLAGS)? };
    let mut read = options.apply(ReadOptions::from_offset(options.from_offset))?;
    (read.max_events, read.max_bytes) = (options.max_events, options.max_bytes);
    if !options.filter.is_null() {
        // SAFETY: guaranteed by the caller.
        read.filter = Some(unsafe { read_filter(options.filter)? });
    }
    // SAFETY: guaranteed by the caller.
    let stream =
        unsafe { StreamArgument::new(stream_id, options.stream_name, options.stream_name_len)? };
    Ok((stream, read))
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
        let options = read_sized(
            options,
            KMB_SUBSCRIBE_ALL_STREAMS | KMB_SUBSCRIBE_WORKER | SUBSCRIBE_FLAGS,
        )?;
        let from = (!options.from.is_null()).then(|| read_place("options.from", options.from));
        let name = text("options.name", options.name, options.name_len)?;
        (options, from.transpose()?.unwrap_or_default(), name, read_filter(options.filter)?)
    };
    let selection = if options.flags & KMB_SUBSCRIBE_ALL_STREAMS == 0 {
        if from != Place::default() || !options.name.is_null() {
            return Err(Error::invalid("options.from and name require KMB_SUBSCRIBE_ALL_STREAMS"));
        }
        let KmbSubscribeOptions { stream_id, stream_name, stream_name_len, .. } = options;
        // SAFETY: guaranteed by the caller.
        match unsafe { StreamArgument::new(stream_id, stream_name, stream_name_len)? } {
            StreamArgument::Id(id) => SubscribeOptions::stream(id, options.from_offset),
            StreamArgument::Name(name) => SubscribeOptions::stream_named(name, options.from_offset),
        }
    } else if !options.stream_name.is_null() {
        return Err(Error::invalid("options.stream_name must be NULL for all streams"));
    } else if (options.stream_id, options.from_offset) != (0, 0) {
        return Err(Error::invalid("options.stream_id and from_offset must be 0 for all streams"));
    } else if options.name.is_null() {
        SubscribeOptions::all_streams(from)
    } else {
        SubscribeOptions::all_streams(from).name(name)
    };
    let selection = options.apply(selection)?.worker(options.flags & KMB_SUBSCRIBE_WORKER != 0);
    Ok(if options.filter.is_null() { selection } else { selection.filter(filter) })
}
