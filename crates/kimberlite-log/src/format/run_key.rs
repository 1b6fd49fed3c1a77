//! The keys of the index. Runs store them, so the functions never change.

use std::hash::Hasher;

use kimberlite_wire::Attribute;
use kimberlite_wire::sha256::Sha256;
use siphasher::sip::SipHasher13;

use super::attribute_key::as_number;
use super::segment::LogIdentity;

/// With this many bits, one lookup in 10,000 has a false match among 100 million values.
const HASH_BITS: u32 = 40;
const KIND_SHIFT: u32 = 56;

/// The copies of events count as a field with this id, so that the same work adds and drops them.
pub(crate) const COPIES_ID: u64 = 0;

/// The keys of [`super::spelling_key`] count as a field with this id. Runs without them therefore
/// get them in the background, and a release that does not know them drops them.
pub(crate) const SPELLINGS_ID: u64 = 1;

/// The major part of the keys that list the events without a subject.
pub(crate) const NO_SUBJECT: u64 = KeyKind::Field.major(SPELLINGS_ID << HASH_BITS);

/// A key and an offset, by which postings are sorted.
pub(crate) type RunPlace = (RunKey, u64);

/// What a key lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyKind {
    /// All blocks of a stream.
    Stream = 1,
    Subject = 2,
    Type = 3,
    EventId = 4,
    /// A word of an audit record, or two in sequence.
    Word = 5,
    /// A period of the attribute `time`, for searches across streams.
    Period = 6,
    /// The same, ordered by stream first, for searches within one.
    StreamPeriod = 7,
    /// A key of a declared field.
    Field = 8,
    /// The segments whose keys of a field the run has. Their numbers are the postings' offsets.
    FieldCoverage = 9,
    /// The compaction pass whose result the run describes, for each segment that has had one. The
    /// position of the pass is the posting's offset.
    Compaction = 10,
}

/// Keys that differ only in `minor` are adjacent, so one lookup finds a value in every stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct RunKey {
    /// The kind in the top byte, and a hash or a period. For `StreamPeriod`, it has the stream id.
    pub major: u64,
    /// The stream id. For `StreamPeriod`, it is the period, for `FieldCoverage`, the field's id,
    /// and for `Compaction`, the segment.
    pub minor: u64,
}

impl KeyKind {
    pub(crate) const fn major(self, value: u64) -> u64 {
        (self as u64) << KIND_SHIFT | value & ((1 << KIND_SHIFT) - 1)
    }
}

impl RunKey {
    pub(crate) fn of_stream(stream_id: u64) -> RunKey {
        RunKey { major: KeyKind::Stream.major(0), minor: stream_id }
    }

    pub(crate) fn of_coverage(field_id: u64) -> RunKey {
        RunKey { major: KeyKind::FieldCoverage.major(0), minor: field_id }
    }

    pub(crate) fn of_compaction(segment: u64) -> RunKey {
        RunKey { major: KeyKind::Compaction.major(0), minor: segment }
    }

    /// Whether it belongs to a field that is not among these. A few such keys are not recognized.
    pub(crate) fn is_of_other_field(self, field_ids: &[u64]) -> bool {
        let has_tag = |id: &u64| *id as u16 == (self.major >> HASH_BITS) as u16;
        self.is(KeyKind::Field) && !field_ids.iter().any(has_tag)
            || self.is(KeyKind::FieldCoverage) && !field_ids.contains(&self.minor)
    }

    pub(crate) fn is(self, kind: KeyKind) -> bool {
        self.major >> KIND_SHIFT == kind as u64
    }

    /// Whether its postings are whole locations. The others are ranges of offsets, which take far
    /// less space, and are located through the stream's key.
    pub(crate) fn has_locations(self) -> bool {
        self.is(KeyKind::Stream) || self.is(KeyKind::Subject)
    }
}

/// Hashes values with a secret of the log, so that clients cannot choose values that collide.
#[derive(Clone, Copy)]
pub(crate) struct KeyHasher(SipHasher13);

impl std::fmt::Debug for KeyHasher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyHasher").finish_non_exhaustive()
    }
}

impl KeyHasher {
    pub(crate) fn new(identity: LogIdentity) -> KeyHasher {
        let mut digest = Sha256::new();
        digest.update(&identity.log_id);
        digest.update(&identity.salt.to_le_bytes());
        let digest = digest.finish();
        KeyHasher(SipHasher13::new_with_key(&std::array::from_fn(|at| digest[at])))
    }

    /// The major part of a value's keys. Types and subjects that SQL can consider equal have the
    /// same one, as in [`super::attribute_key`].
    pub(crate) fn value(self, attribute: Attribute, value: &[u8]) -> u64 {
        let kind = match attribute {
            Attribute::EventId => return self.hash(KeyKind::EventId, |hasher| hasher.write(value)),
            Attribute::Type => KeyKind::Type,
            _ => KeyKind::Subject,
        };
        let value = value.trim_ascii();
        self.hash(kind, |hasher| match as_number(value) {
            // The sum turns -0 into 0.
            Some(number) => hasher.write(&(number + 0.0).to_le_bytes()),
            None => value.chunks(64).for_each(|chunk| {
                let lowercase = &mut [0; 64][..chunk.len()];
                lowercase.copy_from_slice(chunk);
                lowercase.make_ascii_lowercase();
                hasher.write(lowercase);
            }),
        })
    }

    /// The major part of the keys for a hash from [`super::word_key`].
    pub(crate) fn word(self, hash: u32) -> u64 {
        self.hash(KeyKind::Word, |hasher| hasher.write(&hash.to_le_bytes()))
    }

    /// The major part of a field's key. It has 16 bits of the field's id above the hash.
    pub(crate) fn field(self, field_id: u64, key: u64) -> u64 {
        let write = |hasher: &mut SipHasher13| {
            [field_id, key].into_iter().for_each(|number| hasher.write(&number.to_le_bytes()));
        };
        self.hash(KeyKind::Field, write) | u64::from(field_id as u16) << HASH_BITS
    }

    /// The major part of the keys of a folded spelling. It is odd, and so never [`NO_SUBJECT`].
    pub(crate) fn spelling(self, folded: &str) -> u64 {
        self.hash(KeyKind::Field, |hasher| hasher.write(folded.as_bytes())) | NO_SUBJECT | 1
    }

    fn hash(mut self, kind: KeyKind, write: impl FnOnce(&mut SipHasher13)) -> u64 {
        write(&mut self.0);
        kind.major(self.0.finish() >> (64 - HASH_BITS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subject(salt: u32, value: &str) -> u64 {
        let hasher = KeyHasher::new(LogIdentity { log_id: [3; 16], salt });
        hasher.value(Attribute::Subject, value.as_bytes())
    }

    /// Runs on disks hold these keys: another function would miss their events.
    #[test]
    fn keys_never_change() {
        let hasher = KeyHasher::new(LogIdentity { log_id: [3; 16], salt: 7 });
        let others = [hasher.value(Attribute::EventId, b"A"), hasher.word(9)];
        assert_eq!(
            (["patient/7", "12.5"].map(|value| subject(7, value)), others),
            (
                [144_115_235_187_803_878, 144_116_177_580_838_081],
                [288_231_205_653_587_949, 360_288_005_389_430_908]
            )
        );
    }

    /// Values that SQL can consider equal share a key, but only within one log.
    #[test]
    fn keys_depend_on_the_log() {
        let long = "Ab".repeat(50);
        for (a, b) in [("Ab", "aB  "), ("7", " +07.0"), ("-0", "0"), (&long, &long.to_uppercase())]
        {
            assert_eq!(subject(1, a), subject(1, b), "{a} and {b}");
            assert_ne!(subject(1, a), subject(2, a));
        }
    }
}
