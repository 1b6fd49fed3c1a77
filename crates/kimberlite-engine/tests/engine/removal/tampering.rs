//! Edits with valid checksums that imitate a removal, or hide behind one.

use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BLOCK_MAGIC, BlockHeader};
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::*;
use memchr::memmem;

use super::site::*;
use crate::state::names;
use crate::support::*;

/// Replaces the stored block that contains `<b>`.
fn edit(site: &Site, change: impl FnOnce(StoredBlock<'_>) -> Vec<u8>) {
    let name = &names(&site.disk, "segment-")[0];
    let mut bytes = site.disk.content(name).unwrap();
    let start =
        memmem::rfind(&bytes[..memmem::find(&bytes, b"<b>").unwrap()], &BLOCK_MAGIC).unwrap();
    let block = change(StoredBlock::parse(&bytes[start..]).unwrap());
    bytes[start..][..block.len()].copy_from_slice(&block);
    site.disk.set_content(name, &bytes);
}

fn redacted(block: StoredBlock<'_>, count: u64) -> Vec<u8> {
    block.redacted(std::slice::from_ref(&(0..count))).unwrap()
}

fn with_altered_survivor(mut block: Vec<u8>) -> Vec<u8> {
    let (at, mut header) =
        (memmem::find(&block, b"<b>").unwrap(), BlockHeader::decode(&block).unwrap());
    block[at + 1] = b'X';
    header.body_crc = crc32c::crc32c(&block[BLOCK_HEADER_BYTES..][..header.body_len as usize]);
    block[..BLOCK_HEADER_BYTES].copy_from_slice(&header.encode());
    block
}

/// Only the recorded redaction verifies, can be proved, and can be erased further.
#[test]
fn forged_removals_are_damage() {
    type Edit = fn(StoredBlock<'_>) -> Vec<u8>;
    let cases: [(&str, Edit); 6] = [
        ("recorded", |block| redacted(block, 1)),
        ("one more tombstone", |block| redacted(block, 2)),
        ("all tombstones", |block| redacted(block, 3)),
        ("expired", |block| block.expired()),
        ("altered before compaction", |block| with_altered_survivor(block.redacted(&[]).unwrap())),
        ("altered after compaction", |block| with_altered_survivor(redacted(block, 1))),
    ];
    for (case, change) in cases {
        let site = Site::new(1);
        let stream = site.packed_stream("s");
        site.visit(stream, "a b c");
        site.erase(of_subject("a")).unwrap();
        site.sign().unwrap();
        edit(&site, change);
        assert_eq!(site.verify(stream).unwrap().valid, case == "recorded", "{case}");
        for result in
            [site.proven(stream, 1).map(drop), site.erase(at_offsets(stream, &[2])).map(drop)]
        {
            match case {
                "recorded" => result.unwrap(),
                _ => assert_eq!(code(result), ErrorCode::Corruption, "{case}"),
            }
        }
    }
}
