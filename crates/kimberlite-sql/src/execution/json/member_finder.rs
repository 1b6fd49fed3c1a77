//! Finds a member of an object in strict JSON without parsing the whole text.
//!
//! In such a text a plain search finds a key with its quotes, because no string contains a quote
//! without a backslash before it. It remains to check that a colon follows, and that the key
//! belongs to the outermost object.

use memchr::{memchr, memchr2, memmem};

use super::scan::space;

/// A search for a key.
#[derive(Debug)]
pub(crate) struct MemberFinder {
    /// Finds the key with its quotes.
    quoted: memmem::Finder<'static>,
    length: usize,
}

impl MemberFinder {
    /// `None` for a key that can be written in several ways without `\u`, or that begins like the
    /// text between two strings.
    pub(crate) fn new(key: &[u8]) -> Option<MemberFinder> {
        let is_plain = |byte: &u8| *byte > b' ' && !matches!(byte, b'"' | b'\\' | b'/' | 0x7f);
        if !key.iter().all(is_plain) || matches!(key.first(), Some(b',' | b':' | b']' | b'}')) {
            return None;
        }
        let quoted = [b"\"", key, b"\""].concat();
        Some(MemberFinder {
            length: quoted.len(),
            quoted: memmem::Finder::new(&quoted).into_owned(),
        })
    }

    /// Finds the first byte of the value of the first member with this key in the object that is
    /// the whole text. `Some(None)` if there is none, `None` if the text has to be parsed to tell.
    pub(crate) fn find(&self, text: &[u8]) -> Option<Option<usize>> {
        let open = space(text, 0);
        if text.get(open) != Some(&b'{') {
            return Some(None);
        }
        let (mut seen, mut depth) = (open + 1, 1);
        for at in self.quoted.find_iter(text) {
            let colon = space(text, at + self.length);
            if text.get(colon) != Some(&b':') {
                continue;
            }
            let before = &text[seen..at];
            if memchr(b'\\', before).is_some() {
                return None;
            }
            // Without another opening bracket, any closing one is in a string.
            if depth > 1 || memchr2(b'{', b'[', before).is_some() {
                depth += brackets(before);
            }
            seen = at;
            if depth == 1 {
                return Some(Some(space(text, colon + 1)));
            }
        }
        // The key may still be there with escapes.
        if memmem::find(text, b"\\u").is_some() { None } else { Some(None) }
    }
}

/// How many more objects and arrays begin than end in a part of a text that begins and ends outside
/// strings and has no escapes. Reads 64 bytes at a time.
fn brackets(part: &[u8]) -> i32 {
    let mut depth = 0;
    let mut in_string = 0u64;
    let (blocks, tail) = part.as_chunks::<64>();
    let mut last = [0; 64];
    last[..tail.len()].copy_from_slice(tail);
    for block in blocks.iter().chain(std::iter::once(&last)) {
        let masks = masks(block);
        // Each bit becomes the parity of the quotes up to it.
        let mut strings = masks.quotes;
        for shift in [1, 2, 4, 8, 16, 32] {
            strings ^= strings << shift;
        }
        strings ^= in_string;
        in_string = if strings >> 63 == 1 { u64::MAX } else { 0 };
        depth += (masks.opens & !strings).count_ones().cast_signed();
        depth -= (masks.closes & !strings).count_ones().cast_signed();
    }
    depth
}

/// A bit for each byte that is a quote or a bracket.
struct ByteMasks {
    quotes: u64,
    opens: u64,
    closes: u64,
}

#[cfg(target_arch = "x86_64")]
fn masks(block: &[u8; 64]) -> ByteMasks {
    use std::arch::x86_64::{
        __m128i, _mm_cmpeq_epi8, _mm_movemask_epi8, _mm_or_si128, _mm_set_epi64x, _mm_set1_epi8,
    };
    let mut masks = ByteMasks { quotes: 0, opens: 0, closes: 0 };
    for (number, part) in block.as_chunks::<16>().0.iter().enumerate() {
        let bits = u128::from_le_bytes(*part);
        // SAFETY: every processor of this architecture has these instructions.
        unsafe {
            let all = _mm_set_epi64x((bits >> 64) as i64, bits as i64);
            // `[` and `]` become `{` and `}`, and no other byte does.
            let folded = _mm_or_si128(all, _mm_set1_epi8(0x20));
            let is = |bytes: __m128i, byte: u8| {
                let equal = _mm_cmpeq_epi8(bytes, _mm_set1_epi8(byte.cast_signed()));
                u64::from(_mm_movemask_epi8(equal).cast_unsigned()) << (number * 16)
            };
            masks.quotes |= is(all, b'"');
            masks.opens |= is(folded, b'{');
            masks.closes |= is(folded, b'}');
        }
    }
    masks
}

#[cfg(not(target_arch = "x86_64"))]
fn masks(block: &[u8; 64]) -> ByteMasks {
    let mut masks = ByteMasks { quotes: 0, opens: 0, closes: 0 };
    for (at, byte) in block.iter().enumerate() {
        masks.quotes |= u64::from(*byte == b'"') << at;
        masks.opens |= u64::from(*byte | 0x20 == b'{') << at;
        masks.closes |= u64::from(*byte | 0x20 == b'}') << at;
    }
    masks
}
