//! Caches the parts of a new footer that loading an aggregate needs. Otherwise, each of its events
//! would cost the first reader a page of locations and a page of postings.

use std::sync::Arc;

use super::footer_cache::{CachedPart, FooterPart};
use super::footer_reader::{DamagedFooter, FooterReader, read_from};
use super::segment_index::SegmentIndex;
use crate::format::attribute_list::PostingPage;
use crate::format::block_location::LocationPage;

impl SegmentIndex {
    /// Caches short streams. Pages for searches only take free space, because nobody may need them.
    pub(super) fn cache_new_footer(&self, footer: &[u8]) -> Result<(), DamagedFooter> {
        let reader = FooterReader { read: &read_from(footer) };
        let (root, mut searched_list) = (reader.root()?, None);
        for chunk in 0..root.streams.chunks.len() {
            for stream in reader.streams(&root, chunk)? {
                let pages = reader.page_refs(&stream)?;
                if let [page] = &pages[..] {
                    self.extend_short_stream(
                        stream.stream_id,
                        &reader.blocks(root.id.number, page)?,
                    );
                } else if let Some(list) = stream.attributes.list() {
                    searched_list = Some(list);
                    for page in pages.iter().take_while(|_| self.cache.has_room()) {
                        let rows = LocationPage::new(&reader.blocks(root.id.number, page)?);
                        let cached = CachedPart::Locations(Arc::new(rows.ok_or(DamagedFooter)?));
                        self.cache.insert(
                            root.id,
                            FooterPart::Locations(page.at, page.crc),
                            cached,
                        );
                    }
                }
            }
            // Commits must not wait for a core.
            std::thread::yield_now();
        }
        let Some(list) = searched_list else { return Ok(()) };
        for page in reader.posting_pages(list)?.iter().take_while(|_| self.cache.has_room()) {
            let postings =
                PostingPage::new(reader.checked(page.at, page.len as usize, page.crc)?);
            let cached = CachedPart::Postings(Arc::new(postings.ok_or(DamagedFooter)?));
            self.cache.insert(root.id, FooterPart::Postings(page.at, page.crc), cached);
        }
        Ok(())
    }
}
