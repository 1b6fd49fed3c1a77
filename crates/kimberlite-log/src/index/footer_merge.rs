//! Merges sixteen footers into one of the next level.

use super::footer_reader::{DamagedFooter, FooterReader};
use crate::format::footer::{FooterId, FooterRoot, PageRef, StreamSummary, assemble};

/// Goes through the streams of a footer by id.
struct MergeCursor<'a> {
    reader: &'a FooterReader<'a>,
    root: &'a FooterRoot,
    next_chunk: usize,
    chunk: std::vec::IntoIter<StreamSummary>,
    next: Option<StreamSummary>,
}

impl MergeCursor<'_> {
    fn advance(&mut self) -> Result<(), DamagedFooter> {
        self.next = self.chunk.next();
        if self.next.is_none() && self.next_chunk < self.root.stream_chunks.len() {
            self.chunk = self.reader.streams(self.root, self.next_chunk)?.into_iter();
            self.next_chunk += 1;
            self.next = self.chunk.next();
        }
        Ok(())
    }
}

/// Encodes the footer that merges these, which must be in order; `None` if there are none. The
/// error names the damaged footer.
pub(super) fn merge(
    id: FooterId,
    children: &[(FooterRoot, FooterReader<'_>)],
) -> Result<Option<Vec<u8>>, FooterId> {
    let (Some((first, _)), Some((last, _))) = (children.first(), children.last()) else {
        return Ok(None);
    };
    let mut cursors = Vec::with_capacity(children.len());
    for (root, reader) in children {
        let chunk = Vec::new().into_iter();
        let mut cursor = MergeCursor { reader, root, next_chunk: 0, chunk, next: None };
        cursor.advance().map_err(|DamagedFooter| root.id)?;
        cursors.push(cursor);
    }
    let mut streams: Vec<(StreamSummary, Vec<PageRef>)> = Vec::new();
    while let Some(stream_id) = cursors.iter().filter_map(|c| Some(c.next?.stream_id)).min() {
        let mut merged: Option<(StreamSummary, Vec<PageRef>)> = None;
        for cursor in &mut cursors {
            let Some(stream) = cursor.next.filter(|stream| stream.stream_id == stream_id) else {
                continue;
            };
            cursor.advance().map_err(|DamagedFooter| cursor.root.id)?;
            let (whole, page_refs) = merged.get_or_insert_with(|| (empty(&stream), Vec::new()));
            page_refs.push(PageRef {
                first_block: stream.first_block,
                data_bytes_before: whole.data_bytes,
                at: cursor.root.id.number,
                len: 0,
                crc: 0,
            });
            whole.end_offset = stream.end_offset;
            whole.last_index = stream.last_index;
            whole.data_bytes += stream.data_bytes;
        }
        streams.extend(merged);
    }
    let root = FooterRoot {
        id,
        log_id: first.log_id,
        first_index: first.first_index,
        last_index: last.last_index,
        last_timestamp_ns: last.last_timestamp_ns,
        end: last.end,
        digest: [0; 32],
        stream_count: 0,
        streams_at: 0,
        stream_chunks: Vec::new(),
        timestamp_pages: Vec::new(),
        digests: Vec::new(),
    };
    Ok(Some(assemble(root, streams, &[])))
}

/// The summary to which a stream's blocks are added, beginning with those of `first`.
fn empty(first: &StreamSummary) -> StreamSummary {
    StreamSummary { data_bytes: 0, page_refs_at: 0, page_ref_count: 0, crc: 0, ..*first }
}
