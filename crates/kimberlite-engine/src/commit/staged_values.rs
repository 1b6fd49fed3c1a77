//! The event ids and subjects that a group has added to a stream so far.

use kimberlite_wire::{Attribute, Error, EventBatch};

use crate::state::{ValueHash, ValueWindow};

/// Values are hashed on demand, so groups without conditional writes do not pay for them.
#[derive(Debug, Default)]
pub(super) struct StagedValues {
    /// The batches that may have attributes, with their first offsets.
    batches: Vec<(u64, EventBatch)>,
    /// For event ids and for subjects: the number of hashed batches, and their values.
    hashed: [Option<Box<(usize, ValueWindow)>>; 2],
}

impl StagedValues {
    pub(super) fn add(&mut self, first_offset: u64, batch: &EventBatch) {
        self.batches.push((first_offset, batch.clone()));
    }

    /// The values of `EventId` or `Subject`; `None` if no batch has attributes.
    pub(super) fn window(&mut self, attribute: Attribute) -> Result<Option<&ValueWindow>, Error> {
        let Some((start, _)) = self.batches.first() else { return Ok(None) };
        let hashed = &mut self.hashed[usize::from(attribute == Attribute::Subject)];
        let (count, window) =
            &mut **hashed.get_or_insert_with(|| Box::new((0, ValueWindow::new(*start, u32::MAX))));
        for (first_offset, batch) in &self.batches[*count..] {
            let hashes = ValueHash::of_column(batch.attributes(), attribute, batch.count())?;
            (window.end()..*first_offset).for_each(|_| window.push(ValueHash::ABSENT));
            hashes.into_iter().for_each(|hash| window.push(hash));
            *count += 1;
        }
        Ok(Some(window))
    }
}
