//! Names of the released version that have been replaced. Programs that use them keep working.

use kimberlite_wire::Error;

// These are not deprecated aliases, because `use Tear::Lose` needs the enum itself.
#[doc(hidden)]
pub use crate::disk::Preallocation as Preparing;
#[cfg(feature = "test-disk")]
#[doc(hidden)]
pub use crate::disk::faulty::{DiskFault as Fault, UnsyncedWrites as Tear};
use crate::format::block_location::{
    BlockLocation, decode_block_locations, decode_timestamps, encode_block_locations,
    encode_timestamps,
};
use crate::format::entry::EntryLocation;
use crate::format::sequencer::SequencerPosition;
use crate::index::attribute_filter::AttributeFilter;
use crate::index::recent_search::RecentSearch;
use crate::index::state_machine::StateMachine;
use crate::index::{BlockPage, LogIndex};
use crate::writer::LogWriter;

/// Where a block is.
#[deprecated(note = "use `BlockLocation`")]
pub type BlockPlace = BlockLocation;

/// Where an entry is.
#[deprecated(note = "use `EntryLocation`")]
pub type EntryPlace = EntryLocation;

/// A page of a stream's block locations.
#[deprecated(note = "use `BlockPage`")]
pub type PlacePage = BlockPage;

/// A sequencer's epoch and ordinal.
#[deprecated(note = "use `SequencerPosition`")]
pub type Sequence = SequencerPosition;

/// Writes the locations of blocks.
#[deprecated(note = "use `encode_block_locations`")]
pub fn encode_places(places: impl IntoIterator<Item = BlockLocation>, out: &mut Vec<u8>) {
    encode_block_locations(places, out);
}

/// Reads the locations of blocks.
#[deprecated(note = "use `decode_block_locations`")]
pub fn decode_places(segment: u32, bytes: &[u8]) -> Option<Vec<BlockLocation>> {
    decode_block_locations(segment, bytes)
}

/// Writes timestamps.
#[deprecated(note = "use `encode_timestamps`")]
pub fn encode_times(times: impl IntoIterator<Item = u64>, out: &mut Vec<u8>) {
    encode_timestamps(times, out);
}

/// Reads timestamps.
#[deprecated(note = "use `decode_timestamps`")]
pub fn decode_times(bytes: &[u8]) -> Option<Vec<u64>> {
    decode_timestamps(bytes)
}

impl BlockPage {
    /// The locations of its blocks.
    #[deprecated(note = "use `blocks`")]
    pub fn places(&self) -> &[BlockLocation] {
        self.blocks()
    }
}

impl LogIndex {
    /// The last segment that has a footer.
    #[deprecated(note = "use `indexed_segments`")]
    pub fn covered(&self) -> u64 {
        self.indexed_segments()
    }
}

impl LogWriter {
    /// How many bytes the current segment has left.
    #[deprecated(note = "use `free_segment_bytes`")]
    pub fn room(&self) -> u64 {
        self.free_segment_bytes()
    }

    /// Closes the log and writes a checkpoint.
    #[deprecated(note = "use `close_with_checkpoint`")]
    pub fn close_with_state(self, machine: Option<&dyn StateMachine>) -> Result<(), Error> {
        self.close_with_checkpoint(machine)
    }

    /// Proves where the log ends.
    #[deprecated(note = "use `mark_clean_shutdown`")]
    pub fn prove_end(&mut self) -> Result<(), Error> {
        self.mark_clean_shutdown()
    }
}

/// The candidates among a stream's blocks in one [window](BlockLocation::window).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WindowMatches {
    /// How many of the window's first blocks were searched. Any later one may match.
    pub covered: usize,
    /// The numbers of the candidates among them, from 0, in order.
    pub numbers: Vec<u32>,
}

impl BlockLocation {
    /// Its segment, and the MiB of it in which it begins.
    pub fn window(&self) -> (u32, u32) {
        (self.segment, self.start >> 20)
    }
}

impl LogIndex {
    /// Covers no blocks, because windows are not cached. Use [`LogIndex::recent_candidates`].
    pub fn search_window(
        &self,
        _stream_id: u64,
        _filter: &AttributeFilter,
        _first: &BlockLocation,
    ) -> WindowMatches {
        WindowMatches::default()
    }

    /// Searches a window's blocks, and covers none if they cannot be read.
    /// [`LogIndex::recent_candidates`] reads them only once.
    pub fn read_window(
        &self,
        stream_id: u64,
        filter: &AttributeFilter,
        blocks: &[BlockLocation],
    ) -> WindowMatches {
        let (offsets, numbers, locate) = (0..u64::MAX, 0..blocks.len() as u32, &|_| None);
        let search = RecentSearch {
            stream_id,
            filter,
            offsets,
            backwards: false,
            numbers,
            locate,
            copy_cached: &|_, _| false,
        };
        let (numbers, searched) = search.select_among(&self.segments, blocks).unwrap_or_default();
        WindowMatches { covered: searched.len(), numbers }
    }
}
