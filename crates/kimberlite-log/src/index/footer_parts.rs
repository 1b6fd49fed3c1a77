//! Parts of footers, from the cache or from their files.

use std::sync::Arc;

use super::footer_cache::{CachedPart, FooterPart};
use super::footer_reader::{DamagedFooter, FooterReader, read_from};
use super::segment_index::{SegmentIndex, lock};
use crate::format::block_location::BlockLocation;
use crate::format::footer::{FooterId, FooterRoot, PageRef, StreamSummary};

/// A part of a footer, or the footer that must be rebuilt first.
pub(super) type FooterResult<T> = Result<T, FooterId>;

macro_rules! cached {
    ($index:ident, $footer:ident, $part:expr, $kind:ident, $read:expr) => {{
        let part = $part;
        if let Some(CachedPart::$kind(found)) = $index.cache.get($footer, part) {
            return Ok(found);
        }
        let read: Result<_, DamagedFooter> = $index.with_reader($footer, $read);
        let found = Arc::new(read.map_err(|DamagedFooter| $footer)?);
        $index.cache.insert($footer, part, CachedPart::$kind(Arc::clone(&found)));
        Ok(found)
    }};
}

impl SegmentIndex {
    /// Reads parts of a footer, without the cache.
    pub(super) fn with_reader<T>(
        &self,
        footer: FooterId,
        work: impl FnOnce(&FooterReader<'_>) -> Result<T, DamagedFooter>,
    ) -> Result<T, DamagedFooter> {
        let unwritten = lock(&self.unwritten).get(&footer.number).cloned();
        if let Some(bytes) = unwritten {
            return work(&FooterReader { read: &read_from(&bytes) });
        }
        let file = self.files.footer(footer).map_err(|_| DamagedFooter)?;
        let read = |at: u64, buffer: &mut [u8]| file.read_at(at, buffer).map_err(|_| DamagedFooter);
        work(&FooterReader { read: &read })
    }

    /// Reads the root, and checks that it belongs to this footer of this log.
    pub(super) fn read_root(
        &self,
        footer: FooterId,
        reader: &FooterReader<'_>,
    ) -> Result<FooterRoot, DamagedFooter> {
        let root = reader.root()?;
        let segment = self.summary(footer.number).ok_or(DamagedFooter)?;
        let expected =
            (segment.first_index, segment.last_index, segment.last_timestamp_ns, segment.end);
        let belongs = root.id == footer
            && root.log_id == self.identity.log_id
            && expected == (root.first_index, root.last_index, root.last_timestamp_ns, root.end);
        if belongs { Ok(root) } else { Err(DamagedFooter) }
    }

    pub(super) fn root(&self, footer: FooterId) -> FooterResult<Arc<FooterRoot>> {
        cached!(self, footer, FooterPart::Root, Root, |reader| self.read_root(footer, reader))
    }

    /// The summary of a stream; `None` if the footer has no blocks of it.
    pub(super) fn stream(
        &self,
        footer: FooterId,
        stream_id: u64,
    ) -> FooterResult<Option<StreamSummary>> {
        let root = self.root(footer)?;
        let Some(chunk) = root.streams.chunk_of(stream_id) else { return Ok(None) };
        let streams = self.stream_chunk(footer, &root, chunk)?;
        let at = streams.binary_search_by_key(&stream_id, |stream| stream.stream_id);
        Ok(at.ok().map(|at| streams[at]))
    }

    /// Passes the id of each stream that has blocks in the footer's segment.
    pub(super) fn visit_streams(&self, footer: FooterId, visit: impl Fn(u64)) -> FooterResult<()> {
        let root = self.root(footer)?;
        for chunk in 0..root.streams.chunks.len() {
            self.stream_chunk(footer, &root, chunk)?.iter().for_each(|it| visit(it.stream_id));
        }
        Ok(())
    }

    fn stream_chunk(
        &self,
        footer: FooterId,
        root: &FooterRoot,
        chunk: usize,
    ) -> FooterResult<Arc<Vec<StreamSummary>>> {
        let part = FooterPart::Streams(chunk);
        cached!(self, footer, part, Streams, |reader| reader.streams(root, chunk))
    }

    pub(super) fn page_refs(
        &self,
        footer: FooterId,
        stream: &StreamSummary,
    ) -> FooterResult<Arc<Vec<PageRef>>> {
        if let Some(page) = stream.only_page() {
            return Ok(Arc::new(vec![page]));
        }
        let part = FooterPart::PageRefs(stream.pages.at, stream.pages.crc);
        cached!(self, footer, part, PageRefs, |reader| reader.page_refs(stream))
    }

    pub(super) fn blocks(
        &self,
        footer: FooterId,
        page: &PageRef,
    ) -> FooterResult<Arc<Vec<BlockLocation>>> {
        let part = FooterPart::Blocks(page.at, page.crc);
        cached!(self, footer, part, Blocks, |reader| reader.blocks(footer.number, page))
    }

    pub(super) fn timestamps(&self, footer: FooterId, page: usize) -> FooterResult<Arc<Vec<u64>>> {
        let root = self.root(footer)?;
        let part = FooterPart::Timestamps(page);
        cached!(self, footer, part, Timestamps, |reader| reader.timestamps(&root, page))
    }
}
