//! Merges sixteen footers into one of the next level.

use super::attribute_merge::{ChildList, MergedList, merge_lists};
use super::footer_reader::{DamagedFooter, FooterReader};
use crate::disk::atomic_write::Throttle;
use crate::format::attribute_list::{ListRef, StreamAttributes};
use crate::format::footer::{FooterEncoder, FooterId, FooterRoot, PageRef, StreamSummary};

/// Goes through the streams of a footer by id.
struct MergeCursor<'a> {
    reader: &'a FooterReader<'a>,
    root: &'a FooterRoot,
    next_chunk: usize,
    chunk: std::vec::IntoIter<StreamSummary>,
    next: Option<StreamSummary>,
    /// The footer's attribute list, once a stream has referred to it.
    list: Option<ListRef>,
}

impl MergeCursor<'_> {
    fn advance(&mut self) -> Result<(), DamagedFooter> {
        self.next = self.chunk.next();
        if self.next.is_none() && self.next_chunk < self.root.streams.chunks.len() {
            self.chunk = self.reader.streams(self.root, self.next_chunk)?.into_iter();
            self.next_chunk += 1;
            self.next = self.chunk.next();
        }
        self.list = self.list.or(self.next.and_then(|stream| stream.attributes.list()));
        Ok(())
    }
}

/// Encodes the footer that merges these, which must be in order; `None` if there are none or
/// the throttle has stopped the work. The error names the damaged footer.
pub(super) fn merge(
    id: FooterId,
    children: &[(FooterRoot, FooterReader<'_>)],
    throttle: Throttle<'_>,
) -> Result<Option<Vec<u8>>, FooterId> {
    let (Some((first, _)), Some((last, _))) = (children.first(), children.last()) else {
        return Ok(None);
    };
    // The streams are read twice, because holding them takes several times the footer's size.
    let (mut stream_count, mut has_list) = (0, false);
    let lists = merge_streams(children, |stream, _| {
        stream_count += 1;
        has_list |= stream.attributes.list().is_some();
    })?;
    let list = if has_list { merge_lists(&lists, throttle)? } else { MergedList::Omitted };
    let (pages, attributes) = match list {
        MergedList::Made(bytes, list) => (bytes, StreamAttributes::Listed(list)),
        MergedList::Omitted => (Vec::new(), StreamAttributes::Unlisted),
        MergedList::Stopped => return Ok(None),
    };
    let root = FooterRoot {
        id,
        log_id: first.log_id,
        first_index: first.first_index,
        last_index: last.last_index,
        last_timestamp_ns: last.last_timestamp_ns,
        end: last.end,
        digest: [0; 32],
        streams: Default::default(),
        timestamp_pages: Vec::new(),
        digests: Vec::new(),
    };
    let mut encoder = FooterEncoder::new(root, stream_count, pages);
    merge_streams(children, |mut stream, page_refs| {
        if stream.attributes.list().is_some() {
            stream.attributes = attributes;
        }
        encoder.push(stream, page_refs);
    })?;
    Ok(Some(encoder.finish()))
}

/// Visits each stream in order of id, with a page ref for each child that has it. Returns the
/// children's attribute lists.
fn merge_streams<'a>(
    children: &'a [(FooterRoot, FooterReader<'a>)],
    mut visit: impl FnMut(StreamSummary, &[PageRef]),
) -> Result<Vec<ChildList<'a>>, FooterId> {
    let mut cursors = Vec::with_capacity(children.len());
    for (root, reader) in children {
        let chunk = Vec::new().into_iter();
        let mut cursor = MergeCursor { reader, root, next_chunk: 0, chunk, next: None, list: None };
        cursor.advance().map_err(|DamagedFooter| root.id)?;
        cursors.push(cursor);
    }
    let mut page_refs = Vec::new();
    while let Some(stream_id) = cursors.iter().filter_map(|c| Some(c.next?.stream_id)).min() {
        let mut merged = None;
        page_refs.clear();
        for cursor in &mut cursors {
            let Some(stream) = cursor.next.filter(|stream| stream.stream_id == stream_id) else {
                continue;
            };
            cursor.advance().map_err(|DamagedFooter| cursor.root.id)?;
            let whole = merged.get_or_insert_with(|| empty(&stream));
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
            whole.covered.restrict(stream.covered);
            whole.attributes = joined(whole.attributes, stream.attributes);
        }
        if let Some(stream) = merged {
            visit(stream, &page_refs);
        }
    }
    let lists = cursors.iter().zip(0..).filter_map(|(cursor, number)| {
        let (footer, reader) = (cursor.root.id, cursor.reader);
        Some(ChildList { footer, number, reader, list: cursor.list? })
    });
    Ok(lists.collect())
}

/// What two footers together know about the attributes of a stream.
fn joined(a: StreamAttributes, b: StreamAttributes) -> StreamAttributes {
    use StreamAttributes::{Absent, Listed, Unlisted};
    match (a, b) {
        (Absent, Absent) => Absent,
        (Listed(list), Absent | Listed(_)) | (Absent, Listed(list)) => Listed(list),
        _ => Unlisted,
    }
}

/// The summary to which a stream's blocks are added, beginning with those of `first`.
fn empty(first: &StreamSummary) -> StreamSummary {
    StreamSummary { data_bytes: 0, ..*first }
}
