//! Writes events as CloudEvents, and names their source.

use std::collections::BTreeMap;

use clap::builder::NonEmptyStringValueParser;
use kimberlite::core::import::COMMIT_EXTENSION;
use kimberlite::{Attributes, Event, EventSource};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::id_set::IdSet;
use crate::failure::{CliResult, Failure};

/// The extensions that say where an event is and who wrote it. Only the database is believed about
/// that, so they are never taken from metadata, nor stored there.
const ORIGIN_EXTENSIONS: [&str; 7] = [
    "kimberliteposition",
    "kimberlitestream",
    "kimberliteoffset",
    "kimberlitewrittenby",
    "kimberliteactingfor",
    "kimberlitepurpose",
    COMMIT_EXTENSION,
];

/// The option of the commands that write CloudEvents.
#[derive(Debug, clap::Args)]
pub(crate) struct SourceOption {
    /// The CloudEvents source for events without one in their metadata [default:
    /// /tenants/ID/streams/NAME]
    #[arg(long, value_name = "URI", value_parser = NonEmptyStringValueParser::new())]
    source: Option<String>,
}

impl SourceOption {
    /// Refuses the option if the format has no use for it.
    pub(crate) fn check(&self, is_cloud_events: bool) -> CliResult<()> {
        match self.source.is_some() && !is_cloud_events {
            true => Err(Failure::usage("--source applies only to --format cloudevents")),
            false => Ok(()),
        }
    }

    /// The source of a stream's events.
    pub(crate) fn of(&self, tenant: u64, stream: &str) -> String {
        self.source.clone().unwrap_or_else(|| default_source(tenant, stream))
    }
}

/// The source of a stream's events unless another is named.
pub(crate) fn default_source(tenant: u64, stream: &str) -> String {
    let name = percent_encoded(stream, |b| b.is_ascii_alphanumeric() || b"-._~".contains(b));
    format!("/tenants/{tenant}/streams/{name}")
}

fn percent_encoded(text: &str, is_kept: fn(&u8) -> bool) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if is_kept(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("%{byte:02X}"));
        }
    }
    encoded
}

/// The members by which consumers discard duplicates.
#[derive(Deserialize)]
struct Identity<T> {
    source: T,
    id: T,
}

fn identity<'a, T: Deserialize<'a>>(line: &'a str) -> CliResult<Identity<T>> {
    serde_json::from_str(line).map_err(|_| Failure::usage("a line is not a CloudEvent"))
}

/// Writes CloudEvents of which no two have the same source and id.
#[derive(Default)]
pub(crate) struct CloudEventWriter {
    ids: IdSet,
    /// Set to continue the export of an earlier release, whose ids have no commit times.
    pub(crate) omits_times: bool,
}

impl CloudEventWriter {
    /// Reserves the id of a line that an earlier run wrote.
    pub(crate) fn remember(&mut self, line: &str) -> CliResult<()> {
        let Identity::<String> { source, id } = identity(line)?;
        self.ids.insert(&source, &id).map(|_| ())
    }

    /// An event as a CloudEvent in one line, without its end.
    pub(crate) fn line(
        &mut self,
        event: &Event<'_>,
        attributes: &Attributes<'_>,
        origin: Option<&EventSource<'_>>,
        stream_source: &str,
    ) -> CliResult<String> {
        let event = &Event {
            timestamp_ns: if self.omits_times { 0 } else { event.timestamp_ns },
            ..*event
        };
        let mut line = convert(event, attributes, origin, stream_source)?;
        let Identity::<String> { mut source, id } = identity(&line)?;
        // Both members precede the data, so the first match of their text is the member itself.
        if !source.is_ascii() {
            // The library keeps an internationalized source, which is not a URI.
            source = percent_encoded(&source, u8::is_ascii);
            let member = format!("\"source\":{}", identity::<&RawValue>(&line)?.source);
            line = line.replacen(&member, &format!("\"source\":\"{source}\""), 1);
        }
        let (mut unique, mut attempts) = (id, 0u64);
        while !self.ids.insert(&source, &unique)? {
            attempts += 1;
            let stream = crc32c::crc32c(stream_source.as_bytes());
            let time =
                if self.omits_times { String::new() } else { format!("-{}", event.timestamp_ns) };
            unique = format!("{}{time}@{stream:08x}-{attempts}", event.offset);
        }
        if attempts == 0 {
            return Ok(line);
        }
        let id = identity::<&RawValue>(&line)?.id;
        let mut members = format!("\"id\":\"{unique}\"");
        members.extend(attributes.event_id.map(|_| format!(",\"kimberliteeventid\":{id}")));
        Ok(line.replacen(&format!("\"id\":{id}"), &members, 1))
    }
}

fn convert(
    event: &Event<'_>,
    attributes: &Attributes<'_>,
    origin: Option<&EventSource<'_>>,
    source: &str,
) -> CliResult<String> {
    let cleaned = attributes.metadata.and_then(without_origin);
    let mut attributes = *attributes;
    attributes.metadata = cleaned.as_deref().or(attributes.metadata);
    let mut line = event
        .to_cloud_event(&attributes, source)
        .map_err(|error| Failure::from(error).during(format!("offset {}", event.offset)))?;
    if attributes.event_id.is_some() && event.timestamp_ns > 0 {
        // An import needs these to recognize an erased event. A generated id has them already.
        line.pop();
        line += &format!(",\"{COMMIT_EXTENSION}\":\"{}-{}\"}}", event.offset, event.timestamp_ns);
    }
    if let Some(origin) = origin {
        // The integers of CloudEvents have only 32 bits, so these are strings.
        let (position, offset) = (origin.position.to_string(), event.offset.to_string());
        let place = [&*position, origin.stream, &offset].map(Some);
        let values = [place, [origin.written_by, origin.acting_for, origin.purpose]];
        line.pop();
        for (name, value) in ORIGIN_EXTENSIONS.iter().zip(values.as_flattened()) {
            if let Some(value) = value {
                line += &format!(",\"{name}\":{}", serde_json::Value::from(*value));
            }
        }
        line.push('}');
    }
    Ok(line)
}

/// A line as earlier releases wrote it, without the extension that has the commit time.
pub(crate) fn without_commit(line: &[u8]) -> Option<Vec<u8>> {
    let (before, rest) =
        str::from_utf8(line).ok()?.rsplit_once(&format!(",\"{COMMIT_EXTENSION}\":\""))?;
    Some(format!("{before}{}", rest.split_once('"')?.1).into_bytes())
}

/// The name of a member of a JSON object.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(from = "Box<RawValue>")]
enum MemberName {
    Text(String),
    /// The JSON of a name with a lone surrogate.
    Raw(String),
}

impl From<Box<RawValue>> for MemberName {
    fn from(json: Box<RawValue>) -> MemberName {
        serde_json::from_str(json.get()).map_or_else(|_| Self::Raw(json.to_string()), Self::Text)
    }
}

/// Metadata without the members that would pass for an event's place or writer; `None` if it has
/// none of them.
pub(crate) fn without_origin(metadata: &str) -> Option<String> {
    let members: BTreeMap<MemberName, &RawValue> = serde_json::from_str(metadata).ok()?;
    let kept = members.iter().filter_map(|(name, value)| match name {
        MemberName::Text(name) if ORIGIN_EXTENSIONS.contains(&name.as_str()) => None,
        MemberName::Text(name) => Some(format!("{}:{value}", serde_json::Value::from(&**name))),
        MemberName::Raw(json) => Some(format!("{json}:{value}")),
    });
    let kept: Vec<String> = kept.collect();
    (kept.len() < members.len()).then(|| format!("{{{}}}", kept.join(",")))
}
