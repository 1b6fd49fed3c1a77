//! What the log needs of the database that is built on it.

use kimberlite_wire::Error;

use crate::format::entry::{EntryLocation, EntryView};

/// The state of a database, which follows from the entries of its log.
pub trait StateMachine {
    /// Restores what [`StateMachine::encode`] has encoded. If this fails, the state machine must be
    /// as good as new.
    fn restore(&mut self, checkpoint: &[u8]) -> Result<(), Error>;

    /// Applies the next entry.
    fn apply(&mut self, entry: &EntryView<'_>, location: EntryLocation) -> Result<(), Error>;

    /// Encodes the state for a checkpoint, without the locations of blocks in segments before
    /// `first_segment`.
    fn encode(&self, first_segment: u64) -> Vec<u8>;

    /// Drops the locations of blocks in segments up to this one, because the index has them now.
    fn drop_block_locations(&mut self, upto_segment: u64);

    /// Reports that opening the log has replayed `done` of the `total` segments that it must read.
    fn note_replay(&mut self, _done: u64, _total: u64) {}
}

/// Accepts every checkpoint and entry, for those who only want to know how far a log goes.
pub(crate) struct NoState;

impl StateMachine for NoState {
    fn restore(&mut self, _checkpoint: &[u8]) -> Result<(), Error> {
        Ok(())
    }

    fn apply(&mut self, _entry: &EntryView<'_>, _location: EntryLocation) -> Result<(), Error> {
        Ok(())
    }

    fn encode(&self, _first_segment: u64) -> Vec<u8> {
        Vec::new()
    }

    fn drop_block_locations(&mut self, _upto_segment: u64) {}
}

/// The database that opens a log, as seen by the segment indexer.
pub trait Database: Send + Sync {
    /// A state machine that has applied nothing, for checkpoints.
    fn machine(&self) -> Box<dyn StateMachine + Send>;

    /// Called when the index has the blocks of all segments up to this one.
    fn segments_indexed(&self, upto_segment: u64);
}
