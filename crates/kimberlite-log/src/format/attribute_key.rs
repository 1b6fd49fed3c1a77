//! The values that the index lists, and their keys in the lists of the newest segments.
//!
//! A key is a hash of 32 bits. Values that SQL can take for equal get the same one, because a table
//! cannot always learn by which collation and affinity a condition compares: the case of ASCII
//! letters and spaces at the ends do not count, and a text that reads as a number stands for it.
//! For a time, the number of its period replaces the hash, so a range of times is a range of keys.

use kimberlite_wire::Attribute;
use kimberlite_wire::block::BlockView;
use kimberlite_wire::stored_block::StoredBlock;

use super::attribute_list::TIME_FLAG;
use super::key_hash::mix;
use super::spelling_key::{second_spelling, visit_without_subject};
use super::word_key::word_hashes;

/// A period has 2^42 ns, which is 73 minutes.
const PERIOD_BITS: u32 = 42;

/// The hash under which events without a subject are listed.
pub(crate) const NO_SUBJECT_HASH: u32 = 0x6e6f_6e65;

/// The hash of a value, from which [`key_in`] makes its key.
pub(crate) fn hash_value(attribute: Attribute, value: &[u8]) -> u32 {
    let value = value.trim_ascii();
    let mut hash = mix(u64::from(attribute.number()));
    if let Some(number) = as_number(value) {
        // The sum turns -0 into 0.
        return mix(mix(!hash ^ (number + 0.0).to_bits())) as u32;
    }
    let (words, rest) = value.as_chunks::<8>();
    for word in words {
        hash = mix(hash ^ lowercase(u64::from_be_bytes(*word)));
    }
    if !rest.is_empty() {
        hash = mix(hash ^ lowercase(rest.iter().fold(0, |word, b| word << 8 | u64::from(*b))));
    }
    mix(hash ^ value.len() as u64) as u32
}

/// The period of an event time, counted from the earliest possible one.
pub(crate) fn period_of(time_ns: i64) -> u32 {
    (time_ns.abs_diff(i64::MIN) >> PERIOD_BITS) as u32
}

/// The key of a value in one stream.
pub(crate) fn key_in(stream_id: u64, hash: u32) -> u32 {
    hash.wrapping_add(mix(stream_id) as u32)
}

/// Converts the ASCII letters among eight bytes to lower case.
fn lowercase(word: u64) -> u64 {
    let each = |byte: u8| u64::from_ne_bytes([byte; 8]);
    let at_least = |byte: u8| (word & each(0x7f)) + each(0x80 - byte);
    word | (at_least(b'A') & !at_least(b'Z' + 1) & !word & each(0x80)) >> 2
}

pub(super) fn as_number(value: &[u8]) -> Option<f64> {
    let is_numeral = |byte: &u8| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E');
    value.iter().all(is_numeral).then(|| str::from_utf8(value).ok()?.parse().ok())?
}

/// Passes the keys of a block to `take`, some of them repeatedly, each with [`TIME_FLAG`] or 0.
/// `None` if its attributes cannot be read.
pub(crate) fn keys_of_block(block: &StoredBlock<'_>, mut take: impl FnMut(u32, u32)) -> Option<()> {
    let stream_id = block.header.stream_id;
    word_hashes(block, &mut |hash| take(key_in(stream_id, hash), 0));
    hashes_of_block(block, |hash, flag| take(key_in(stream_id, hash), flag))
}

/// Like [`keys_of_block`], for the hashes of attributes, which are the same in every stream.
pub(crate) fn hashes_of_block(
    block: &StoredBlock<'_>,
    mut take: impl FnMut(u32, u32),
) -> Option<()> {
    with_view(block, |view| {
        visit_values(view, Attribute::Type, |value| take(hash_value(Attribute::Type, value), 0))?;
        visit_values(view, Attribute::Subject, |subject| {
            take(hash_value(Attribute::Subject, subject), 0);
            if let Some(folded) = second_spelling(subject) {
                take(hash_value(Attribute::Subject, folded.as_bytes()), 0);
            }
        })?;
        let mut lacks_subject = false;
        visit_without_subject(view, |_| lacks_subject = true);
        if lacks_subject {
            take(NO_SUBJECT_HASH, 0);
        }
        visit_periods(view, |period| take(period, TIME_FLAG))
    })
}

/// The hash of an event id, which is compared exactly.
pub(crate) fn hash_event_id(id: &[u8]) -> u32 {
    crc32c::crc32c(id)
}

/// The hash of a field's key in the lists of the newest segments.
pub(crate) fn hash_field_key(key: u64) -> u32 {
    mix(key) as u32
}

/// Like [`keys_of_block`], for event ids. They have lists of their own, which only idempotent
/// appends need.
pub(crate) fn id_keys_of_block(block: &StoredBlock<'_>, mut take: impl FnMut(u32)) -> Option<()> {
    let mut take = |id: &[u8]| take(key_in(block.header.stream_id, hash_event_id(id)));
    with_view(block, |view| visit_values(view, Attribute::EventId, &mut take))
}

/// Visits the events that a block still stores, if any. `None` if they cannot be read.
pub(crate) fn with_view(
    block: &StoredBlock<'_>,
    visit: impl FnOnce(&BlockView<'_>) -> Option<()>,
) -> Option<()> {
    match block.original() {
        Some(original) => visit(&original),
        None if block.header.is_expired() => Some(()),
        None => visit(&BlockView::parse(&block.tombstone(&[]).ok()?).ok()??.0),
    }
}

/// Passes an attribute's values to `take`, some of them repeatedly. `None` if they are malformed.
pub(crate) fn visit_values(
    block: &BlockView<'_>,
    attribute: Attribute,
    mut take: impl FnMut(&[u8]),
) -> Option<()> {
    let Some(mut values) = block.attributes().column(attribute) else { return Some(()) };
    // A repeated type is the same bytes of the block, so its address spares hashing it again.
    let mut seen = [0; 32];
    for value in values.by_ref().filter(|value| !value.is_empty()) {
        let address = value.as_ptr().addr();
        if std::mem::replace(&mut seen[address % 32], address) != address {
            take(value);
        }
    }
    values.is_complete().then_some(())
}

/// Like [`visit_values`], for the periods of the attribute `time`.
pub(crate) fn visit_periods(block: &BlockView<'_>, mut take: impl FnMut(u32)) -> Option<()> {
    let Some(mut times) = block.attributes().column(Attribute::Time) else { return Some(()) };
    let mut seen = [u32::MAX; 32];
    for time in times.by_ref().filter(|time| !time.is_empty()) {
        let period = period_of(i64::from_le_bytes(time.try_into().ok()?));
        if std::mem::replace(&mut seen[period as usize % 32], period) != period {
            take(period);
        }
    }
    times.is_complete().then_some(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn hash(value: &str) -> u32 {
        hash_value(Attribute::Subject, value.as_bytes())
    }

    /// Footers on disks hold these keys: another function would miss their events.
    #[test]
    fn keys_never_change() {
        let keys = ["patient/7", "Zoë", "12.5"].map(|value| key_in(3, hash(value)));
        assert_eq!(keys, [3_776_156_337, 1_171_512_045, 3_136_349_628]);
        let periods = [i64::MIN, -1, 0, i64::MAX].map(period_of);
        assert_eq!(periods, [0, 2_097_151, 2_097_152, 4_194_303]);
    }

    /// Every byte is converted as it is alone, whatever its neighbors are.
    #[test]
    fn words_are_lowercased_byte_by_byte() {
        for [a, b] in (0..=u16::MAX).map(u16::to_be_bytes) {
            let bytes = [a, b, a, b, a, b, a, b];
            let expected = bytes.map(|byte| byte.to_ascii_lowercase());
            assert_eq!(lowercase(u64::from_be_bytes(bytes)).to_be_bytes(), expected);
        }
    }

    /// Texts that some comparison takes for equal share a hash, and others hardly ever do.
    #[test]
    fn only_equal_values_share_a_hash() {
        for (a, b) in [("Ab", "aB  "), ("7", " +07.0"), ("70e-1", "7."), ("-0", "0"), (".5", "0.5")]
        {
            assert_eq!(hash(a), hash(b), "{a} and {b}");
        }
        let values = (0..50_000).flat_map(|n| [format!("patient/{n}"), n.to_string()]);
        let hashes: BTreeSet<u32> = values.map(|value| hash(&value)).collect();
        assert!(hashes.len() > 99_990, "{}", hashes.len());
        assert_ne!(hash("a"), hash_value(Attribute::Type, b"a"));
    }
}
