//! Parity files, from which a few damaged pages of a complete segment can be computed again.
//!
//! ```text
//!  0 magic 4 "KMBP"   4 crc 4 (CRC-32C of the rest)   8 length of the stored segment 8
//! 16 the segment's header 64
//! 80 the CRC-32C of each page | the XOR of each stripe's pages
//! ```
//! A page is 4 KiB of the segment as it is stored: packed, but not encrypted. Page `n` belongs to
//! stripe `n % stripes`, and each stripe can lose one page. Adjacent pages are therefore in
//! different stripes. Another layout needs another magic number.
//!
//! If there are more pages than stripes, the stripes are stored inverted. The XOR of similar texts
//! could otherwise spell an erased one, and mislead someone who searches the files for it.

use std::ops::Range;

use super::bytes::{u32_at, u64_at};
use super::segment::SegmentHeader;

pub(crate) const PAGE_BYTES: usize = 4096;
const MAGIC: [u8; 4] = *b"KMBP";
const HEAD_BYTES: usize = 80;
/// Between the bounds on their number, the stripes take this fraction of the segment.
const PAGES_PER_STRIPE: usize = 128;
const MIN_STRIPES: usize = 8;
const MAX_STRIPES: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Parity {
    pub header: SegmentHeader,
    pub stored_len: u64,
    crcs: Vec<u32>,
    stripes: Vec<u8>,
}

impl Parity {
    /// The parity of a segment whose pages have yet to be pushed.
    pub(crate) fn new(header: SegmentHeader, stored_len: u64) -> Parity {
        Parity { header, stored_len, crcs: Vec::new(), stripes: vec![0; stripes_len(stored_len)] }
    }

    /// Adds the next page. Only the last one may be short.
    pub(crate) fn push(&mut self, page: &[u8]) {
        self.toggle(self.crcs.len(), page);
        self.crcs.push(crc32c::crc32c(page));
    }

    /// Whether these are the original bytes of a page.
    pub(crate) fn matches(&self, number: usize, page: &[u8]) -> bool {
        self.crcs.get(number) == Some(&crc32c::crc32c(page))
    }

    /// Adds a page to its stripe, or takes it out again.
    pub(crate) fn toggle(&mut self, number: usize, page: &[u8]) {
        let range = self.stripe_of(number);
        debug_assert_eq!(range.len(), page.len());
        for (sum, byte) in self.stripes[range].iter_mut().zip(page) {
            *sum ^= byte;
        }
    }

    /// A page, if it is the only one that was not taken out of its stripe.
    pub(crate) fn remaining(&self, number: usize) -> Option<&[u8]> {
        let page = &self.stripes[self.stripe_of(number)];
        self.matches(number, page).then_some(page)
    }

    /// The bytes of the stripes that cover a page.
    fn stripe_of(&self, number: usize) -> Range<usize> {
        let start = number % self.stripes.len().div_ceil(PAGE_BYTES) * PAGE_BYTES;
        let len = PAGE_BYTES.min(self.stored_len as usize - number * PAGE_BYTES);
        start..start + len
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        debug_assert_eq!(self.crcs.len(), page_count(self.stored_len));
        let mut out = [MAGIC, [0; 4]].concat();
        out.extend(self.stored_len.to_le_bytes());
        out.extend(self.header.encode());
        out.extend(self.crcs.iter().flat_map(|crc| crc.to_le_bytes()));
        let mask = mask(self.stored_len);
        out.extend(self.stripes.iter().map(|byte| byte ^ mask));
        let crc = crc32c::crc32c(&out[8..]);
        out[4..8].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// `None` if the file is damaged, or has an unknown layout.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Parity> {
        let (head, rest) = bytes.split_at_checked(HEAD_BYTES)?;
        if head[..4] != MAGIC || u32_at(head, 4) != crc32c::crc32c(&bytes[8..]) {
            return None;
        }
        let stored_len = u64_at(head, 8);
        let header = SegmentHeader::decode(&head[16..]).ok()?;
        let (crcs, stripes) = rest.split_at_checked(page_count(stored_len).checked_mul(4)?)?;
        if stripes.is_empty() || stripes.len() != stripes_len(stored_len) {
            return None;
        }
        let crcs = crcs.chunks_exact(4).map(|crc| u32_at(crc, 0)).collect();
        let mask = mask(stored_len);
        let stripes = stripes.iter().map(|byte| byte ^ mask).collect();
        Some(Parity { header, stored_len, crcs, stripes })
    }
}

fn mask(stored_len: u64) -> u8 {
    if stripes_len(stored_len) as u64 == stored_len { 0 } else { 0xff }
}

fn page_count(stored_len: u64) -> usize {
    usize::try_from(stored_len.div_ceil(PAGE_BYTES as u64)).unwrap_or(usize::MAX)
}

/// The stripes of a very short segment are a copy of it.
fn stripes_len(stored_len: u64) -> usize {
    let stripes = (page_count(stored_len) / PAGES_PER_STRIPE).clamp(MIN_STRIPES, MAX_STRIPES);
    stored_len.min((stripes * PAGE_BYTES) as u64) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::segment::LogIdentity;

    fn parity_of(bytes: &[u8]) -> Parity {
        let identity = LogIdentity { log_id: [1; 16], salt: 2 };
        let header = SegmentHeader { identity, segment: 3, first_index: 4 };
        let mut parity = Parity::new(header, bytes.len() as u64);
        bytes.chunks(PAGE_BYTES).for_each(|page| parity.push(page));
        parity
    }

    /// Adjacent pages are recovered, even a short last one, unless two of them share a stripe.
    #[test]
    fn each_stripe_recovers_one_page() {
        let bytes = Vec::from_iter((0..20 * PAGE_BYTES + 100).map(|n| (n % 251 + n / 999) as u8));
        let pages = Vec::from_iter(bytes.chunks(PAGE_BYTES));
        for (lost, is_recovered) in [(0..8, true), (13..21, true), (3..12, false)] {
            let mut parity = Parity::decode(&parity_of(&bytes).encode()).unwrap();
            for number in (0..pages.len()).filter(|number| !lost.contains(number)) {
                parity.toggle(number, pages[number]);
            }
            let is_original = |number| parity.remaining(number) == Some(pages[number]);
            assert_eq!(lost.clone().all(is_original), is_recovered, "{lost:?}");
        }
    }

    /// Every changed byte and every truncation of the file is detected.
    #[test]
    fn damage_is_detected() {
        let bytes = parity_of(&[7; 300]).encode();
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert_eq!([Parity::decode(&changed), Parity::decode(&bytes[..at])], [None, None]);
        }
    }

    /// The parity file of a segment of 4 MiB or more takes less than 1 % of it.
    #[test]
    fn large_segments_have_little_parity() {
        for stored_len in (4..=64).map(|mib: u64| mib << 20) {
            let len = HEAD_BYTES + 4 * page_count(stored_len) + stripes_len(stored_len);
            assert!((len as u64) < stored_len / 100, "{stored_len}");
        }
    }
}
