//! The partitions that a worker follows.

use kimberlite_wire::block::BlockView;
use kimberlite_wire::partition::partition_of;
use kimberlite_wire::{Attribute, Error, limit};

/// For each partition, whether its events are sent.
pub(super) struct PartitionSet(Vec<bool>);

impl PartitionSet {
    /// `None` if all events are sent.
    pub(super) fn new(count: u32, partitions: &[u32]) -> Result<Option<PartitionSet>, Error> {
        if u64::from(count) > limit::GROUP_PARTITIONS {
            return Err(Error::limit("partition_count", count.into(), limit::GROUP_PARTITIONS));
        }
        let mut wanted = vec![false; count as usize];
        for partition in partitions {
            *wanted.get_mut(*partition as usize).ok_or_else(|| {
                Error::invalid(format!(
                    "partitions has {partition}, but partition_count is {count}"
                ))
            })? = true;
        }
        Ok(wanted.contains(&false).then_some(PartitionSet(wanted)))
    }

    /// The set as audit records state it.
    pub(super) fn digits(&self) -> impl Iterator<Item = char> {
        self.0.iter().map(|is_sent| if *is_sent { '1' } else { '0' })
    }

    /// Keeps the ascending indexes whose events are in the set. `None` if the block is malformed.
    pub(super) fn retain(&self, view: &BlockView<'_>, indexes: &mut Vec<u32>) -> Option<()> {
        let (mut subjects, mut next) = (view.attributes().column(Attribute::Subject), 0);
        indexes.retain(|index| {
            let passed = index - std::mem::replace(&mut next, index + 1);
            let subject = subjects.as_mut().and_then(|column| column.nth(passed as usize));
            self.0[partition_of(subject, view.header.stream_id, self.0.len() as u32) as usize]
        });
        let Some(mut rest) = subjects else { return Some(()) };
        rest.by_ref().for_each(drop);
        rest.is_complete().then_some(())
    }
}
