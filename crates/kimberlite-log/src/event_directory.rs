//! What is needed to read single events of a large block: their attributes, and the position and
//! checksum of their data. The data itself always comes from the file.

use kimberlite_wire::Attribute;
use kimberlite_wire::block::{BLOCK_BODY_BYTES, BLOCK_HEADER_BYTES, BlockHeader, BlockView};

use crate::AttributeFilter;
use crate::event_copies::put_column;

/// A value's position and length share 32 bits.
const LENGTH_BITS: u32 = 13;

/// Distinguishes most subjects within a block. Readers compare the actual values.
#[inline]
pub fn subject_tag(subject: &[u8]) -> u16 {
    AttributeFilter::hash_subject(subject) as u16
}

pub struct EventDirectory {
    header: BlockHeader,
    tags: Box<[u16]>,
    columns: Box<[Attribute]>,
    /// For each event: the end of its data, its checksum, and its value in each column.
    rows: Box<[u32]>,
    section: Box<[u8]>,
    origin_field: Vec<u8>,
}

impl std::fmt::Debug for EventDirectory {
    /// Shows no attributes.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EventDirectory").field("count", &self.header.count).finish_non_exhaustive()
    }
}

impl EventDirectory {
    /// `None` if the block has no subjects, or very long or malformed attributes.
    pub fn new(block: &BlockView<'_>) -> Option<EventDirectory> {
        let (attributes, count) = (block.attributes(), block.header.count as usize);
        let origin_field = attributes.origin()?.field();
        let section = &block.body()[4 * count + block.data().len()..];
        (section.len() <= BLOCK_BODY_BYTES).then_some(())?;
        let mut tags = Vec::with_capacity(count);
        tags.extend(attributes.column(Attribute::Subject)?.map(subject_tag));
        let columns: Box<[_]> = attributes.columns().map(|(attribute, _)| attribute).collect();
        let width = 2 + columns.len();
        let mut rows: Box<[u32]> = vec![0; count * width].into();
        for ((_, mut values), column) in attributes.columns().zip(2..) {
            for row in rows.chunks_exact_mut(width) {
                let value = values.next().filter(|value| value.len() < 1 << LENGTH_BITS)?;
                let start = value.as_ptr().addr() - section.as_ptr().addr();
                row[column] = (start << LENGTH_BITS | value.len()) as u32;
            }
        }
        for (row, (end, data)) in rows.chunks_exact_mut(width).zip(block.ends().zip(block.events()))
        {
            (row[0], row[1]) = (end, crc32c::crc32c(data));
        }
        let header = BlockHeader { content: [0; 32], chain: [0; 32], ..block.header };
        let (tags, section) = (tags.into(), section.into());
        Some(EventDirectory { header, tags, columns, rows, section, origin_field })
    }

    pub(crate) fn bytes(&self) -> usize {
        let tables = size_of_val(&*self.tags) + size_of_val(&*self.rows);
        size_of::<EventDirectory>() + tables + self.section.len() + self.origin_field.len()
    }

    /// The indexes of the events with one of these distinct tags, in ascending order.
    pub fn find(&self, tags: &[u16]) -> Vec<usize> {
        let mut found = Vec::new();
        for tag in tags {
            // `contains` compares many tags at once.
            for (number, chunk) in self.tags.chunks(32).enumerate().filter(|(_, c)| c.contains(tag))
            {
                found.extend(
                    (0..chunk.len()).filter(|at| chunk[*at] == *tag).map(|at| 32 * number + at),
                );
            }
        }
        found.sort_unstable();
        found
    }

    /// Appends a block of one event, without hashes or a salt. `read` fills a buffer from a position
    /// in the stored block. `None` if that fails or the data has changed.
    pub fn write_excerpt(
        &self,
        index: usize,
        read: impl FnOnce(u32, &mut [u8]) -> Option<()>,
        out: &mut Vec<u8>,
    ) -> Option<BlockHeader> {
        let width = 2 + self.columns.len();
        let row = &self.rows[index * width..][..width];
        let start = index.checked_sub(1).map_or(0, |previous| self.rows[previous * width]);
        let (len, header_at, body_at) = (row[0] - start, out.len(), out.len() + BLOCK_HEADER_BYTES);
        out.resize(body_at + 4 + len as usize, 0);
        let (end, data) = out[body_at..].split_at_mut(4);
        end.copy_from_slice(&len.to_le_bytes());
        read(BLOCK_HEADER_BYTES as u32 + 4 * self.header.count + start, data)?;
        (crc32c::crc32c(data) == row[1]).then_some(())?;
        for (attribute, packed) in self.columns.iter().zip(&row[2..]) {
            let (start, len) = (packed >> LENGTH_BITS, packed % (1 << LENGTH_BITS));
            put_column(*attribute, &self.section[start as usize..][..len as usize], out);
        }
        out.extend_from_slice(&self.origin_field);
        let first_offset = self.header.first_offset + index as u64;
        Some(finish_excerpt(BlockHeader { first_offset, ..self.header }, header_at, out))
    }
}

/// Completes the block of one event at `at`, whose body ends `out`. Returns its header.
pub fn finish_excerpt(header: BlockHeader, at: usize, out: &mut Vec<u8>) -> BlockHeader {
    let (stored, body) = out[at..].split_at_mut(BLOCK_HEADER_BYTES);
    let (body_len, body_crc) = (body.len() as u32, crc32c::crc32c(body));
    let header = BlockHeader { body_len, body_crc, count: 1, ..header };
    stored.copy_from_slice(&header.encode());
    out.resize(at + header.block_len(), 0);
    header
}
