//! Reads of scattered blocks.

use std::sync::Arc;

use kimberlite_log::{BlockLocation, ColdDisk, EntryKind, LogOptions, MemoryDisk};

use crate::common::encrypted::also_encrypted;
use crate::common::{append_event, at_time, bare, open_log};

/// With any spare space, the blocks arrive without the gaps between them. After an uncached block,
/// the read continues there, and waits once for all of the rest.
#[test]
fn blocks_are_read_once() {
    let disk = ColdDisk(Arc::new(MemoryDisk::default()));
    let mut log = open_log(Arc::new(disk), LogOptions::DEFAULT).unwrap();
    let event = Vec::from_iter((0..200_000u32).map(|n| (n % 251) as u8));
    let entries = [bare(EntryKind::Begin, 0), append_event(1, &event)];
    log.writer.commit(&entries.map(|draft| at_time(draft, 0))).unwrap();
    let blocks = [10_000, 10_500, 30_000, 50_000, 70_000, 71_000, 90_000].map(|start| {
        let (first_offset, timestamp_ns, index) = Default::default();
        BlockLocation {
            first_offset,
            timestamp_ns,
            index,
            segment: 1,
            start,
            body_len: 9,
            count: 1,
        }
    });
    let mut expected = vec![0; 7 * blocks[0].len()];
    for (block, bytes) in blocks.iter().zip(expected.chunks_mut(blocks[0].len())) {
        log.reader.read_at(1, block.start.into(), bytes).unwrap();
    }
    for (spare_bytes, reads) in [(0, 2 + 6), (2_000, 2 + 5)] {
        let mut buffer = vec![0; expected.len() + spare_bytes];
        let ((), cost) = ColdDisk::measure(|| {
            log.reader.read_blocks(&blocks[..3], &mut buffer).unwrap();
            buffer.fill(0);
            log.reader.read_blocks(&blocks, &mut buffer).unwrap();
        });
        assert_eq!(buffer[..expected.len()], expected);
        assert_eq!((cost.waits, cost.reads), (2, reads), "{spare_bytes} spare bytes");
    }
}

also_encrypted!(blocks_are_read_once);
