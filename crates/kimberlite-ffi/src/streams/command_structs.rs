//! The structs of a command's step. They have only numbers, so bindings can pass them as one array.

use kimberlite_client::aggregate::{COMMAND_NUMBERS, PART_NUMBERS};

/// A command on one or more aggregates. For the first step, zero the struct, and set size and the
/// inputs. Later steps take it as the last one returned it.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct KmbCommand {
    /// sizeof(KmbCommand).
    pub size: u32,
    /// `KMB_COMMAND_*` flags.
    pub flags: u32,
    /// With KMB_COMMAND_AS_OF_POSITION, a position. With KMB_COMMAND_AS_OF_TIME, nanoseconds since
    /// the Unix epoch. In both cases, 0 precedes all events.
    pub as_of: u64,
    /// The attributes that have a column in data and lens, each as the bit 1 << KMB_ATTRIBUTE_….
    pub attributes: u64,
    /// The length of the request id in the step's text.
    pub request_id_len: u64,
    /// The length of the fingerprint in the step's text. A repeat must have the same bytes.
    pub fingerprint_len: u64,
    /// The length of the W3C trace context in the step's text.
    pub traceparent_len: u64,
    /// Output: the number of attempts that have conflicted.
    pub conflicts: u64,
    /// Output: the position of the command's events, even of a repeated one. Without any, that of
    /// its read.
    pub commit_position: u64,
    /// 0.
    pub reserved: u64,
}

/// One aggregate of a command. To continue from a snapshot, also set the six fields from
/// resume_offset on, and KMB_PART_WHOLE, as they were at the end of the earlier command.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct KmbCommandPart {
    /// sizeof(KmbCommandPart).
    pub size: u32,
    /// `KMB_PART_*` flags.
    pub flags: u32,
    /// The stream, or 0 if it has a name.
    pub stream_id: u64,
    /// The length of the stream's name in the step's text.
    pub stream_name_len: u64,
    /// The length of the subject in the step's text; 0 for the whole stream.
    pub subject_len: u64,
    /// The length of the summary types in the step's text. A NUL byte follows each type.
    pub summary_types_len: u64,
    /// With KMB_PART_CREATE_STREAM, the stream's data class; otherwise 0.
    pub create_stream: u64,
    /// How often the command may decide on a current state; 0 for KMB_AGGREGATE_MAX_ATTEMPTS. The
    /// lowest limit of all parts applies.
    pub max_attempts: u64,
    /// With KMB_PART_EXPECT_VERSION, the version that the part must have; otherwise 0.
    pub expected_version: u64,
    /// How many of the step's events belong to this part. Each step resets it to 0.
    pub new_events: u64,
    /// Output: how many of the page's events belong to this part.
    pub page_events: u64,
    /// The offset at which the next read continues.
    pub resume_offset: u64,
    /// The position up to which the state reflects removals.
    pub position: u64,
    /// The number of events that the state reflects; 0 if expiry has made it unknown.
    pub event_count: u64,
    /// The offset of the last of those events, or 0.
    pub last_offset: u64,
    /// The commit time of that event in nanoseconds since the Unix epoch, or 0.
    pub last_timestamp_ns: u64,
    /// Identifies the state; 0 without events. It has at most 53 bits.
    pub version: u64,
}

/// Returns a struct's numbers, the first of which is its flags.
fn numbers_of<T: Copy, const N: usize>(value: &T, flags: u32) -> [u64; N] {
    const { assert!(size_of::<T>() == size_of::<[u64; N]>()) };
    // SAFETY: both structs consist of integers, without padding.
    let mut numbers: [u64; N] = unsafe { std::mem::transmute_copy(value) };
    numbers[0] = flags.into();
    numbers
}

/// Returns the first word of a struct, which has its size and its flags.
fn first_word<T>(flags: u64) -> u64 {
    // SAFETY: any eight bytes are a number.
    unsafe { std::mem::transmute::<[u32; 2], u64>([size_of::<T>() as u32, flags as u32]) }
}

/// Replaces the flags in the numbers of a command and its parts with the structs' first words.
pub(super) fn into_structs(mut numbers: Vec<u64>) -> Vec<u64> {
    numbers[0] = first_word::<KmbCommand>(numbers[0]);
    for flags in numbers.iter_mut().skip(COMMAND_NUMBERS).step_by(PART_NUMBERS) {
        *flags = first_word::<KmbCommandPart>(*flags);
    }
    numbers
}

/// For bindings: returns the fields of a command and of its parts, without their sizes.
pub fn command_numbers(command: &KmbCommand, parts: &[KmbCommandPart]) -> Vec<u64> {
    let mut numbers = Vec::with_capacity(COMMAND_NUMBERS + PART_NUMBERS * parts.len());
    numbers.extend(numbers_of::<_, COMMAND_NUMBERS>(command, command.flags));
    for part in parts {
        numbers.extend(numbers_of::<_, PART_NUMBERS>(part, part.flags));
    }
    numbers
}

/// For bindings: the reverse of [`command_numbers`]. Too few numbers give a command without parts.
pub fn command_structs(numbers: &[u64]) -> (KmbCommand, Vec<KmbCommandPart>) {
    let mut words = numbers.to_vec();
    words.resize(words.len().max(COMMAND_NUMBERS), 0);
    let part_count = (words.len() - COMMAND_NUMBERS) / PART_NUMBERS;
    let words = into_structs(words);
    // SAFETY: the words hold a command and that many parts.
    let (command, parts) = unsafe { structs_at(words.as_ptr(), part_count) };
    (*command, parts.to_vec())
}

/// For bindings: returns the [`command_numbers`] of a step's completion, given its values.
///
/// # Safety
/// The completion's page must not be freed yet.
pub unsafe fn stepped_numbers(address: u64, part_count: usize) -> Vec<u64> {
    let words = std::ptr::with_exposed_provenance(address as usize);
    // SAFETY: the caller guarantees it.
    let (command, parts) = unsafe { structs_at(words, part_count) };
    command_numbers(command, parts)
}

/// # Safety
/// The words must hold a command that is followed by its parts, for the lifetime of the result.
pub(super) unsafe fn structs_at<'a>(
    words: *const u64,
    part_count: usize,
) -> (&'a KmbCommand, &'a [KmbCommandPart]) {
    // SAFETY: the caller guarantees it.
    unsafe {
        let parts = words.add(COMMAND_NUMBERS).cast();
        (&*words.cast(), std::slice::from_raw_parts(parts, part_count))
    }
}
