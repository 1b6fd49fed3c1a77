//! Describes a stream as it was at a position.

use kimberlite_log::{BlockLocation, LogIndex};
use kimberlite_wire::{Error, StreamInfo};

use super::block_lookup::LastBlock;
use super::stream::{Stream, StreamBlocks};

impl Stream {
    fn info_of(&self, blocks: &StreamBlocks) -> StreamInfo {
        StreamInfo {
            next_offset: blocks.next_offset,
            last_timestamp_ns: blocks.last_timestamp_ns,
            data_bytes: blocks.data_bytes,
            head: blocks.head,
            ..self.bare_info()
        }
    }

    /// The description of the stream at a position. If the stream has grown since, the head has to
    /// be loaded from the returned block.
    pub(crate) fn info_at(
        &self,
        index: &LogIndex,
        position: u64,
    ) -> Result<(StreamInfo, Option<BlockLocation>), Error> {
        let genesis = || StreamInfo { head: self.identity.genesis(), ..self.bare_info() };
        let last = match self.last_at(index, position)? {
            None => return Ok((genesis(), None)),
            Some(LastBlock::Older(last)) => last,
            Some(LastBlock::Newest { end_offset }) => {
                let blocks = self.blocks();
                if blocks.next_offset == end_offset {
                    return Ok((self.info_of(&blocks), None));
                }
                drop(blocks);
                // The stream has grown in between.
                match self.last_at(index, position)? {
                    Some(LastBlock::Older(last)) => last,
                    Some(LastBlock::Newest { .. }) => {
                        return Ok((self.info_of(&self.blocks()), None));
                    }
                    None => return Ok((genesis(), None)),
                }
            }
        };
        let info = StreamInfo {
            next_offset: last.end_offset(),
            last_timestamp_ns: last.timestamp_ns,
            data_bytes: self.data_bytes_before(index, last.end_offset())?,
            ..genesis()
        };
        Ok((info, Some(last)))
    }

    fn bare_info(&self) -> StreamInfo {
        StreamInfo {
            stream_id: self.identity.stream_id,
            name: self.identity.name.clone(),
            data_class: self.identity.data_class.number(),
            created_ns: self.identity.created_ns,
            ..StreamInfo::default()
        }
    }
}
