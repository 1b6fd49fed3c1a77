//! Searching, replacing and trimming in time linear in the length of the values.
//!
//! SQLite's own `instr`, `replace` and `trim` take time in proportion to the product of the
//! lengths, minutes for values of megabytes. These return the same for every value, including those
//! that are not UTF-8, and are tested against SQLite's.

use memchr::memmem;

/// How many bytes of characters one may trim or ignore.
pub(crate) const SET_BYTES: usize = 4096;

/// The length of the longest character, in bytes.
const CHARACTER_BYTES: usize = 4;

/// Whether a byte continues a character.
fn continues(byte: u8) -> bool {
    byte & 0xc0 == 0x80
}

/// The number of the byte, from 1, at which `needle` begins in `haystack`; 0 if it does not occur.
pub(crate) fn byte_position(haystack: &[u8], needle: &[u8]) -> usize {
    memmem::find(haystack, needle).map_or(0, |at| at + 1)
}

/// The same in characters. After the first byte, a byte that continues a character begins none.
pub(crate) fn character_position(haystack: &[u8], needle: &[u8]) -> usize {
    if haystack.starts_with(needle) {
        return 1;
    }
    if needle.first().is_some_and(|first| continues(*first)) {
        return 0;
    }
    match memmem::find(haystack, needle) {
        None => 0,
        Some(at) => 2 + haystack[1..at].iter().filter(|byte| !continues(**byte)).count(),
    }
}

/// A replacement whose length is known, so that its result is allocated once.
pub(crate) struct Replacement<'a> {
    text: &'a [u8],
    pattern: memmem::Finder<'a>,
    replacement: &'a [u8],
    /// The length of the result.
    pub(crate) bytes: usize,
}

impl<'a> Replacement<'a> {
    /// Replaces every `pattern`, which is not empty, from the left.
    pub(crate) fn new(text: &'a [u8], pattern: &'a [u8], replacement: &'a [u8]) -> Replacement<'a> {
        let finder = memmem::Finder::new(pattern);
        let count = finder.find_iter(text).count();
        let bytes = text.len() - count * pattern.len() + count.saturating_mul(replacement.len());
        Replacement { text, pattern: finder, replacement, bytes }
    }

    /// Writes the result to `out`, which is as long.
    pub(crate) fn write(&self, out: &mut [u8]) {
        let (mut from, mut written) = (0, 0);
        let mut put = |bytes: &[u8]| {
            out[written..written + bytes.len()].copy_from_slice(bytes);
            written += bytes.len();
        };
        for at in self.pattern.find_iter(self.text) {
            put(&self.text[from..at]);
            put(self.replacement);
            from = at + self.pattern.needle().len();
        }
        put(&self.text[from..]);
    }
}

/// Characters to trim. If several match, which only happens in bytes that are not UTF-8, the one
/// that was given first is removed.
pub(crate) struct TrimSet {
    single: [Option<usize>; 256],
    /// Longer ones and their order, sorted.
    longer: Vec<(u64, usize)>,
}

impl TrimSet {
    /// The characters of a text up to its first NUL, where it also ends for SQLite; `None` if one
    /// of them is longer than any in UTF-8.
    pub(crate) fn new(characters: &[u8]) -> Option<TrimSet> {
        let mut set = TrimSet { single: [None; 256], longer: Vec::new() };
        let mut rest = characters.split(|byte| *byte == 0).next().unwrap_or(&[]);
        for place in 0.. {
            let Some(first) = rest.first() else { break };
            let more = if *first >= 0xc0 {
                rest[1..].iter().take_while(|byte| continues(**byte)).count()
            } else {
                0
            };
            let (character, after) = rest.split_at(1 + more);
            if more == 0 {
                set.single[usize::from(*first)].get_or_insert(place);
            } else {
                set.longer.push((key(character)?, place));
            }
            rest = after;
        }
        set.longer.sort_unstable();
        set.longer.dedup_by_key(|(key, _)| *key);
        Some(set)
    }

    /// The text without these characters at its beginning.
    pub(crate) fn trim_start<'t>(&self, mut text: &'t [u8]) -> &'t [u8] {
        while let Some(bytes) = self.matching(|bytes| text.get(..bytes)) {
            text = &text[bytes..];
        }
        text
    }

    /// The text without these characters at its end.
    pub(crate) fn trim_end<'t>(&self, mut text: &'t [u8]) -> &'t [u8] {
        while let Some(bytes) = self.matching(|bytes| text.get(text.len().checked_sub(bytes)?..)) {
            text = &text[..text.len() - bytes];
        }
        text
    }

    /// The length of the first given character among those that match.
    fn matching<'t>(&self, end: impl Fn(usize) -> Option<&'t [u8]>) -> Option<usize> {
        (1..=CHARACTER_BYTES)
            .filter_map(|bytes| Some((self.place(end(bytes)?)?, bytes)))
            .min()
            .map(|(_, bytes)| bytes)
    }

    fn place(&self, character: &[u8]) -> Option<usize> {
        match character {
            [byte] => self.single[usize::from(*byte)],
            [first, rest @ ..] if *first >= 0xc0 && rest.iter().all(|byte| continues(*byte)) => {
                let key = key(character)?;
                let at = self.longer.binary_search_by_key(&key, |(key, _)| *key).ok()?;
                Some(self.longer[at].1)
            }
            _ => None,
        }
    }
}

/// A character of several bytes as a number, padded with zeros, which no character contains.
fn key(character: &[u8]) -> Option<u64> {
    let mut key = [0; CHARACTER_BYTES];
    key.get_mut(..character.len())?.copy_from_slice(character);
    Some(u32::from_ne_bytes(key).into())
}
