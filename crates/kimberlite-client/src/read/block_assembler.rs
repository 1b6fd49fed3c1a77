//! Finds blocks in the chunks of a response.

use bytes::Bytes;
use kimberlite_wire::Error;
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockHeader, BlockView};

use crate::chunks::ChunkAssembler;
use crate::types::StreamId;

/// Reads the blocks of a response in order, and checks their checksums.
#[derive(Default)]
pub(crate) struct BlockAssembler(ChunkAssembler);

impl BlockAssembler {
    /// Calls `visit` with each block that is complete now. An error is final.
    pub(crate) fn feed(
        &mut self,
        chunk: &Bytes,
        visit: &mut dyn FnMut(&BlockView<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.0.feed(chunk, min_len, |bytes, at| {
            let Some((block, len)) = BlockView::parse(&bytes[at..]).map_err(Error::from)? else {
                return Ok(None);
            };
            visit(&block)?;
            Ok(Some(len))
        })
    }

    /// PROTOCOL if the response ended within a block.
    pub(crate) fn finish(&self) -> Result<(), Error> {
        self.0.finish("a block")
    }
}

fn min_len(partial: &[u8]) -> Result<usize, Error> {
    let Some(header) = partial.first_chunk::<BLOCK_HEADER_BYTES>() else {
        return Ok(BLOCK_HEADER_BYTES);
    };
    Ok(BlockHeader::decode(header).map_err(Error::from)?.block_len())
}

/// PROTOCOL if the block belongs to another stream than the requested one.
pub(crate) fn check_stream(
    block: &BlockView<'_>,
    tenant_id: u64,
    stream: StreamId,
) -> Result<(), Error> {
    if (block.header.tenant_id, block.header.stream_id) == (tenant_id, stream.0) {
        return Ok(());
    }
    Err(Error::protocol(format!(
        "the response contains a block of stream {} of tenant {}, but stream {stream} of tenant \
         {tenant_id} was requested",
        block.header.stream_id, block.header.tenant_id
    )))
}

#[cfg(test)]
mod tests {
    use kimberlite_wire::EventBatch;
    use kimberlite_wire::block::{BlockDraft, content_hash, write_block};

    use super::*;

    fn blocks(count: u64) -> Vec<u8> {
        let mut out = Vec::new();
        let mut head = [0; 32];
        for first_offset in 0..count {
            let data = vec![first_offset as u8; first_offset as usize * 3];
            let batch = EventBatch::from_events([data]).expect("fits");
            let draft = BlockDraft {
                tenant_id: 1,
                stream_id: 2,
                first_offset,
                timestamp_ns: 5,
                count: 1,
                content: content_hash(batch.payload()),
                body_crc: batch.crc(),
            };
            head = write_block(&mut out, &head, &draft, batch.payload());
        }
        out
    }

    fn offsets(chunks: &[&[u8]]) -> Result<Vec<u64>, Error> {
        let mut reader = BlockAssembler::default();
        let mut found = Vec::new();
        for chunk in chunks {
            reader.feed(&Bytes::copy_from_slice(chunk), &mut |block| {
                let data = block.event(0).expect("an event");
                assert!(data.iter().all(|byte| u64::from(*byte) == found.len() as u64));
                found.push(block.header.first_offset);
                Ok(())
            })?;
        }
        reader.finish().map(|()| found)
    }

    /// Wherever a response is cut into chunks, its blocks come out whole and in order; an end in
    /// the middle of a block is noticed.
    #[test]
    fn blocks_survive_any_cut() {
        let bytes = blocks(9);
        let all: Vec<u64> = (0..9).collect();
        for cut in 0..=bytes.len() {
            let (one, two) = bytes.split_at(cut);
            assert_eq!(offsets(&[one, two]), Ok(all.clone()), "cut at {cut}");
            let three = two.split_at(two.len() / 3);
            assert_eq!(offsets(&[one, three.0, three.1]), Ok(all.clone()), "cut at {cut}");
        }
        for size in [1, 7, 100, 129] {
            let chunks: Vec<&[u8]> = bytes.chunks(size).collect();
            assert_eq!(offsets(&chunks), Ok(all.clone()), "chunks of {size}");
        }
        assert!(offsets(&[&bytes[..bytes.len() - 1]]).is_err());
    }

    /// A changed bit anywhere is an error, never a wrong event.
    #[test]
    fn damage_is_noticed() {
        let bytes = blocks(4);
        for index in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[index] ^= 0x10;
            assert!(offsets(&[&damaged]).is_err(), "byte {index}");
        }
        // The last byte of the last block's data, before its padding: the header names the offset.
        let mut damaged = bytes.clone();
        let last = bytes.iter().rposition(|byte| *byte != 0).expect("data");
        damaged[last] ^= 1;
        let e = offsets(&[&damaged]).expect_err("damaged");
        assert_eq!((e.code, e.value), (kimberlite_wire::ErrorCode::Corruption, 3));
        assert!(e.detail.starts_with("the block at offset 3:"), "{}", e.detail);
    }
}
