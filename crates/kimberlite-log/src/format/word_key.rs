//! The keys under which the index lists the words of audit records, so that an erasure finds the
//! mentions of its subject. Footers store them, so the functions never change.
//!
//! A word is a run of ASCII letters and digits in any case, or one character beyond ASCII. Each
//! word of a string value is listed alone and with the word before it, in each layer of quoting.

use kimberlite_wire::block::{BlockHeader, writer_number_of};
use kimberlite_wire::stored_block::StoredBlock;

use super::key_hash::mix;

/// Lists a string with an SQL blob literal, whose digits may encode any text.
pub(crate) const BLOB_HASH: u32 = 0x626c_6f62;

/// How many layers of quoting are removed, as in a JSON document within an SQL literal.
const MAX_QUOTING_DEPTH: usize = 4;

/// Every audit record of every release has this key.
const PRINCIPAL_KEY: &[u8] = br#""principal":"#;

/// Whether the block at the start of `bytes` may have audit records, which name no writer.
pub(crate) fn may_have_words(header: &BlockHeader, bytes: &[u8]) -> bool {
    !header.has_attributes() && !header.is_compacted() && writer_number_of(bytes) == 0
}

/// Passes the hashes of a block's audit records to `take`, some of them repeatedly. A footer
/// follows from its segment alone, so it recognizes them by form. Listing other events is harmless.
pub(crate) fn word_hashes(block: &StoredBlock<'_>, take: &mut dyn FnMut(u32)) {
    let Some(block) = block.original() else { return };
    let is_record = |event: &[u8]| {
        event.starts_with(b"{") && event.windows(PRINCIPAL_KEY.len()).any(|w| w == PRINCIPAL_KEY)
    };
    if !block.header.has_attributes()
        && block.writer_number() == 0
        && block.event(0).is_some_and(is_record)
    {
        block.events().for_each(|record| hashes_of_record(record, take));
    }
}

/// Hashes that every string has which contains the words of a text in sequence.
pub(crate) fn required_hashes(text: &str) -> Vec<u32> {
    let words = Vec::from_iter(words(text.as_bytes()));
    match words[..] {
        [only] => vec![only as u32],
        _ => words.windows(2).map(|pair| hash_pair(pair[0], pair[1])).collect(),
    }
}

/// A text in lower case, and then with each further layer of backslash escapes removed. The index
/// lists the words of all of these.
pub fn unquoted_layers(text: &str) -> impl Iterator<Item = String> + use<> {
    let next = |text: &String| {
        text.contains('\\').then(|| unescape(text, &['n', 'r', 't']).to_ascii_lowercase())
    };
    std::iter::successors(Some(text.to_ascii_lowercase()), next).take(MAX_QUOTING_DEPTH)
}

fn hashes_of_record(mut json: &[u8], take: &mut dyn FnMut(u32)) {
    while let Some(open) = json.iter().position(|byte| *byte == b'"') {
        let (rest, mut len) = (&json[open + 1..], 0);
        while let Some(&byte) = rest.get(len).filter(|byte| **byte != b'"') {
            len += 1 + usize::from(byte == b'\\');
        }
        let string = &rest[..len.min(rest.len())];
        json = rest.get(len + 1..).unwrap_or_default();
        if json.starts_with(b":") {
            continue;
        }
        if string.contains(&b'\\') {
            let text = unescape(&String::from_utf8_lossy(string), &['n', 'r', 't', 'b', 'f']);
            unquoted_layers(&text).for_each(|layer| hashes_of_text(layer.as_bytes(), take));
        } else {
            hashes_of_text(string, take);
        }
    }
}

fn hashes_of_text(text: &[u8], take: &mut dyn FnMut(u32)) {
    let mut previous = None;
    for word in words(text) {
        take(word as u32);
        if let Some(previous) = previous.replace(word) {
            take(hash_pair(previous, word));
        }
    }
    let mut is_blob = false;
    for part in text.split(|byte| *byte == b'\'') {
        if is_blob && part.windows(2).any(|digits| digits.iter().all(u8::is_ascii_hexdigit)) {
            return take(BLOB_HASH);
        }
        is_blob = matches!(part.last(), Some(b'x' | b'X'));
    }
}

/// The hash of each word.
fn words(text: &[u8]) -> impl Iterator<Item = u64> {
    let continues = |a: &u8, b: &u8| match a.is_ascii() {
        true => a.is_ascii_alphanumeric() && b.is_ascii_alphanumeric(),
        false => b & 0xc0 == 0x80,
    };
    let add = |hash, byte: &u8| mix(hash ^ u64::from(byte.to_ascii_lowercase()));
    text.chunk_by(continues)
        .filter(|word| word[0].is_ascii_alphanumeric() || !word[0].is_ascii())
        .map(move |word| word.iter().fold(0, add))
}

fn hash_pair(first: u64, second: u64) -> u32 {
    mix(mix(!first) ^ second) as u32
}

/// Removes one layer of backslash escapes, as in JSON strings and LIKE patterns. The letters in
/// `controls` stand for control characters, which become spaces.
fn unescape(mut text: &str, controls: &[char]) -> String {
    let mut units = Vec::new();
    while let Some((before, after)) = text.split_once('\\') {
        units.extend(before.encode_utf16());
        let digits = after.strip_prefix('u').and_then(|rest| rest.get(..4));
        let (unit, length) = match digits.and_then(|digits| u16::from_str_radix(digits, 16).ok()) {
            Some(unit) => (Some(unit), 5),
            None if after.starts_with('\\') => (Some(b'\\'.into()), 1),
            None if after.starts_with(controls) => (Some(b' '.into()), 1),
            None => (None, 0),
        };
        units.extend(unit);
        text = &after[length..];
    }
    String::from_utf16_lossy(&units) + text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Footers on disks hold these hashes: another function would miss their records.
    #[test]
    fn hashes_never_change() {
        let hashes = ["p7", "Patient/7", "é"].map(required_hashes);
        assert_eq!(hashes, [[3_200_780_283], [1_213_841_235], [2_397_189_367]]);
    }

    /// Keys are not listed, and a record that ends anywhere causes no panic.
    #[test]
    fn only_values_are_listed() {
        let record = br#"{"key":"a\bB","list":["\\u0063\""]}"#;
        for end in 0..=record.len() {
            let mut hashes = Vec::new();
            hashes_of_record(&record[..end], &mut |hash| hashes.push(hash));
            let listed = ["a/b", "c", "key"].map(|text| hashes.contains(&required_hashes(text)[0]));
            assert!(end < record.len() || listed == [true, true, false]);
        }
    }
}
