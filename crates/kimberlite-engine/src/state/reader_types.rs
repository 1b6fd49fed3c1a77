//! The event types that a named reader or worker group has received.
//!
//! Every commit of a reader logs its record, so the record has digests instead of the names.

use kimberlite_wire::block::content_hash;
use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::{Place, limit};

use super::fields::fields;

/// A reader that tries more types than this without advancing keeps only its last ones.
const MAX_RECEIVED: usize = 2 * limit::FILTER_VALUES as usize;

/// Sorted digests. As in a filter, an empty set includes every event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct TypeSet(Vec<u64>);

fn digest_of(name: &[u8]) -> u64 {
    u64::from_le_bytes(content_hash(name).as_chunks().0[0])
}

impl TypeSet {
    fn new(digests: impl Iterator<Item = u64>) -> TypeSet {
        let mut digests = Vec::from_iter(digests);
        digests.sort_unstable();
        digests.dedup();
        TypeSet(digests)
    }

    fn of(names: &[String]) -> TypeSet {
        TypeSet::new(names.iter().map(|name| digest_of(name.as_bytes())))
    }

    fn is_all(&self) -> bool {
        self.0.is_empty()
    }

    fn includes(&self, digest: u64) -> bool {
        self.is_all() || self.0.binary_search(&digest).is_ok()
    }

    fn covers(&self, other: &TypeSet) -> bool {
        self.is_all() || (!other.is_all() && other.0.iter().all(|digest| self.includes(*digest)))
    }
}

/// The last time that a reader dropped a type.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Narrowing {
    former: TypeSet,
    place: Place,
}

fields!(Narrowing: former, place);

/// Types of a filter that a reader has not received from a place on.
pub(crate) struct LackedTypes<'a> {
    /// Empty for all types except the received ones.
    pub(crate) names: Vec<&'a str>,
    pub(crate) from: Place,
    received: TypeSet,
}

impl LackedTypes<'_> {
    /// An event without a type has an empty one.
    pub(crate) fn includes(&self, event_type: &[u8]) -> bool {
        if self.names.is_empty() {
            return !self.received.includes(digest_of(event_type));
        }
        self.names.iter().any(|name| name.as_bytes() == event_type)
    }
}

/// The default is a reader that has always received every type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReceivedTypes {
    /// The types of the last claim. `received` covers them.
    claimed: TypeSet,
    /// The types of which the reader has skipped no event between its start and its place.
    received: TypeSet,
    narrowing: Option<Narrowing>,
}

impl ReceivedTypes {
    pub(super) fn new(names: &[String]) -> ReceivedTypes {
        let claimed = TypeSet::of(names);
        ReceivedTypes { received: claimed.clone(), claimed, narrowing: None }
    }

    /// The parts of a filter's types that a reader which started at `start` has not received.
    pub(super) fn lacked<'a>(&self, names: &'a [String], start: Place) -> Vec<LackedTypes<'a>> {
        if self.received.covers(&TypeSet::of(names)) {
            return Vec::new();
        }
        let lacked_from = |types: &TypeSet| match &self.narrowing {
            Some(narrowing) if narrowing.former.covers(types) => narrowing.place,
            _ => start,
        };
        let part = |names, from| LackedTypes { names, from, received: self.received.clone() };
        if names.is_empty() {
            return vec![part(Vec::new(), lacked_from(&TypeSet::default()))];
        }
        let mut parts: Vec<LackedTypes<'a>> = Vec::new();
        for name in names {
            let digest = digest_of(name.as_bytes());
            if self.received.includes(digest) {
                continue;
            }
            let from = lacked_from(&TypeSet(vec![digest]));
            match parts.iter_mut().find(|found| found.from == from) {
                Some(found) => found.names.push(name),
                None => parts.push(part(vec![name.as_str()], from)),
            }
        }
        parts
    }

    /// Stores the types of a claim. The reader lacks none of their events, or accepts the gap.
    pub(super) fn claim(&mut self, names: &[String]) {
        self.claimed = TypeSet::of(names);
        if self.received.covers(&self.claimed) {
            return;
        }
        let union = TypeSet::new(self.received.0.iter().chain(&self.claimed.0).copied());
        let keeps_earlier = !self.claimed.is_all() && union.0.len() <= MAX_RECEIVED;
        self.received = if keeps_earlier { union } else { self.claimed.clone() };
        debug_assert!(self.received.covers(&self.claimed));
    }

    /// Records that the reader receives only the claimed types from `place` on.
    pub(super) fn advance(&mut self, place: Place) {
        if !self.claimed.covers(&self.received) {
            let former = std::mem::replace(&mut self.received, self.claimed.clone());
            self.narrowing = Some(Narrowing { former, place });
        }
    }

    pub(super) fn rewind(&mut self, place: Place) {
        if let Some(narrowing) = &mut self.narrowing {
            narrowing.place = narrowing.place.min(place);
        }
    }
}

impl Field for TypeSet {
    fn put(&self, out: &mut Vec<u8>) {
        (self.0.len() as u32).put(out);
        self.0.iter().for_each(|digest| digest.put(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<TypeSet, DecodeError> {
        let mut digests = Vec::new();
        for _ in 0..u32::take(reader)? {
            digests.push(u64::take(reader)?);
        }
        Ok(TypeSet(digests))
    }
}

/// The bits of the first byte, which say which fields follow.
const HAS_CLAIMED: u8 = 1;
const HAS_RECEIVED: u8 = 2;
const HAS_NARROWING: u8 = 4;

impl Field for ReceivedTypes {
    fn put(&self, out: &mut Vec<u8>) {
        let flags_at = out.len();
        out.push(0);
        if !self.claimed.is_all() {
            out[flags_at] |= HAS_CLAIMED;
            self.claimed.put(out);
        }
        if self.received != self.claimed {
            out[flags_at] |= HAS_RECEIVED;
            self.received.put(out);
        }
        if let Some(narrowing) = &self.narrowing {
            out[flags_at] |= HAS_NARROWING;
            narrowing.put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<ReceivedTypes, DecodeError> {
        let flags = u8::take(reader)?;
        let mut types = ReceivedTypes::default();
        if flags & HAS_CLAIMED != 0 {
            types.claimed = TypeSet::take(reader)?;
        }
        types.received = match flags & HAS_RECEIVED {
            0 => types.claimed.clone(),
            _ => TypeSet::take(reader)?,
        };
        if flags & HAS_NARROWING != 0 {
            types.narrowing = Some(Narrowing::take(reader)?);
        }
        Ok(types)
    }
}
