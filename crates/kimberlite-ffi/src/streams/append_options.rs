//! The options of appends and transactions, as C passes them.

use kimberlite_client::AppendOptions;
use kimberlite_wire::attributes::check_name;
use kimberlite_wire::{AppendKey, Error, SubjectCondition, limit};

use super::generated_options::{APPEND_FLAGS, KmbAppendOptions, KmbSubjectCondition};
use crate::boundary::arguments::{bounded, slice, text};
use crate::boundary::sized::read_sized;
use crate::boundary::stream_argument::StreamArgument;
use crate::generated::{
    KMB_ANY_OFFSET, KMB_APPEND_EXPECT_OFFSET, KMB_APPEND_FROM_BUFFER, KMB_APPEND_REPORT_REPEAT,
    KMB_APPEND_WITH_KEY,
};

/// The options of the core, and what the result contains.
pub(super) struct WriteOptions {
    pub(super) core: AppendOptions,
    pub(super) reports_repeat: bool,
}

/// How the caller has packed the events.
pub(super) struct Packing {
    pub(super) attributes: u32,
    pub(super) in_send_buffer: bool,
}

/// Returns a transaction's options and the set of attributes.
///
/// # Safety
/// As [`read_append_options`].
pub(super) unsafe fn read_transact_options(
    options: *const KmbAppendOptions,
) -> Result<(AppendOptions, u32), Error> {
    // SAFETY: the caller guarantees it.
    let (StreamArgument::Id(_), options, packing) = (unsafe { read_append_options(0, options)? })
    else {
        return Err(Error::invalid("options.stream_name is set; a transaction takes stream_names"));
    };
    if packing.in_send_buffer {
        return Err(Error::invalid("a transaction does not accept KMB_APPEND_FROM_BUFFER"));
    }
    Ok((options.core, packing.attributes))
}

/// Returns the stream, the options and the packing.
///
/// # Safety
/// The pointer must be NULL or valid for reading, as [`KmbAppendOptions`] describes.
pub(super) unsafe fn read_append_options(
    stream_id: u64,
    options: *const KmbAppendOptions,
) -> Result<(StreamArgument, WriteOptions, Packing), Error> {
    let flags = KMB_APPEND_EXPECT_OFFSET
        | APPEND_FLAGS
        | KMB_APPEND_REPORT_REPEAT
        | KMB_APPEND_WITH_KEY
        | KMB_APPEND_FROM_BUFFER;
    // SAFETY: the caller guarantees it.
    let given = unsafe { read_sized(options, flags)? };
    if given.reserved != 0 {
        return Err(Error::invalid("options.reserved is not 0"));
    }
    // SAFETY: the caller guarantees it.
    let mut options = unsafe { given.apply(AppendOptions::default())? };
    // Ignoring a value whose flag was forgotten would skip a safety check.
    if given.flags & KMB_APPEND_EXPECT_OFFSET != 0 {
        options.expected_offset = Some(given.expected_offset);
    } else if ![0, KMB_ANY_OFFSET].contains(&given.expected_offset) {
        return Err(Error::invalid("options.expected_offset requires KMB_APPEND_EXPECT_OFFSET"));
    }
    let key = AppendKey { producer_id: given.key_producer_id, sequence: given.key_sequence };
    if given.flags & KMB_APPEND_WITH_KEY != 0 {
        options.key = Some(key);
    } else if (key.producer_id, key.sequence) != (0, 0) {
        return Err(Error::invalid("the key in options requires KMB_APPEND_WITH_KEY"));
    }
    bounded("the number of conditions", given.condition_count, limit::SUBJECT_CONDITIONS)?;
    // SAFETY: the caller guarantees it.
    let conditions =
        unsafe { slice("options.conditions", given.conditions, given.condition_count)? };
    for &KmbSubjectCondition { stream_id, since_offset, subject, subject_len } in conditions {
        // SAFETY: the caller guarantees it.
        let subject = unsafe { text("a condition's subject", subject, subject_len)? };
        check_name("a condition's subject", subject)?;
        options.conditions.push(SubjectCondition::new(subject, since_offset).in_stream(stream_id));
    }
    // SAFETY: the caller guarantees it.
    let stream =
        unsafe { StreamArgument::new(stream_id, given.stream_name, given.stream_name_len)? };
    let in_send_buffer = given.flags & KMB_APPEND_FROM_BUFFER != 0;
    let reports_repeat = given.flags & KMB_APPEND_REPORT_REPEAT != 0;
    let options = WriteOptions { core: options, reports_repeat };
    Ok((stream, options, Packing { attributes: given.attributes, in_send_buffer }))
}
