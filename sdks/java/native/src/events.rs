//! What takes packed events or makes them: appends, transactions, and CloudEvents.

use jni_sys::{JNIEnv, jbyteArray, jclass, jint, jintArray, jlong, jlongArray};
use kimberlite_ffi::*;

use crate::calls::options;
use crate::environment::{Env, call_library};
use crate::event_data::EventData;
use crate::optional_text::OptionalText;

/// Packed events, copied out of Java's arrays: their data, then a column for each attribute.
struct Events {
    data: EventData,
    lens: Vec<u32>,
    attributes: u32,
}

impl Events {
    fn new(env: *mut JNIEnv, data: jbyteArray, lens: jintArray, attributes: jint) -> Events {
        Events::read(env, data, lens, attributes, EventData::copied)
    }

    fn read(
        env: *mut JNIEnv,
        data: jbyteArray,
        lens: jintArray,
        attributes: jint,
        copy: fn(Env, jbyteArray, usize) -> EventData,
    ) -> Events {
        let env = Env::new(env);
        let lens = env.all_ints(lens);
        // Java reuses its arrays, so this one may be longer than its values.
        let data = copy(env, data, lens.iter().map(|&len| len as usize).sum());
        Events { data, lens, attributes: attributes as u32 }
    }

    fn count(&self) -> usize {
        self.lens.len() / (1 + self.attributes.count_ones() as usize)
    }
}

/// The options of an append or a transaction, copied out of Java's arrays.
struct AppendOptions {
    raw: KmbAppendOptions,
    conditions: Vec<KmbSubjectCondition>,
    _text: Vec<u8>,
}

impl AppendOptions {
    /// Takes the results of `numbers` and `subjects` in AppendOptions.java.
    fn new(env: *mut JNIEnv, packed: jlongArray, subjects: jbyteArray) -> AppendOptions {
        if packed.is_null() {
            let raw = KmbAppendOptions::from_packed(0, []);
            return AppendOptions { raw, conditions: Vec::new(), _text: Vec::new() };
        }
        let env = Env::new(env);
        let (packed, text) = (env.all_longs(packed), env.all_bytes(subjects));
        let (numbers, after) = packed[6..].split_at(packed[4] as usize);
        let (lengths, conditions) = after.split_at(packed[5] as usize);
        let mut rest = text.as_slice();
        let mut take = |len: u64| {
            let first;
            (first, rest) = rest.split_at(len as usize);
            first
        };
        let raw = KmbAppendOptions {
            expected_offset: packed[1],
            key_producer_id: packed[2],
            key_sequence: packed[3],
            ..KmbAppendOptions::from_packed(packed[0] as u32, numbers.iter().copied())
                .with_strings(lengths.iter().copied().map(&mut take))
        };
        let condition = |numbers: &[u64]| KmbSubjectCondition {
            stream_id: numbers[0],
            since_offset: numbers[1],
            subject: take(numbers[2]).as_ptr().cast(),
            subject_len: numbers[2] as usize,
        };
        let conditions = conditions.chunks_exact(3).map(condition).collect();
        AppendOptions { raw, conditions, _text: text }
    }

    /// The library's form, which points into this one.
    fn borrowed(&self, events: &Events) -> KmbAppendOptions {
        KmbAppendOptions {
            flags: self.raw.flags | KMB_APPEND_REPORT_REPEAT | events.data.append_flag(),
            conditions: self.conditions.as_ptr(),
            condition_count: self.conditions.len(),
            attributes: events.attributes,
            ..self.raw
        }
    }
}

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_append(
    env: *mut JNIEnv,
    _: jclass,
    client: jlong,
    queue: jlong,
    tag: jlong,
    timeout_ms: jlong,
    min_position: jlong,
    flags: jint,
    stream: jlong,
    name: jbyteArray,
    data: jbyteArray,
    lens: jintArray,
    attributes: jint,
    packed: jlongArray,
    subjects: jbyteArray,
) -> jlong {
    call_library(|operation, detail| {
        let events = Events::read(env, data, lens, attributes, EventData::for_append);
        let append = AppendOptions::new(env, packed, subjects);
        let name = OptionalText::new(Env::new(env), name);
        let (stream_name, stream_name_len) = name.raw();
        let call = options(timeout_ms, min_position, flags);
        // SAFETY: client and queue are handles, and the events have their lengths.
        unsafe {
            kmb_submit_stream_append(
                client as *mut KmbClient,
                queue as *mut KmbQueue,
                stream as u64,
                events.data.as_ptr(),
                events.data.len(),
                events.lens.as_ptr(),
                events.count(),
                &KmbAppendOptions { stream_name, stream_name_len, ..append.borrowed(&events) },
                &call,
                tag as u64,
                operation,
                detail,
            )
        }
    })
}

/// Appends on the calling thread and waits. Offset, position, time and KMB_REPEAT_* go to `out`.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_appendHere(
    env: *mut JNIEnv,
    _: jclass,
    client: jlong,
    timeout_ms: jlong,
    stream: jlong,
    name: jbyteArray,
    data: jbyteArray,
    lens: jintArray,
    attributes: jint,
    packed: jlongArray,
    subjects: jbyteArray,
    out: jlongArray,
) -> jlong {
    call_library(|_, detail| {
        let events = Events::read(env, data, lens, attributes, EventData::for_append);
        let append = AppendOptions::new(env, packed, subjects);
        let name = OptionalText::new(Env::new(env), name);
        let (stream_name, stream_name_len) = name.raw();
        let call = options(timeout_ms, 0, 0);
        let mut appended =
            KmbAppended { first_offset: 0, position: 0, timestamp_ns: 0, count: 0, reserved: 0 };
        // SAFETY: client is a handle, the events have their lengths, and the outputs are valid.
        let code = unsafe {
            kmb_stream_append(
                client as *mut KmbClient,
                stream as u64,
                events.data.as_ptr(),
                events.data.len(),
                events.lens.as_ptr(),
                events.count(),
                &KmbAppendOptions { stream_name, stream_name_len, ..append.borrowed(&events) },
                &call,
                &mut appended,
                detail,
            )
        };
        let numbers = [
            appended.first_offset,
            appended.position,
            appended.timestamp_ns,
            appended.reserved.into(),
        ];
        Env::new(env).put_longs(out, &numbers);
        code
    })
}

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_commandStep(
    env: *mut JNIEnv,
    _: jclass,
    client: jlong,
    queue: jlong,
    tag: jlong,
    timeout_ms: jlong,
    min_position: jlong,
    flags: jint,
    numbers: jlongArray,
    text: jbyteArray,
    data: jbyteArray,
    lens: jintArray,
) -> jlong {
    call_library(|operation, detail| {
        // The command has the set of attributes.
        let Events { data, lens, .. } = Events::new(env, data, lens, 0);
        let env = Env::new(env);
        let text = env.all_bytes(text);
        let (mut command, mut parts) = command_structs(&env.all_longs(numbers));
        let call = &options(timeout_ms, min_position, flags);
        let client = client as *mut KmbClient;
        // SAFETY: client and queue are handles, and the text and events have their lengths.
        unsafe {
            if queue != 0 {
                return kmb_submit_command_step(
                    client,
                    queue as *mut KmbQueue,
                    &command,
                    parts.as_ptr(),
                    parts.len(),
                    text.as_ptr(),
                    text.len(),
                    data.as_ptr(),
                    data.len(),
                    lens.as_ptr(),
                    call,
                    tag as u64,
                    operation,
                    detail,
                );
            }
            let mut page = std::ptr::null_mut();
            let code = kmb_command_step(
                client,
                &mut command,
                parts.as_mut_ptr(),
                parts.len(),
                text.as_ptr(),
                text.len(),
                data.as_ptr(),
                data.len(),
                lens.as_ptr(),
                call,
                &mut page,
                detail,
            );
            kmb_page_free(page);
            env.put_longs(numbers, &command_numbers(&command, &parts));
            code
        }
    })
}

/// `numbers` is the array that the step was given, so its length tells the number of parts.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_commandNumbers(
    env: *mut JNIEnv,
    _: jclass,
    address: jlong,
    numbers: jlongArray,
) {
    let env = Env::new(env);
    let (_, parts) = command_structs(&env.all_longs(numbers));
    // SAFETY: Java passes the first value of a step's completion, which is not freed yet.
    env.put_longs(numbers, &unsafe { stepped_numbers(address as u64, parts.len()) });
}

/// `parts` has a stream, an offset and a count for each append, then for each condition.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_transact(
    env: *mut JNIEnv,
    _: jclass,
    client: jlong,
    queue: jlong,
    tag: jlong,
    timeout_ms: jlong,
    min_position: jlong,
    flags: jint,
    parts: jlongArray,
    append_count: jint,
    unchanged_count: jint,
    data: jbyteArray,
    lens: jintArray,
    attributes: jint,
    packed: jlongArray,
    subjects: jbyteArray,
) -> jlong {
    call_library(|operation, detail| {
        let events = Events::new(env, data, lens, attributes);
        let append = AppendOptions::new(env, packed, subjects);
        let (append_count, unchanged_count) = (append_count as usize, unchanged_count as usize);
        let numbers = Env::new(env).longs(parts, 3 * (append_count + unchanged_count));
        let part = |n: &[u64]| KmbStreamPart { stream_id: n[0], offset: n[1], count: n[2] };
        let parts = Vec::from_iter(numbers.chunks_exact(3).map(part));
        // SAFETY: client and queue are handles, and the events are as many as the parts count.
        unsafe {
            kmb_submit_transact_with(
                client as *mut KmbClient,
                queue as *mut KmbQueue,
                parts.as_ptr(),
                append_count,
                unchanged_count,
                events.data.as_ptr(),
                events.data.len(),
                events.lens.as_ptr(),
                &append.borrowed(&events),
                &options(timeout_ms, min_position, flags),
                tag as u64,
                operation,
                detail,
            )
        }
    })
}

/// Parses CloudEvents; returns the address of a page with their events.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_fromCloudEvents(
    env: *mut JNIEnv,
    _: jclass,
    json: jbyteArray,
) -> jlong {
    call_library(|page, detail| {
        let json = Env::new(env).all_bytes(json);
        let mut made = std::ptr::null_mut();
        // SAFETY: the text has its length, and the outputs are valid.
        let code =
            unsafe { kmb_from_cloud_events(json.as_ptr().cast(), json.len(), &mut made, detail) };
        *page = made as u64;
        code
    })
}

/// Writes CloudEvents; returns the address of a page with a line for each event.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_toCloudEvents(
    env: *mut JNIEnv,
    _: jclass,
    data: jbyteArray,
    lens: jintArray,
    attributes: jint,
    first_offset: jlong,
    timestamp_ns: jlong,
    source: jbyteArray,
) -> jlong {
    call_library(|page, detail| {
        let events = Events::new(env, data, lens, attributes);
        let source = Env::new(env).all_bytes(source);
        let mut made = std::ptr::null_mut();
        // SAFETY: the events and the text have their lengths, and the outputs are valid.
        let code = unsafe {
            kmb_to_cloud_events_at(
                events.data.as_ptr(),
                events.data.len(),
                events.lens.as_ptr(),
                events.count(),
                events.attributes,
                first_offset as u64,
                timestamp_ns as u64,
                source.as_ptr().cast(),
                source.len(),
                &mut made,
                detail,
            )
        };
        *page = made as u64;
        code
    })
}
