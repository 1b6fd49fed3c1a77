//! Events with attributes: appends, transactions and CloudEvents.

use kimberlite_ffi::*;

use super::World;
use super::arguments::{ABSURD, Arena, Slot};
use super::options::appending;
use super::writing::{expected, stream_id};
use crate::input::Input;

const CLOUD_EVENTS: &[&str] = &[
    r#"{"specversion":"1.0","id":"1","source":"/a","type":"x","data":{"n":1}}"#,
    r#"[{"specversion":"1.0","id":"2","source":"/a","type":"y","data_base64":"AP8="}]"#,
    r#"{"specversion":"1.0","id":"3","source":"/","type":"x","time":"1969-01-01T00:00:00Z"}"#,
    "[]",
];

/// Events as kmb_stream_append takes them.
struct Packed {
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    attributes: u32,
}

impl Packed {
    /// As many events with any attributes: right, or with one argument wrong.
    fn new(arena: &mut Arena, count: usize, input: &mut Input<'_>) -> Packed {
        let (shape, set) = (input.u8(), u32::from(input.u8()));
        let known = (1 << (KMB_ATTRIBUTE_METADATA + 1)) - (1 << KMB_ATTRIBUTE_TYPE);
        let attributes = if shape == 255 { set } else { !set & known };
        let columns = (0..u32::BITS).filter(|bit| attributes >> bit & 1 == 1).map(Some);
        let (mut bytes, mut lens) = (Vec::new(), Vec::new());
        for column in std::iter::once(None).chain(columns) {
            for _ in 0..count {
                let value = value(column, input);
                bytes.extend(value);
                lens.push(value.len() as u32);
            }
        }
        if let (254, Some(len)) = (shape, lens.last_mut()) {
            *len = input.u32();
        }
        let (data, data_len) = (arena.keep(&bytes), bytes.len());
        let packed = Packed { data, data_len, lens: arena.keep_words(lens), count, attributes };
        match shape {
            250 => Packed { data: std::ptr::null(), ..packed },
            251 => Packed { lens: std::ptr::null(), ..packed },
            252 => Packed { data_len: data_len / 2, ..packed },
            253 => Packed { count: ABSURD[count % ABSURD.len()], ..packed },
            _ => packed,
        }
    }
}

/// An event's data or one of its attributes: valid, absent, or what the script says.
fn value<'a>(attribute: Option<u32>, input: &mut Input<'a>) -> &'a [u8] {
    match (input.u8(), attribute) {
        (200.., _) => input.short(),
        (150.., _) => b"",
        (_, Some(KMB_ATTRIBUTE_TIME)) => &[1, 2, 3, 4, 5, 6, 7, 0xf8],
        (_, Some(KMB_ATTRIBUTE_METADATA) | None) => br#"{"n":1}"#,
        (choice, _) => [b"x", b"y"][usize::from(choice & 1)],
    }
}

impl World {
    /// For half of the calls, options and the conditions that they point to.
    fn append_options(
        &mut self,
        attributes: u32,
        input: &mut Input<'_>,
    ) -> Option<(KmbAppendOptions, Vec<KmbSubjectCondition>)> {
        if !input.flag() {
            return None;
        }
        let mut conditions = Vec::new();
        for _ in 0..input.below(3) {
            let (subject, subject_len) = self.arena.text(input, &["x", "y"]);
            let (stream_id, since_offset) = (stream_id(input), input.number());
            conditions.push(KmbSubjectCondition { stream_id, since_offset, subject, subject_len });
        }
        let (flags, shape) = (input.below(65) as u32, input.u8());
        let has = |flag| flags & flag != 0 || shape == 250;
        let key = if has(KMB_APPEND_WITH_KEY) { self.key(input) } else { (0, 0) };
        let (stream_name, stream_name_len) = match shape {
            230..250 => self.arena.text(input, &["orders", "absent"]),
            _ => (std::ptr::null(), 0),
        };
        let (traceparent, traceparent_len) = match shape {
            220..235 => {
                self.arena.text(input, &["00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"])
            }
            _ => (std::ptr::null(), 0),
        };
        let class = if has(KMB_APPEND_CREATE_STREAM) { input.below(4) as u64 } else { 0 };
        let size = size_of::<KmbAppendOptions>();
        let options = KmbAppendOptions {
            size: if shape == 251 { input.below(size) } else { size } as u32,
            expected_offset: if has(KMB_APPEND_EXPECT_OFFSET) { expected(input) } else { 0 },
            key_producer_id: key.0,
            key_sequence: key.1,
            conditions: if shape == 252 { std::ptr::null() } else { conditions.as_ptr() },
            condition_count: if shape == 253 { usize::MAX } else { conditions.len() },
            attributes,
            reserved: u32::from(shape == 254),
            stream_name,
            stream_name_len,
            traceparent,
            traceparent_len,
            ..KmbAppendOptions::from_packed(flags, [class])
        };
        Some((options, conditions))
    }

    pub(super) fn aggregate_step(&mut self, submit: bool, input: &mut Input<'_>) {
        let (client, stream) = (self.handle(&self.clients, input), stream_id(input));
        let (subject, size) = self.arena.text(input, &["a", ""]);
        let (call, count) = (self.arena.call(input), input.below(3));
        let Packed { data, data_len: len, lens, count, attributes } =
            Packed::new(&mut self.arena, count, input);
        let options = &KmbAppendOptions { attributes, ..KmbAppendOptions::from_packed(0, []) };
        let mut progress = KmbAggregate {
            size: size_of::<KmbAggregate>() as u32,
            flags: input.below(72) as u32,
            max_attempts: input.number(),
            conflicts: input.number(),
            resume_offset: input.number(),
            position: input.number(),
            event_count: input.number(),
            last_offset: input.number(),
            last_timestamp_ns: input.number(),
            commit_position: input.number(),
        };
        let progress = &raw mut progress;
        let page = self.either(
            submit,
            input,
            |out, detail| unsafe {
                kmb_aggregate_step(
                    client, stream, subject, size, data, len, lens, count, options, progress, call,
                    out, detail,
                )
            },
            |queue, id, detail| unsafe {
                kmb_submit_aggregate_step(
                    client, queue, stream, subject, size, data, len, lens, count, options,
                    progress, call, 0, id, detail,
                )
            },
        );
        self.pages.extend(page);
    }

    pub(super) fn command_step(&mut self, submit: bool, input: &mut Input<'_>) {
        let client = self.handle(&self.clients, input);
        let call = self.arena.call(input);
        let count = input.below(3);
        let Packed { data, data_len: len, lens, count, attributes } =
            Packed::new(&mut self.arena, count, input);
        let mut command = KmbCommand {
            size: size_of::<KmbCommand>() as u32,
            flags: input.number() as u32 % (2 * KMB_COMMAND_CONFIRM),
            attributes: attributes.into(),
            request_id_len: input.below(2) as u64,
            fingerprint_len: input.below(2) as u64,
            conflicts: input.below(2) as u64,
            ..KmbCommand::default()
        };
        if command.flags & (KMB_COMMAND_AS_OF_POSITION | KMB_COMMAND_AS_OF_TIME) != 0 {
            command.as_of = input.number();
        }
        let part = |_| KmbCommandPart {
            size: size_of::<KmbCommandPart>() as u32,
            flags: input.number() as u32 % (2 * KMB_PART_RESET),
            stream_id: stream_id(input),
            subject_len: input.below(2) as u64,
            summary_types_len: input.below(2) as u64,
            max_attempts: input.number(),
            resume_offset: input.number(),
            position: input.number(),
            event_count: input.number(),
            last_offset: input.number(),
            last_timestamp_ns: input.number(),
            version: input.number(),
            ..KmbCommandPart::default()
        };
        let mut parts = Vec::from_iter((0..2).map(part));
        // The library reads a length for each event that the parts claim.
        parts[0].new_events = count as u64;
        let of_parts: u64 = parts.iter().map(|it| it.subject_len + it.summary_types_len).sum();
        let text_len = (command.request_id_len + command.fingerprint_len + of_parts) as usize;
        let text = c"abcdef".as_ptr().cast();
        let part_count = input.below(3);
        let command = &raw mut command;
        let parts = parts.as_mut_ptr();
        let page = self.either(
            submit,
            input,
            |out, detail| unsafe {
                kmb_command_step(
                    client, command, parts, part_count, text, text_len, data, len, lens, call, out,
                    detail,
                )
            },
            |queue, id, detail| unsafe {
                kmb_submit_command_step(
                    client, queue, command, parts, part_count, text, text_len, data, len, lens,
                    call, 0, id, detail,
                )
            },
        );
        self.pages.extend(page);
    }

    pub(super) fn append_events(&mut self, submit: bool, input: &mut Input<'_>) {
        let (client, with_key) = (self.handle(&self.clients, input), input.flag());
        let (stream, at, call) = (stream_id(input), expected(input), self.arena.call(input));
        let key = with_key.then_some(self.key(input));
        let count = (1 + input.below(5)) % 5;
        let Packed { data, data_len: len, lens, count, attributes: set } =
            Packed::new(&mut self.arena, count, input);
        let plain = KmbAppendOptions { attributes: set, ..appending(at, key) };
        let varied = self.append_options(set, input);
        let options = varied.as_ref().map_or(&plain, |(options, _)| options);
        let mut buffer = std::ptr::null_mut();
        if options.flags & KMB_APPEND_FROM_BUFFER != 0 && !data.is_null() {
            self.called(|detail| unsafe { kmb_buffer_reserve(len, &raw mut buffer, detail) });
        }
        let data = if buffer.is_null() {
            data
        } else {
            unsafe { buffer.copy_from_nonoverlapping(data, len) };
            buffer.cast_const()
        };
        let appended: Option<KmbAppended> = self.either(
            submit,
            input,
            |out, detail| unsafe {
                kmb_stream_append(
                    client, stream, data, len, lens, count, options, call, out, detail,
                )
            },
            |queue, out, detail| unsafe {
                kmb_submit_stream_append(
                    client, queue, stream, data, len, lens, count, options, call, 0, out, detail,
                )
            },
        );
        self.called(|detail| unsafe { kmb_buffer_reserve(0, &raw mut buffer, detail) });
        if let Some(appended) = appended {
            assert_eq!(appended.count as usize, count, "another number of events");
        }
    }

    pub(super) fn transact(&mut self, submit: bool, input: &mut Input<'_>) {
        let (client, call) = (self.handle(&self.clients, input), self.arena.call(input));
        let key = input.flag().then(|| self.key(input));
        let (mut appends, mut unchanged) = ((1 + input.below(4)) % 4, input.below(3));
        let mut parts: Box<[_]> =
            (0..appends + unchanged).map(|index| part(index < appends, input)).collect();
        let count = parts[..appends].iter().map(|part| part.count as usize).sum();
        let Packed { data, data_len: len, lens, attributes: set, .. } =
            Packed::new(&mut self.arena, count, input);
        let (shape, absurd) = (input.u8(), ABSURD[input.below(ABSURD.len())]);
        match (shape, parts.last_mut()) {
            (252, _) => appends = absurd,
            (253, _) => unchanged = absurd,
            (254, Some(last)) => last.count = absurd as u64,
            _ => {}
        }
        let parts = if shape == 255 { std::ptr::null() } else { parts.as_ptr() };
        let plain = KmbAppendOptions { attributes: set, ..appending(KMB_ANY_OFFSET, key) };
        let varied = self.append_options(set, input);
        let options = varied.as_ref().map_or(&plain, |(options, _)| options);
        let done: Option<*mut KmbTransacted> = self.either(
            submit,
            input,
            |out, detail| unsafe {
                kmb_transact_with(
                    client, parts, appends, unchanged, data, len, lens, options, call, out, detail,
                )
            },
            |queue, out, detail| unsafe {
                kmb_submit_transact_with(
                    client, queue, parts, appends, unchanged, data, len, lens, options, call, 0,
                    out, detail,
                )
            },
        );
        if let Some(done) = done {
            unsafe {
                assert_eq!((*done).count, appends, "another number of appends");
                super::results::check_bytes((*done).first_offsets.cast(), appends * 8);
                assert!(kmb_transacted_repeat(done) <= KMB_REPEAT_YES, "an unknown repeat");
                kmb_transacted_free(done);
            }
        }
    }

    pub(super) fn cloud_events(&mut self, write: bool, input: &mut Input<'_>) {
        let mut slot = Slot::new(input);
        let error = if write {
            let (source, source_len) = self.arena.text(input, &["/orders", ""]);
            let (first, count) = (input.number(), (1 + input.below(5)) % 5);
            let Packed { data, data_len: len, lens, count, attributes: set } =
                Packed::new(&mut self.arena, count, input);
            self.called(|detail| unsafe {
                let out = slot.pointer();
                kmb_to_cloud_events_at(
                    data, len, lens, count, set, first, !first, source, source_len, out, detail,
                )
            })
        } else {
            let (json, len) = self.arena.text(input, CLOUD_EVENTS);
            self.called(|detail| unsafe {
                kmb_from_cloud_events(json, len, slot.pointer(), detail)
            })
        };
        self.pages.extend(slot.take(error));
    }
}

fn part(is_append: bool, input: &mut Input<'_>) -> KmbStreamPart {
    let stream_id = stream_id(input);
    if is_append {
        KmbStreamPart { stream_id, offset: expected(input), count: (1 + input.below(4) as u64) % 4 }
    } else {
        KmbStreamPart { stream_id, offset: input.number(), count: u64::from(input.u8() == 255) }
    }
}
