//! The streams of a named reader or worker group: its prefix and classes within its grants.

use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::{DataClass, EventFilter, Place};

use super::fields::fields;
use super::reader_types::{LackedTypes, ReceivedTypes};
use crate::grants::Grants;

/// A sorted list of patterns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReaderScope(Vec<Pattern>);

/// The streams of one data class with a name or prefix, which is in lower case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Pattern {
    class: u8,
    name: String,
    is_prefix: bool,
}

impl Pattern {
    fn covers(&self, other: &Pattern) -> bool {
        self == other
            || (self.class == other.class && self.is_prefix && other.name.starts_with(&self.name))
    }
}

impl ReaderScope {
    pub(crate) fn new(filter: &EventFilter, grants: Option<&Grants>) -> ReaderScope {
        let mut granted = Vec::new();
        for class in DataClass::ALL {
            for (name, is_prefix) in grants.map_or(vec![("", true)], |g| g.readable(class)) {
                granted.push(Pattern {
                    class: class.number(),
                    name: name.to_ascii_lowercase(),
                    is_prefix,
                });
            }
        }
        ReaderScope(granted).within(filter)
    }

    /// The part that passes a filter.
    pub(crate) fn within(&self, filter: &EventFilter) -> ReaderScope {
        let (prefix, mut patterns) = (&filter.stream_prefix, Vec::new());
        for class in DataClass::ALL.into_iter().filter(|class| filter.passes_stream(prefix, *class))
        {
            let wanted = Pattern {
                class: class.number(),
                name: prefix.to_ascii_lowercase(),
                is_prefix: true,
            };
            for own in &self.0 {
                if wanted.covers(own) {
                    patterns.push(own.clone());
                } else if own.covers(&wanted) {
                    patterns.push(wanted.clone());
                }
            }
        }
        patterns.sort_unstable();
        patterns.dedup();
        ReaderScope(patterns)
    }

    /// Whether it includes a stream. An empty scope is unknown, and may include any.
    pub(crate) fn may_include(&self, name: &str, class: DataClass) -> bool {
        self.0.is_empty() || self.includes(name, class)
    }

    pub(crate) fn includes(&self, name: &str, class: DataClass) -> bool {
        let stream =
            Pattern { class: class.number(), name: name.to_ascii_lowercase(), is_prefix: false };
        self.0.iter().any(|own| own.covers(&stream))
    }

    /// Whether it includes every stream that the other could.
    pub(crate) fn covers(&self, other: &ReaderScope) -> bool {
        self == other || other.0.iter().all(|theirs| self.0.iter().any(|own| own.covers(theirs)))
    }
}

/// The streams and types of which a reader has skipped no event between its start and its place.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReceivedScope {
    /// The position at which the reader started. It never asked for earlier events.
    from_position: u64,
    streams: ReaderScope,
    narrowing: Option<Narrowing>,
    /// `None` until the reader is opened, if an earlier release wrote the record.
    types: Option<ReceivedTypes>,
}

/// The last time that a reader's scope became narrower.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Narrowing {
    former: ReaderScope,
    place: Place,
}

fields!(Narrowing: former, place);

impl ReceivedScope {
    pub(crate) fn new(from_position: u64, streams: ReaderScope) -> ReceivedScope {
        ReceivedScope { from_position, streams, ..ReceivedScope::default() }
    }

    /// Every commit of a reader repeats this, so it omits a start at 0, streams that equal `usual`,
    /// and an absent narrowing. The bits of the first byte say which fields follow. Release 0.1.1
    /// ignores the types and their bit, so they must be last.
    pub(super) fn put(&self, usual: &ReaderScope, out: &mut Vec<u8>) {
        let start = Some(self.from_position).filter(|position| *position != 0);
        let streams = Some(&self.streams).filter(|streams| *streams != usual);
        let present =
            [start.is_some(), streams.is_some(), self.narrowing.is_some(), self.types.is_some()];
        (0..).zip(present).map(|(bit, is_set)| u8::from(is_set) << bit).sum::<u8>().put(out);
        start.iter().for_each(|position| position.put(out));
        streams.iter().for_each(|streams| streams.put(out));
        self.narrowing.iter().for_each(|narrowing| narrowing.put(out));
        self.types.iter().for_each(|types| types.put(out));
    }

    pub(super) fn take(usual: &ReaderScope, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let present = u8::take(reader)?;
        Ok(ReceivedScope {
            from_position: if present & 1 != 0 { Field::take(reader)? } else { 0 },
            streams: if present & 2 != 0 { Field::take(reader)? } else { usual.clone() },
            narrowing: if present & 4 != 0 { Some(Field::take(reader)?) } else { None },
            types: if present & 8 != 0 { Some(Field::take(reader)?) } else { None },
        })
    }

    pub(crate) fn covers(&self, scope: &ReaderScope) -> bool {
        self.streams.covers(scope)
    }

    /// The place from which the reader has not received a stream; `None` if it lacks nothing.
    pub(crate) fn lacks_from(&self, name: &str, class: DataClass) -> Option<Place> {
        let narrowing = self.narrowing.as_ref().filter(|it| it.former.includes(name, class));
        let place = narrowing.map_or(Place::before(self.from_position), |it| it.place);
        (!self.streams.includes(name, class)).then_some(place)
    }

    /// The parts of a filter's types that the reader has not received.
    pub(crate) fn lacked_types<'a>(&self, names: &'a [String]) -> Vec<LackedTypes<'a>> {
        let start = Place::before(self.from_position);
        self.types.as_ref().map_or_else(Vec::new, |types| types.lacked(names, start))
    }

    /// Stores the types of a claim, of which the reader lacks nothing in the streams of `scope`.
    pub(crate) fn claim_types(&mut self, names: &[String], scope: &ReaderScope) {
        // The reader may have passed events of an added type in the streams that it has dropped.
        if !self.lacked_types(names).is_empty() {
            self.streams = scope.clone();
            self.narrowing = None;
        }
        self.types.get_or_insert_with(|| ReceivedTypes::new(names)).claim(names);
    }

    /// Adds streams of which the reader lacks nothing, or whose gap it accepts.
    pub(crate) fn widen(&mut self, scope: &ReaderScope) {
        let patterns = &mut self.streams.0;
        patterns.retain(|own| !scope.0.iter().any(|added| added.covers(own)));
        patterns.extend(scope.0.iter().cloned());
        patterns.sort_unstable();
    }

    /// Records that the reader receives only `scope` and its claimed types from `place` on.
    pub(crate) fn advance(&mut self, scope: ReaderScope, place: Place) {
        self.types.iter_mut().for_each(|types| types.advance(place));
        if !scope.covers(&self.streams) {
            let former = std::mem::replace(&mut self.streams, scope);
            self.narrowing = Some(Narrowing { former, place });
        }
    }

    /// Notes that the reader asks for all events from a position on.
    pub(crate) fn rewind(&mut self, position: u64) {
        self.from_position = self.from_position.min(position);
        self.narrowing.iter_mut().for_each(|it| it.place = it.place.min(Place::before(position)));
        self.types.iter_mut().for_each(|types| types.rewind(Place::before(position)));
    }
}

impl Field for ReaderScope {
    fn put(&self, out: &mut Vec<u8>) {
        (self.0.len() as u32).put(out);
        for Pattern { class, name, is_prefix } in &self.0 {
            class.put(out);
            name.put(out);
            is_prefix.put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<ReaderScope, DecodeError> {
        let mut patterns = Vec::new();
        for _ in 0..u32::take(reader)? {
            let (class, name) = (u8::take(reader)?, String::take(reader)?);
            patterns.push(Pattern { class, name, is_prefix: bool::take(reader)? });
        }
        Ok(ReaderScope(patterns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(received: &ReceivedScope) -> Vec<u8> {
        let mut bytes = Vec::new();
        received.put(&ReaderScope::default(), &mut bytes);
        bytes
    }

    fn decoded(bytes: &[u8]) -> ReceivedScope {
        ReceivedScope::take(&ReaderScope::default(), &mut Reader::new(bytes)).unwrap()
    }

    /// The types only extend the encoding of 0.1.1, and a record without them adopts its first.
    #[test]
    fn types_extend_the_released_encoding() {
        let scope = ReaderScope::new(&EventFilter::default(), None);
        let released = encoded(&ReceivedScope::new(7, scope.clone()));
        let mut received = decoded(&released);
        let names = ["paid", "refunded", "voided"].map(String::from);
        assert!(received.lacked_types(&names).is_empty());
        received.claim_types(&names[..2], &scope);
        received.claim_types(&names[..1], &scope);
        assert_eq!(decoded(&encoded(&received)), received);
        received.advance(scope, Place::before(9));

        let bytes = encoded(&received);
        assert_eq!(bytes[0] & 7, released[0]);
        assert!(bytes[1..].starts_with(&released[1..]));
        let lacked = decoded(&bytes).lacked_types(&names);
        let lacked = Vec::from_iter(lacked.into_iter().map(|it| (it.names, it.from.position)));
        assert_eq!(lacked, [(vec!["refunded"], 9), (vec!["voided"], 7)]);
    }
}
