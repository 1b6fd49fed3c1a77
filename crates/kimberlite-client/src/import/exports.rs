//! Identifies exported events by their offset and their commit time in nanoseconds. An erasure, an
//! expiry, a restore and a move all keep both, and another database has other commit times.

use crc32c::crc32c;
use kimberlite_wire::{ExportedEvent, NewEvent};

use crate::cloud_events::members::{members_of, text};
use crate::cloud_events::parse::{from_cloud_event, parse_time};

/// The CloudEvents extension with `OFFSET-TIME`, for an event that has its own `id`.
pub const COMMIT_EXTENSION: &str = "kimberlitecommit";

/// A smaller number in an id is not a commit time. This is in the year 2001.
const EARLIEST_COMMIT_NS: u64 = 1_000_000_000_000_000_000;

/// The identity of an event that was exported from this offset.
pub fn identity(offset: u64, timestamp_ns: u64, event: &NewEvent) -> ExportedEvent {
    let subject_crc = crc32c(event.subject.as_deref().unwrap_or_default().as_bytes());
    ExportedEvent { offset, timestamp_ns, data_crc: crc32c(&event.data), subject_crc }
}

/// The identity that an event itself contains: it was converted from an exported CloudEvent, or its
/// data is a whole CloudEvent, a line of `follow` or of the console's export, or a row of `read`.
pub fn identify(event: &NewEvent) -> Option<ExportedEvent> {
    let json_after = |start: &str| {
        event.data.starts_with(start.as_bytes()).then(|| str::from_utf8(&event.data).ok())?
    };
    if let Some(found) = of_attributes(event) {
        Some(found)
    } else if let Some(json) = json_after("{\"specversion\":") {
        of_attributes(&from_cloud_event(json).ok()?)
    } else {
        let starts = ["{\"offset\":", "{\"position\":", "{\"stream\":"];
        of_members(starts.into_iter().find_map(json_after)?)
    }
}

fn of_attributes(event: &NewEvent) -> Option<ExportedEvent> {
    let metadata = event.metadata.as_deref().filter(|json| json.contains(COMMIT_EXTENSION));
    let extension = metadata.and_then(|json| text(members_of(json)?.get(COMMIT_EXTENSION)?));
    let (offset, rest) = extension.as_deref().or(event.event_id.as_deref())?.split_once('-')?;
    let time = rest.split('@').next()?.parse().ok().filter(|ns| *ns >= EARLIEST_COMMIT_NS)?;
    Some(identity(offset.parse().ok()?, time, event))
}

fn of_members(json: &str) -> Option<ExportedEvent> {
    let members = members_of(json)?;
    let string = |name: &str| text(members.get(name)?);
    // The cells of a table are strings.
    let offset = members.get("offset")?.get().trim_matches('"').parse().ok()?;
    let mut event = NewEvent::new(string("data").unwrap_or_default());
    event.subject = string("subject");
    Some(identity(offset, commit_ns(&string("timestamp")?)?, &event))
}

/// Parses a commit time in RFC 3339.
pub(super) fn commit_ns(text: &str) -> Option<u64> {
    let time = parse_time(text).filter(|_| text.contains('T'))?;
    let whole = u64::try_from(time.timestamp()).ok()?.checked_mul(1_000_000_000)?;
    whole.checked_add(time.timestamp_subsec_nanos().into())
}
