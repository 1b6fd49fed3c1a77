//! Appends, transactions and the steps of commands.

use kimberlite_ffi::{
    KMB_ANY_OFFSET, KMB_APPEND_EXPECT_OFFSET, KMB_APPEND_REPORT_REPEAT, KMB_APPEND_WITH_KEY,
    KmbAppendOptions, KmbStreamPart, KmbSubjectCondition, command_structs, kmb_submit_command_step,
    kmb_submit_stream_append, kmb_submit_transact_with,
};
use napi_derive::napi;

use crate::calls::{Queue, deadline, flag, handle, start};
use crate::js_thread::Started;
use crate::numbers::U64;
use crate::stream::Stream;

/// The rarer options of an append or transaction.
#[derive(Default)]
#[napi(object, object_to_js = false)]
pub struct WriteOptions {
    /// The producer and the sequence number.
    pub key: Option<(U64, U64)>,
    /// The flags of the generated options.
    pub flags: u32,
    /// Their numbers.
    pub numbers: Vec<U64>,
    /// Their strings.
    pub strings: Vec<String>,
    /// The stream, offset and subject of each condition.
    pub conditions: Vec<(U64, U64, String)>,
}

impl WriteOptions {
    /// Passes the options to `work` as a C struct, whose pointers are valid until it returns.
    fn with_raw<T>(
        &self,
        stream: &Stream,
        expected_offset: Option<u64>,
        attributes: u32,
        work: impl FnOnce(&KmbAppendOptions) -> T,
    ) -> T {
        let condition = |(stream, since, subject): &(U64, U64, String)| KmbSubjectCondition {
            stream_id: stream.0,
            since_offset: since.0,
            subject: subject.as_ptr().cast(),
            subject_len: subject.len(),
        };
        let conditions: Vec<_> = self.conditions.iter().map(condition).collect();
        let (stream_name, stream_name_len) = stream.raw_name();
        let flags = self.flags
            | KMB_APPEND_REPORT_REPEAT
            | flag(expected_offset.is_some(), KMB_APPEND_EXPECT_OFFSET)
            | flag(self.key.is_some(), KMB_APPEND_WITH_KEY);
        work(&KmbAppendOptions {
            expected_offset: expected_offset.unwrap_or(0),
            key_producer_id: self.key.map_or(0, |(producer, _)| producer.0),
            key_sequence: self.key.map_or(0, |(_, sequence)| sequence.0),
            conditions: conditions.as_ptr(),
            condition_count: conditions.len(),
            attributes,
            stream_name,
            stream_name_len,
            ..KmbAppendOptions::from_packed(flags, self.numbers.iter().map(|n| n.0))
                .with_strings(self.strings.iter().map(String::as_bytes))
        })
    }
}

/// The number of packed events: each has a length for its data and for each attribute in the set.
pub(crate) fn event_count(lengths: &[u32], attributes: u32) -> usize {
    lengths.len() / (1 + attributes.count_ones() as usize)
}

#[napi]
impl Queue {
    /// Appends packed events.
    #[napi]
    pub fn append(
        &self,
        client: U64,
        stream: Stream,
        expected_offset: U64,
        options: Option<WriteOptions>,
        data: &[u8],
        lengths: &[u32],
        attributes: u32,
        timeout_ms: U64,
        tag: u32,
    ) -> Started {
        let expected = Some(expected_offset.0).filter(|offset| *offset != KMB_ANY_OFFSET);
        let (id, call, count) = (stream.id, deadline(timeout_ms), event_count(lengths, attributes));
        let (bytes, len, lens) = (data.as_ptr(), data.len(), lengths.as_ptr());
        options.unwrap_or_default().with_raw(&stream, expected, attributes, |options| {
            start!(
                self,
                kmb_submit_stream_append(client, id, bytes, len, lens, count, options),
                call,
                tag
            )
        })
    }

    /// Takes a command's step. `numbers` has the fields of the command and of each part.
    #[napi]
    pub fn command_step(
        &self,
        client: U64,
        numbers: Vec<U64>,
        text: &[u8],
        data: &[u8],
        lengths: &[u32],
        timeout_ms: U64,
        tag: u32,
    ) -> Started {
        let (command, parts) = command_structs(&Vec::from_iter(numbers.iter().map(|it| it.0)));
        start!(
            self,
            kmb_submit_command_step(
                client,
                &command,
                parts.as_ptr(),
                parts.len(),
                text.as_ptr(),
                text.len(),
                data.as_ptr(),
                data.len(),
                lengths.as_ptr()
            ),
            deadline(timeout_ms),
            tag
        )
    }

    /// Appends to several streams. Each part is a stream, an offset and a number of events; the
    /// appends precede the unchanged streams.
    #[napi]
    pub fn transact(
        &self,
        client: U64,
        options: Option<WriteOptions>,
        parts: Vec<(U64, U64, U64)>,
        append_count: u32,
        data: &[u8],
        lengths: &[u32],
        attributes: u32,
        timeout_ms: U64,
        tag: u32,
    ) -> Started {
        let part =
            |(U64(stream_id), U64(offset), U64(count))| KmbStreamPart { stream_id, offset, count };
        let parts: Vec<KmbStreamPart> = parts.into_iter().map(part).collect();
        let append_count = parts.len().min(append_count as usize);
        options.unwrap_or_default().with_raw(&Stream::default(), None, attributes, |options| {
            start!(
                self,
                kmb_submit_transact_with(
                    client,
                    parts.as_ptr(),
                    append_count,
                    parts.len() - append_count,
                    data.as_ptr(),
                    data.len(),
                    lengths.as_ptr(),
                    options
                ),
                deadline(timeout_ms),
                tag
            )
        })
    }
}
