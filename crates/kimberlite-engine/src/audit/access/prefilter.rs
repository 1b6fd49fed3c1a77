//! Rules out most audit records without parsing them.
//!
//! Every release writes JSON without whitespace, and quotes within strings are escaped. A quoted
//! name followed by a colon is therefore always a key.

use memchr::memchr2;
use memchr::memmem::Finder;

use super::removed::RemovedStreams;
use super::subject_events::SubjectEvents;

pub(super) struct Prefilter {
    subjects: Finder<'static>,
    stream: Finder<'static>,
    all_streams: Finder<'static>,
    carried: Finder<'static>,
}

impl Prefilter {
    pub(super) fn new() -> Prefilter {
        Prefilter {
            subjects: Finder::new(br#""subjects":[""#),
            stream: Finder::new(br#""stream":""#),
            all_streams: Finder::new(br#""all_streams":"#),
            carried: Finder::new(br#""accessed_ns":"#),
        }
    }

    /// Whether the record names only other subjects, or streams without these or removed events.
    pub(super) fn rules_out(
        &self,
        json: &[u8],
        events: &SubjectEvents,
        removed: &RemovedStreams,
    ) -> bool {
        let is_other =
            |name: &[u8]| events.stream_number(name).is_none() && !removed.may_have(name);
        // A restore may have left out the events that a carried record is about.
        self.has_other_subjects(json, events)
            || (self.has_other_streams(json, is_other) && self.carried.find(json).is_none())
    }

    fn has_other_subjects(&self, json: &[u8], events: &SubjectEvents) -> bool {
        let Some(at) = self.subjects.find(json) else { return false };
        let mut rest = &json[at + self.subjects.needle().len()..];
        while let Some(other) = plain_string(rest).filter(|s| events.subject_number(s).is_none()) {
            match &rest[other.len()..] {
                [b'"', b',', b'"', next @ ..] => rest = next,
                end => return end.starts_with(b"\"]"),
            }
        }
        false
    }

    fn has_other_streams(&self, json: &[u8], is_other: impl Fn(&[u8]) -> bool) -> bool {
        let name_at = |at| plain_string(&json[at + self.stream.needle().len()..]);
        let mut names = self.stream.find_iter(json).map(name_at).peekable();
        names.peek().is_some()
            && names.all(|name| name.is_some_and(&is_other))
            && self.all_streams.find(json).is_none()
    }
}

/// The bytes before the closing quote; `None` if the string has an escape sequence.
fn plain_string(json: &[u8]) -> Option<&[u8]> {
    let end = memchr2(b'"', b'\\', json)?;
    (json[end] == b'"').then(|| &json[..end])
}
