//! The options of appends and transactions, as C passes them.

use std::ffi::c_char;

use kimberlite_client::AppendOptions;
use kimberlite_wire::attributes::check_name;
use kimberlite_wire::{AppendKey, Error, SubjectCondition, limit};

use crate::boundary::arguments::{bounded, slice, text};
use crate::boundary::sized::read_sized;
use crate::boundary::stream_argument::StreamArgument;
use crate::generated::{
    KMB_ANY_OFFSET, KMB_APPEND_EXPECT_OFFSET, KMB_APPEND_FROM_BUFFER, KMB_APPEND_IDEMPOTENT,
    KMB_APPEND_WITH_KEY,
};

/// Requires that a stream has no event with a subject at or after an offset.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct KmbSubjectCondition {
    /// The stream. In an append, 0 means the stream that is appended to.
    pub stream_id: u64,
    /// The next_offset of the last page that was read forwards; 0 if the subject must be new.
    pub since_offset: u64,
    /// The subject, in UTF-8.
    pub subject: *const c_char,
    /// The length of the subject in bytes.
    pub subject_len: usize,
}

/// Options of an append or a transaction. Zeros select the defaults, as does a NULL pointer to the
/// struct. Functions copy it, and all that it points to, before they return.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct KmbAppendOptions {
    /// sizeof(KmbAppendOptions).
    pub size: u32,
    /// `KMB_APPEND_*`, or-ed together.
    pub flags: u32,
    /// With KMB_APPEND_EXPECT_OFFSET, the offset that the first event must get; otherwise 0. Not
    /// for transactions.
    pub expected_offset: u64,
    /// With KMB_APPEND_WITH_KEY, the producer from a KmbDetail or kmb_open_producer; otherwise 0.
    pub key_producer_id: u64,
    /// With KMB_APPEND_WITH_KEY, the key's sequence number; otherwise 0.
    pub key_sequence: u64,
    /// Conditions that must all hold; otherwise the error is OFFSET_MISMATCH.
    pub conditions: *const KmbSubjectCondition,
    /// The number of conditions.
    pub condition_count: usize,
    /// The attributes that have a column in data and lens, each as the bit 1 << KMB_ATTRIBUTE_….
    pub attributes: u32,
    /// 0.
    pub reserved: u32,
    /// The UTF-8 name of the stream, or NULL. With a name, the argument stream_id must be 0. Not
    /// for transactions.
    pub stream_name: *const c_char,
    /// The length of stream_name in bytes.
    pub stream_name_len: usize,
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
        return Err(Error::invalid("options.stream_name is set; a transaction takes stream ids"));
    };
    if packing.in_send_buffer {
        return Err(Error::invalid("a transaction does not accept KMB_APPEND_FROM_BUFFER"));
    }
    Ok((options, packing.attributes))
}

/// Returns the stream, the options and the packing.
///
/// # Safety
/// The pointer must be NULL or valid for reading, as [`KmbAppendOptions`] describes.
pub(super) unsafe fn read_append_options(
    stream_id: u64,
    options: *const KmbAppendOptions,
) -> Result<(StreamArgument, AppendOptions, Packing), Error> {
    let flags = KMB_APPEND_EXPECT_OFFSET
        | KMB_APPEND_IDEMPOTENT
        | KMB_APPEND_WITH_KEY
        | KMB_APPEND_FROM_BUFFER;
    // SAFETY: the caller guarantees it.
    let given = unsafe { read_sized(options, flags)? };
    if given.reserved != 0 {
        return Err(Error::invalid("options.reserved is not 0"));
    }
    let mut options = AppendOptions::default();
    options.idempotent = given.flags & KMB_APPEND_IDEMPOTENT != 0;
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
    Ok((stream, options, Packing { attributes: given.attributes, in_send_buffer }))
}
