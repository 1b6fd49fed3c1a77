//! The steps of a command on one aggregate: the one-part form of `command`, with a smaller struct.

use std::ffi::c_char;

use kimberlite_client::aggregate::{self, Command, Part, Progress};
use kimberlite_client::{AppendOptions, Stop, StreamRef};
use kimberlite_wire::constant::{
    COMMAND_AS_OF_POSITION, COMMAND_COMMITTED, COMMAND_CONFIRM, COMMAND_CURRENT, COMMAND_DECIDE,
    COMMAND_DONE, COMMAND_LOAD_ONLY, COMMAND_REPEATED, COMMAND_STARTED, PART_MODIFIED, PART_RESET,
    PART_SKIP_REMOVED, PART_WHOLE,
};
use kimberlite_wire::{CompletionKind, Error, ErrorCode};

use super::append::read_batch;
use super::append_options::read_append_options;
use super::command::{Stepped, structs_of};
use super::generated_options::KmbAppendOptions;
use crate::boundary::arguments::{OutParam, null, text};
use crate::boundary::boundary;
use crate::boundary::sized::read_sized;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::generated::{
    KMB_AGGREGATE_COMMITTED, KMB_AGGREGATE_DECIDE, KMB_AGGREGATE_MODIFIED, KMB_AGGREGATE_REPEATED,
    KMB_AGGREGATE_RESET, KMB_AGGREGATE_SKIP_REMOVED, KMB_AGGREGATE_SKIPPED, KMB_AGGREGATE_STARTED,
    KMB_AGGREGATE_UNCHECKED,
};
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::queue::KmbQueue;
use crate::results::{KmbPage, step_pointer};

const FLAGS: u32 = KMB_AGGREGATE_SKIP_REMOVED
    | KMB_AGGREGATE_STARTED
    | KMB_AGGREGATE_RESET
    | KMB_AGGREGATE_DECIDE
    | KMB_AGGREGATE_COMMITTED
    | KMB_AGGREGATE_REPEATED
    | KMB_AGGREGATE_MODIFIED
    | KMB_AGGREGATE_UNCHECKED
    | KMB_AGGREGATE_SKIPPED;

/// Programs save only five numbers, so `position` holds the version, which has 53 bits. This bit
/// tells it from the position that a snapshot of an earlier release has there.
const HOLDS_VERSION: u64 = 1 << 62;
const HOLDS_WHOLE_HISTORY: u64 = 1 << 61;
/// The database has lost count of the events. Programs take 0 for none, so `event_count` is 1.
const HOLDS_NO_COUNT: u64 = 1 << 60;

/// The progress of an aggregate's command. For the first step, zero the struct and set size. To
/// continue from a saved state, also set the five fields from resume_offset on to its own.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct KmbAggregate {
    /// sizeof(KmbAggregate).
    pub size: u32,
    /// `KMB_AGGREGATE_*` flags. For the first step, only KMB_AGGREGATE_SKIP_REMOVED may be set.
    pub flags: u32,
    /// How often the command may decide; 0 for KMB_AGGREGATE_MAX_ATTEMPTS.
    pub max_attempts: u64,
    /// The number of appends that have conflicted.
    pub conflicts: u64,
    /// The offset at which the next read continues.
    pub resume_offset: u64,
    /// Identifies the removals that the state reflects. It is opaque, unlike commit_position.
    pub position: u64,
    /// The number of events that the state reflects.
    pub event_count: u64,
    /// The offset of the last of those events, or 0.
    pub last_offset: u64,
    /// The commit time of that event in nanoseconds since the Unix epoch, or 0.
    pub last_timestamp_ns: u64,
    /// The position of the command's events, even of a repeated one. Without any, that of its read.
    pub commit_position: u64,
}

/// Returns `to` if the flags include `from`.
fn translated(flags: u32, from: u32, to: u32) -> u32 {
    if flags & from == 0 { 0 } else { to }
}

impl KmbAggregate {
    /// Returns the command for the next step. Every decision waits for a current read, because this
    /// form has no step that confirms a decision without events.
    fn to_command(self, mut part: Part, options: &AppendOptions) -> Result<Command, Error> {
        let AppendOptions { key, idempotent, history_position, read_position, .. } = *options;
        if key.is_some() || idempotent || history_position != 0 || !options.conditions.is_empty() {
            return Err(Error::invalid(
                "an aggregate's options cannot include a key, conditions, idempotent or \
                 history_position",
            ));
        }
        let mut flags = COMMAND_CONFIRM;
        if read_position != 0 {
            flags |= COMMAND_LOAD_ONLY | COMMAND_AS_OF_POSITION;
        }
        if part.new_events > 0 {
            if self.flags & (KMB_AGGREGATE_DECIDE | KMB_AGGREGATE_REPEATED) != KMB_AGGREGATE_DECIDE
            {
                return Err(Error::invalid(
                    "events require an aggregate with the flag AGGREGATE_DECIDE, and without \
                     AGGREGATE_REPEATED",
                ));
            }
            flags |= COMMAND_STARTED | COMMAND_CURRENT | COMMAND_DECIDE;
        }
        part.flags = translated(self.flags, KMB_AGGREGATE_SKIP_REMOVED, PART_SKIP_REMOVED)
            | translated(self.flags, KMB_AGGREGATE_MODIFIED, PART_MODIFIED);
        part.summary_types.extend(options.summary_type.clone());
        part.create_stream = options.create_stream;
        part.max_attempts = self.max_attempts;
        part.progress = Progress {
            resume_offset: self.resume_offset,
            position: self.position,
            event_count: self.event_count,
            last_offset: self.last_offset,
            last_timestamp_ns: self.last_timestamp_ns,
            version: 0,
        };
        if self.position & HOLDS_VERSION != 0 {
            part.progress.version = self.position & (HOLDS_NO_COUNT - 1);
            // A saved state has lost its position, for which the first one is a safe lower bound.
            part.progress.position = if part.new_events > 0 { self.commit_position } else { 1 };
            if self.position & HOLDS_WHOLE_HISTORY != 0 {
                part.flags |= PART_WHOLE;
            }
            if self.position & HOLDS_NO_COUNT != 0 {
                part.progress.event_count = 0;
            }
        }
        Ok(Command {
            flags,
            as_of: read_position,
            request_id: options.request_id.clone(),
            traceparent: options.traceparent.clone(),
            conflicts: self.conflicts,
            parts: vec![part],
            ..Command::default()
        })
    }

    /// Returns the progress after a step.
    fn of(command: &Command) -> KmbAggregate {
        let Part { flags: part_flags, progress, max_attempts, .. } = command.parts[0];
        let mut flags = KMB_AGGREGATE_STARTED
            | translated(part_flags, PART_SKIP_REMOVED, KMB_AGGREGATE_SKIP_REMOVED)
            | translated(part_flags, PART_MODIFIED, KMB_AGGREGATE_MODIFIED)
            | translated(part_flags, PART_RESET, KMB_AGGREGATE_RESET)
            | translated(!part_flags, PART_WHOLE, KMB_AGGREGATE_SKIPPED);
        if command.has(COMMAND_COMMITTED) {
            flags |= KMB_AGGREGATE_COMMITTED;
        } else if command.has(COMMAND_DECIDE | COMMAND_DONE) {
            flags |= KMB_AGGREGATE_DECIDE
                | translated(command.flags, COMMAND_REPEATED, KMB_AGGREGATE_REPEATED);
        }
        let mut position = HOLDS_VERSION | progress.version;
        if part_flags & PART_WHOLE != 0 {
            position |= HOLDS_WHOLE_HISTORY;
        }
        let mut event_count = progress.event_count;
        if event_count == 0 && progress.version != 0 {
            position |= HOLDS_NO_COUNT;
            event_count = 1;
        }
        KmbAggregate {
            size: size_of::<KmbAggregate>() as u32,
            flags,
            max_attempts,
            conflicts: command.conflicts,
            resume_offset: progress.resume_offset,
            position,
            event_count,
            last_offset: progress.last_offset,
            last_timestamp_ns: progress.last_timestamp_ns,
            commit_position: command.commit_position,
        }
    }

    /// Programs compute this form's version themselves, so it is not the database's.
    fn check_version(self, expected: Option<u64>) -> Result<(), Error> {
        let version = match self.event_count {
            0 => 0,
            _ => self.last_offset.saturating_add(1 + self.last_timestamp_ns / 1_000),
        };
        let is_deciding =
            self.flags & (KMB_AGGREGATE_DECIDE | KMB_AGGREGATE_REPEATED) == KMB_AGGREGATE_DECIDE;
        let Some(expected) = expected.filter(|expected| is_deciding && *expected != version) else {
            return Ok(());
        };
        let detail = format!(
            "the expected version is {expected}, but the aggregate has version {version}; load it \
             again"
        );
        Err(Error::new(ErrorCode::OffsetMismatch, detail).with_value(version).without_effect())
    }
}

/// # Safety
/// As kmb_aggregate_step says.
unsafe fn step(
    mut call: Call<Stepped>,
    client: *mut KmbClient,
    stream_id: u64,
    (subject, subject_len): (*const c_char, usize),
    (data, data_len, lens, count): (*const u8, usize, *const u32, usize),
    options: *const KmbAppendOptions,
    progress: *const KmbAggregate,
) -> Result<(), Error> {
    if progress.is_null() {
        return Err(null("aggregate"));
    }
    // The blocking function writes the whole struct.
    // SAFETY: the caller guarantees it.
    if (unsafe { progress.cast::<u32>().read_unaligned() } as usize) < size_of::<KmbAggregate>() {
        return Err(Error::invalid("aggregate.size is too small; set it to the struct's size"));
    }
    let client = client::get(client)?;
    // SAFETY: the caller guarantees it.
    let (mut command, events, expected_version) = unsafe {
        let (stream, append, packing) = read_append_options(stream_id, options)?;
        let subject = text("subject", subject, subject_len).map(|text| {
            // An empty subject is an error, because ignoring it would select the whole stream.
            (!subject.is_null()).then(|| text.to_owned())
        })?;
        let part = Part { new_events: count as u64, ..Part::new(StreamRef::from(stream), subject) };
        let command = read_sized(progress, FLAGS)?.to_command(part, &append.core)?;
        let events = (count != 0).then(|| read_batch(data, data_len, lens, count, packing));
        (command, events.transpose()?, append.core.expected_offset)
    };
    let stop = call.cancelled_by_stop();
    call.run(client, async move |client, options| {
        let never = Stop::default();
        let stop = stop.as_deref().unwrap_or(&never);
        let page = aggregate::step(&client, stop, &mut command, events, &options).await?;
        let next = KmbAggregate::of(&command);
        next.check_version(expected_version)?;
        // SAFETY: the struct consists of integers, without padding.
        let words = unsafe { std::mem::transmute::<KmbAggregate, [u64; 9]>(next) };
        Ok(Stepped { page: step_pointer(page, words.to_vec()), part_count: 0 })
    })
}

/// Takes one step of a command on one aggregate. Prefer kmb_command_step, which also takes several
/// parts and a fingerprint, and saves the read for a saved state. Without events, this reads the
/// next page; the first step also validates a saved state. With events, it appends them unless
/// the aggregate has changed, and returns an empty page. After a conflict it pauses and succeeds,
/// or fails with OFFSET_MISMATCH or REMOVED if no attempt remains.
///
/// After each step, reset the state if aggregate.flags has KMB_AGGREGATE_RESET, and apply the page.
/// With KMB_AGGREGATE_COMMITTED, apply the appended events and stop. With KMB_AGGREGATE_DECIDE,
/// decide, and pass the events to the next step, but stop if KMB_AGGREGATE_REPEATED is set too.
/// Otherwise take the next step without events. To reject a bad event before it is stored, apply
/// the events to the state before that step instead, and set KMB_AGGREGATE_MODIFIED.
///
/// subject: subject_len bytes of UTF-8, or NULL for the whole stream. data, lens, count: as for
/// kmb_stream_append, or count is 0; with a subject, the library sets it, and adds to the metadata.
/// options: may be NULL; the key, conditions, history_position and idempotency must be unset. Its
/// expected offset is the version that the state must have: 0 without events, and otherwise
/// last_offset + 1 + last_timestamp_ns / 1000.
/// Its read_position omits the events after that position, and then nothing can be appended.
/// aggregate: the progress, which is updated on success. page_out: receives the page; the caller
/// frees it with kmb_page_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_aggregate_step(
    client: *mut KmbClient,
    stream_id: u64,
    subject: *const c_char,
    subject_len: usize,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    options: *const KmbAppendOptions,
    aggregate: *mut KmbAggregate,
    call: *const KmbCallOptions,
    page_out: *mut *mut KmbPage,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::new("page_out", page_out)?).with_options(call)?;
        let events = (data, data_len, lens, count);
        step(call, client, stream_id, (subject, subject_len), events, options, aggregate)?;
        let size = aggregate.cast::<u32>().read_unaligned();
        let next = structs_of(page_out.read_unaligned()).cast::<KmbAggregate>();
        aggregate.write_unaligned(KmbAggregate { size, ..*next });
        Ok(())
    })
}

/// Submits kmb_aggregate_step, which does not change aggregate. The completion's result: the
/// KmbPage. Its first value: the address of the new KmbAggregate, which is valid as long as the
/// page.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_aggregate_step(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    stream_id: u64,
    subject: *const c_char,
    subject_len: usize,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    options: *const KmbAppendOptions,
    aggregate: *const KmbAggregate,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::ReadPage;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let events = (data, data_len, lens, count);
        step(call, client, stream_id, (subject, subject_len), events, options, aggregate)
    })
}
