//! The simplest database: it counts entries.

use kimberlite_log::{Database, EntryLocation, EntryView, StateMachine};
use kimberlite_wire::{Error, ErrorCode};

/// Counts the entries of the log, and those that it has applied itself.
#[derive(Default)]
pub struct Counting {
    pub index: u64,
    pub applied: u64,
}

impl StateMachine for Counting {
    fn restore(&mut self, checkpoint: &[u8]) -> Result<(), Error> {
        let bytes = checkpoint.try_into();
        let bytes = bytes.map_err(|_| Error::new(ErrorCode::Corruption, "not a checkpoint"))?;
        self.index = u64::from_le_bytes(bytes);
        Ok(())
    }

    fn apply(&mut self, entry: &EntryView<'_>, _location: EntryLocation) -> Result<(), Error> {
        assert_eq!(entry.header().index, self.index + 1, "every entry once, in order");
        self.index += 1;
        self.applied += 1;
        Ok(())
    }

    fn encode(&self, _first_segment: u64) -> Vec<u8> {
        self.index.to_le_bytes().to_vec()
    }

    fn drop_block_locations(&mut self, _upto_segment: u64) {}
}

impl Database for Counting {
    fn machine(&self) -> Box<dyn StateMachine + Send> {
        Box::new(Counting::default())
    }

    fn segments_indexed(&self, _segment: u64) {}
}
