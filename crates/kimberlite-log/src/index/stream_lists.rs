//! What a search across many streams keeps in the footer cache.

use super::fields::{FieldLister, visit_field_keys};
use crate::format::attribute_key::{hash_field_key, hashes_of_block};
use crate::format::attribute_list::{Posting, key_of, posting};
use crate::format::entry::EntryView;
use crate::format::segment::{FRAME_BYTES, LogIdentity, Seal};
use crate::scan::FileWindow;

/// A tail list covers about this much of a segment, which bounds the cost of extending it.
const TAIL_LIST_BYTES: u64 = 2 << 20;

/// The streams that contain each type, subject and period, in consecutive frames of a segment that
/// has no footer yet.
#[derive(Clone, Debug)]
pub(super) struct TailList {
    /// Sorted pairs of a value's hash and a stream id.
    pub(super) postings: Vec<Posting>,
    start: u64,
    /// The position of the first frame, and the index of the first entry, that are not covered.
    pub(super) end: u64,
    pub(super) next_index: u64,
    /// Whether the segment ends here.
    pub(super) is_sealed: bool,
}

impl TailList {
    pub(super) fn new(start: u64, next_index: u64) -> TailList {
        TailList { postings: Vec::new(), start, end: start, next_index, is_sealed: false }
    }

    /// Whether it must be extended for a search up to this entry.
    pub(super) fn lacks(&self, last_index: u64) -> bool {
        !self.is_sealed && self.end - self.start < TAIL_LIST_BYTES && self.next_index <= last_index
    }

    /// Adds frames up to a committed entry. `None` if one cannot be read. A list has either the
    /// keys of one field or the attributes.
    pub(super) fn extend(
        &mut self,
        file: &mut FileWindow,
        identity: LogIdentity,
        last_index: u64,
        mut field: Option<FieldLister>,
    ) -> Option<()> {
        while self.lacks(last_index) {
            let (start, frame) = file.next_frame(self.end, identity).ok()??;
            let length = u64::from(frame.length);
            let mut content = file.bytes(start + FRAME_BYTES, length).ok()??;
            self.is_sealed = Seal::is_seal(content);
            while !self.is_sealed && !content.is_empty() {
                content = &content[self.add_entry(content, field.as_mut())?..];
            }
            self.end = start + FRAME_BYTES + length;
        }
        field.is_none_or(|field| field.complete_ids().next().is_some()).then_some(())?;
        self.postings.sort_unstable();
        self.postings.dedup();
        self.postings.shrink_to_fit();
        Some(())
    }

    /// Adds the entry at the start of `bytes`, and returns its length.
    fn add_entry(&mut self, bytes: &[u8], mut field: Option<&mut FieldLister>) -> Option<usize> {
        let mut is_complete = true;
        let parsed = EntryView::parse_visiting(bytes, |block| {
            let listed = u32::try_from(block.header.stream_id).ok().and_then(|stream_id| {
                let mut add = |hash| self.postings.push(posting(hash, stream_id));
                let Some(lister) = &mut field else {
                    return hashes_of_block(block, |hash, _| add(hash));
                };
                lister.fields_of(block.header.tenant_id, stream_id.into()).try_for_each(|field| {
                    visit_field_keys(field, block, |key, _| add(hash_field_key(key)))
                })
            });
            is_complete &= listed.is_some();
        });
        let (entry, len) = parsed.ok()?;
        (is_complete && entry.header().index == self.next_index).then_some(())?;
        self.next_index += 1;
        Some(len)
    }

    /// The ids of the streams that contain a value whose hash is in an inclusive range.
    pub(super) fn streams_with(&self, first: u32, last: u32) -> impl Iterator<Item = u64> {
        let from = self.postings.partition_point(|posting| key_of(*posting) < first);
        let found = self.postings[from..].iter().take_while(move |next| key_of(**next) <= last);
        found.map(|posting| u64::from(*posting as u32))
    }
}
