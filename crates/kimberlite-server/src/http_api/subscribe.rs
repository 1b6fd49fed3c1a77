//! Subscriptions as server-sent events.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_client::{Executor, Page, SubscribeOptions};
use kimberlite_wire::system_event_type::REMOVAL;
use kimberlite_wire::{CheckHistoryRequest, Error, ErrorCode, Place, Request, Response};

use super::fields::Fields;
use super::handlers::{Call, filter, held_bytes, write_event};
use super::output::{Output, Work};

/// A comment or a new id is sent after this time without events, so that proxies keep the
/// connection open.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// The id of a message: where a subscription resumes, and evidence of the history before it.
#[derive(Clone, Copy)]
struct ResumeId {
    /// Within one stream, its position is 0.
    place: Place,
    /// The commit time of the last event, or of what precedes the start; 0 if nothing does.
    timestamp_ns: u64,
}

impl ResumeId {
    fn parse(text: &str, is_one_stream: bool) -> Result<ResumeId, Error> {
        let numbers: Result<Vec<u64>, _> = text.split('-').map(str::parse).collect();
        match numbers.as_deref() {
            Ok(&[position, stream_id, offset, timestamp_ns])
                if is_one_stream == (position == 0 && stream_id != 0) =>
            {
                Ok(ResumeId { place: Place { position, stream_id, offset }, timestamp_ns })
            }
            _ => Err(Error::invalid("Last-Event-ID is not an id of this kind of subscription")),
        }
    }
}

impl fmt::Display for ResumeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Place { position, stream_id, offset } = self.place;
        write!(f, "{position}-{stream_id}-{offset}-{}", self.timestamp_ns)
    }
}

pub(super) fn subscribe(mut call: Call, fields: &mut Fields) -> Result<Work, Error> {
    let stream = fields.text("stream");
    let is_one_stream = stream.is_some();
    let resumed = fields.text("Last-Event-ID").filter(|id| !id.is_empty());
    let resumed = resumed.map(|id| ResumeId::parse(&id, is_one_stream)).transpose()?;
    let start = fields.number(if is_one_stream { "from_offset" } else { "from_position" });
    let start = start.unwrap_or_default();
    let last_timestamp_ns = fields.timestamp("last_timestamp")?.unwrap_or_default();
    let timestamp_ns = resumed.map_or(last_timestamp_ns, |id| id.timestamp_ns);
    let mut filter = filter(fields);
    if let Some(prefix) = fields.text("stream_prefix") {
        filter = filter.stream_prefix(prefix);
    }
    if let Some(classes) = fields.classes("data_classes") {
        filter = filter.data_classes(classes);
    }
    let options = match stream {
        Some(name) => {
            SubscribeOptions::stream_named(name, resumed.map_or(start, |id| id.place.offset))
        }
        None => SubscribeOptions::all_streams(resumed.map_or(start.into(), |id| id.place)),
    };
    let mut flag = |name| fields.flag(name).unwrap_or_default();
    let until_now = flag("until_now");
    if until_now && is_one_stream {
        return Err(Error::invalid(
            "until_now cannot be used with stream; read the stream instead",
        ));
    }
    let options = options
        .filter(filter)
        .last_timestamp_ns(timestamp_ns)
        .from_now(flag("from_now") && resumed.is_none())
        .until_now(until_now)
        .skip_expired(flag("skip_expired"))
        .removal_notices(flag("removal_notices"));
    Ok(Box::pin(async move {
        let subscription = call.client.subscribe_with(options, &call.options).await?;
        if is_one_stream && resumed.is_some_and(|id| id.place.stream_id != subscription.stream().0)
        {
            let detail = "Last-Event-ID is from another stream, or the stream was recreated; \
                          subscribe without it";
            return Err(Error::new(ErrorCode::OffsetOutOfRange, detail).into());
        }
        // With this id, a client that reconnects before the first event misses nothing.
        let mut id = ResumeId { place: subscription.place(), timestamp_ns };
        if timestamp_ns == 0 && (id.place.offset > 0 || id.place.position > 1) {
            id.timestamp_ns = time_before(&mut call, id.place).await?;
        }
        call.out.json.raw(&format!("event: start\nid: {id}\ndata: {{}}\n\n"));
        loop {
            call.out.flush(0).await;
            match tokio::time::timeout(HEARTBEAT, subscription.next(None)).await {
                Ok(Ok(Some(page))) => {
                    write_page(&mut call.out, &page, &mut id, is_one_stream).await
                }
                Ok(Ok(None)) => break,
                Ok(Err(error)) => return Err(error.into()),
                Err(_) if subscription.place() <= id.place => call.out.json.raw(":\n\n"),
                Err(_) => {
                    pass_unmatched(&mut call, &mut id, subscription.place()).await?;
                    // A block without data sets the client's id, and is not a message.
                    call.out.json.raw(&format!("id: {id}\n\n"));
                }
            }
        }
        pass_unmatched(&mut call, &mut id, subscription.place()).await?;
        call.out.json.raw(&format!("event: end\nid: {id}\ndata: {{}}\n\n"));
        Ok(call.out)
    }))
}

/// Moves an id past the events that did not match, so that their expiry cannot prevent a resume.
async fn pass_unmatched(call: &mut Call, id: &mut ResumeId, place: Place) -> Result<(), Error> {
    if place > id.place {
        *id = ResumeId { place, timestamp_ns: time_before(call, place).await? };
    }
    Ok(())
}

/// The commit time before a place, by which a resumed subscription detects a restore.
async fn time_before(call: &mut Call, place: Place) -> Result<u64, Error> {
    let request = Request::CheckHistory(CheckHistoryRequest { place, ..Default::default() });
    let timeout = Duration::from_millis(call.options.timeout_ms.unwrap_or(u32::MAX.into()));
    match call.executor.clone().execute(request.into(), Bytes::new(), timeout).await?.0.body {
        Response::CheckHistory(response) => Ok(response.timestamp_ns),
        _ => Err(Error::new(ErrorCode::Internal, "check_history has another kind of response")),
    }
}

async fn write_page(out: &mut Output, page: &Page, id: &mut ResumeId, is_one_stream: bool) {
    for item @ (event, attributes, source) in page.events_with_sources() {
        out.flush_if_full(held_bytes(page)).await;
        // A notice is not an event of its stream, so it is no evidence and has no offset.
        let is_notice = attributes.event_type == Some(REMOVAL);
        if !is_notice {
            id.timestamp_ns = event.timestamp_ns;
        }
        match is_one_stream {
            true if is_notice => {}
            true => id.place.offset = event.offset + 1,
            false => id.place = source.next_place,
        }
        let json = &mut out.json;
        json.raw(if is_notice { "event: removal\n" } else { "" });
        json.raw(&format!("id: {id}\ndata: "));
        let start = json.bytes.len();
        write_event(json, &item, true);
        // Python's `requests` would end a line at these.
        json.escape_from(start, |c| matches!(c, '\u{85}' | '\u{2028}' | '\u{2029}'));
        if json.bytes[start..].contains(&b'\n') {
            let lines = json.bytes.split_off(start);
            json.raw(&String::from_utf8_lossy(&lines).replace('\n', "\ndata: "));
        }
        json.raw("\n\n");
    }
}
