//! Calls the C functions of reads and appends without ctypes; see `_reads.py`, `_appends.py` and
//! `_completions.py`. Outputs go to the caller's memory, where an interrupt cannot lose them.

use std::ptr::null;

use kimberlite_wire::limit;

use super::api::{self, Object};
use super::generated_options::{append_options, read_options};
use super::object::{Outcome, none, require, unsigned};
use super::strings::Strings;
use crate::calls::KmbCallOptions;
use crate::generated::{KMB_APPEND_EXPECT_OFFSET, KMB_APPEND_REPORT_REPEAT};
use crate::numbers::KmbError;
use crate::queue::{kmb_completion_free, kmb_queue_poll};
use crate::reads::{KmbFilter, KmbReadOptions, kmb_submit_stream_read};
use crate::streams::{
    KmbAppendOptions, KmbCommand, KmbCommandPart, KmbSubjectCondition, kmb_submit_command_step,
    submit_batch,
};

/// Runs an export, which never panics, and returns its code.
fn call_export(release_gil: bool, export: impl FnOnce() -> KmbError) -> Outcome {
    // SAFETY: the GIL is held, and exports use no Python object.
    let state = release_gil.then(|| unsafe { api::PyEval_SaveThread() });
    let code = export();
    if let Some(state) = state {
        // SAFETY: this thread saved the state.
        unsafe { api::PyEval_RestoreThread(state) };
    }
    unsigned(code.into())
}

fn flag(is_set: bool, bit: u32) -> u32 {
    if is_set { bit } else { 0 }
}

fn number_or_zero(number: &Object) -> Outcome<u64> {
    number.optional().map_or(Ok(0), Object::to_u64)
}

fn call_options(packed: &Object) -> Outcome<*const KmbCallOptions> {
    packed.optional().map_or(Ok(null()), |packed| Ok(packed.as_bytes()?.as_ptr().cast()))
}

/// Adds one string or a list of them to a filter, and returns their number. `...` adds none.
fn add_to_filter(values: &Object, text: &mut Vec<u8>, lens: &mut Vec<u32>) -> Outcome<u32> {
    if values.is(api::_Py_EllipsisObject()) {
        return Ok(0);
    }
    let mut add = |value: &Object| {
        let encoded = value.share().to_utf8()?;
        let value = encoded.as_bytes()?;
        require(value.len() as u64 <= limit::ATTRIBUTE_BYTES)?;
        text.extend_from_slice(value);
        lens.push(value.len() as u32);
        Ok(())
    };
    if values.has_class(api::PyUnicode_Type()) {
        return add(values).map(|()| 1);
    }
    // SAFETY: encoding runs no Python code unless it fails, which ends the loop.
    let mut values = unsafe { values.items()? };
    let count = values.len();
    require((1..=limit::FILTER_VALUES).contains(&(count as u64)))?;
    values.try_for_each(add).map(|()| count as u32)
}

pub(super) unsafe fn stream_read(_: &Object, arguments: &Object) -> Outcome {
    let [client, queue, stream, selection, max_events, max_bytes, call, tag, operation, detail] =
        arguments.unpack()?;
    let [from_offset, types, subjects, options] = selection.unpack()?;
    let (mut strings, mut text, mut lens) = (Strings::default(), Vec::new(), Vec::new());
    let (stream, (stream_name, stream_name_len)) = strings.stream(stream)?;
    let filter = KmbFilter {
        type_count: add_to_filter(types, &mut text, &mut lens)?,
        subject_count: add_to_filter(subjects, &mut text, &mut lens)?,
        text: text.as_ptr().cast(),
        text_len: text.len(),
        lens: lens.as_ptr(),
        prefix_len: 0,
        data_classes: 0,
    };
    let options = &KmbReadOptions {
        from_offset: from_offset.to_u64()?,
        max_events: max_events.to_u64()?,
        max_bytes: max_bytes.to_u64()?,
        filter: if lens.is_empty() { null() } else { &raw const filter },
        stream_name,
        stream_name_len,
        ..read_options(options)?
    };
    require(options.max_events > 0)?;
    let (client, queue, call) = (client.to_pointer()?, queue.to_pointer()?, call_options(call)?);
    let (tag, operation, detail) = (tag.to_u64()?, operation.to_pointer()?, detail.to_pointer()?);
    // SAFETY: the inputs outlive the call, and the caller guarantees the outputs.
    call_export(false, || unsafe {
        kmb_submit_stream_read(client, queue, stream, options, call, tag, operation, detail)
    })
}

fn subject_conditions(
    class: &Object,
    conditions: &Object,
    strings: &mut Strings,
) -> Outcome<Vec<KmbSubjectCondition>> {
    let mut packed = Vec::new();
    // SAFETY: the conversions run no Python code unless they fail, which ends the loop.
    for condition in unsafe { conditions.items()? }.map(Object::share) {
        require(condition.has_class(class))?;
        let [subject, since_offset, stream_id] = condition.unpack()?;
        let (subject, subject_len) = strings.add(subject)?;
        let (stream_id, since_offset) = (number_or_zero(stream_id)?, since_offset.to_u64()?);
        packed.push(KmbSubjectCondition { stream_id, since_offset, subject, subject_len });
    }
    Ok(packed)
}

/// Passes a stream's id and a write's options to `submit`. The pointers are valid until it returns.
fn with_append_options(
    condition_class: &Object,
    stream: &Object,
    options: &Object,
    submit: impl FnOnce(u64, KmbAppendOptions) -> Outcome,
) -> Outcome {
    let [expected_offset, key, conditions, generated] = options.unpack()?;
    require(key.optional().is_none())?;
    let mut strings = Strings::default();
    let (stream, (stream_name, stream_name_len)) = strings.stream(stream)?;
    let conditions = subject_conditions(condition_class, conditions, &mut strings)?;
    let generated = append_options(generated, &mut strings)?;
    let options = KmbAppendOptions {
        flags: flag(expected_offset.optional().is_some(), KMB_APPEND_EXPECT_OFFSET)
            | KMB_APPEND_REPORT_REPEAT
            | generated.flags,
        expected_offset: number_or_zero(expected_offset)?,
        conditions: conditions.as_ptr(),
        condition_count: conditions.len(),
        stream_name,
        stream_name_len,
        ..generated
    };
    submit(stream, options)
}

pub(super) unsafe fn stream_append(constants: &Object, arguments: &Object) -> Outcome {
    let [condition_class, large_bytes] = constants.unpack()?;
    let [client, queue, stream, batch, options, call, tag, operation, detail] =
        arguments.unpack()?;
    let batch = batch.as_batch()?.clone();
    let (client, queue, call) = (client.to_pointer()?, queue.to_pointer()?, call_options(call)?);
    let (tag, operation, detail) = (tag.to_u64()?, operation.to_pointer()?, detail.to_pointer()?);
    with_append_options(condition_class, stream, options, |stream, options| {
        // SAFETY: the inputs are immutable and outlive the call; the caller guarantees the outputs.
        call_export(batch.payload().len() > large_bytes.to_usize()?, || unsafe {
            submit_batch(
                client,
                queue,
                stream,
                batch,
                &raw const options,
                call,
                tag,
                operation,
                detail,
            )
        })
    })
}

pub(super) unsafe fn command_step(constants: &Object, arguments: &Object) -> Outcome {
    let [large_bytes] = constants.unpack()?;
    let [client, queue, structs, text, packed, call, tag, operation, detail] =
        arguments.unpack()?;
    let [data, lens, _count, _attributes] = packed.unpack()?;
    let data = data.as_bytes()?;
    let lens = lens.as_bytes()?;
    let text = text.as_bytes()?;
    let structs = structs.as_bytes()?;
    require(structs.len() >= size_of::<KmbCommand>())?;
    let (command, parts) = structs.split_at(size_of::<KmbCommand>());
    let client = client.to_pointer()?;
    let queue = queue.to_pointer()?;
    let call = call_options(call)?;
    let tag = tag.to_u64()?;
    let operation = operation.to_pointer()?;
    let detail = detail.to_pointer()?;
    // SAFETY: the inputs are immutable and outlive the call; the caller guarantees the outputs.
    call_export(data.len() > large_bytes.to_usize()?, || unsafe {
        kmb_submit_command_step(
            client,
            queue,
            command.as_ptr().cast(),
            parts.as_ptr().cast(),
            parts.len() / size_of::<KmbCommandPart>(),
            text.as_ptr(),
            text.len(),
            data.as_ptr(),
            data.len(),
            lens.as_ptr().cast(),
            call,
            tag,
            operation,
            detail,
        )
    })
}

pub(super) unsafe fn queue_poll(_: &Object, arguments: &Object) -> Outcome {
    let [queue, completions, max, timeout_ms, count, detail] = arguments.unpack()?;
    let (queue, completions) = (queue.to_pointer()?, completions.to_pointer()?);
    let (max, timeout_ms) = (max.to_usize()?, timeout_ms.to_u64()?);
    let (count, detail) = (count.to_pointer()?, detail.to_pointer()?);
    // SAFETY: the caller guarantees the outputs.
    call_export(timeout_ms > 0, || unsafe {
        kmb_queue_poll(queue, completions, max, timeout_ms, count, detail)
    })
}

pub(super) unsafe fn completion_free(_: &Object, arguments: &Object) -> Outcome {
    let [address] = arguments.unpack()?;
    // SAFETY: the caller passes a completion.
    unsafe { kmb_completion_free(address.to_pointer()?) };
    Ok(none())
}
