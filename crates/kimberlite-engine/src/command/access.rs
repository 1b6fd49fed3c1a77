//! The access records of a command's parts. They are those of a read with a subject filter.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::{CommandPart, DataClass, Error, EventBatch, EventFilter, Operation};

use crate::audit::{Delivery, RecordedFilter, StreamAccess};
use crate::caller::Caller;
use crate::read::{ReadPath, stream_access};
use crate::state::Stream;

/// Events of a PHI stream that a command sends to its caller, or confirms.
pub(super) struct PartAccess {
    stream: Arc<Stream>,
    filter: RecordedFilter,
    offsets: Range<u64>,
    rows: u64,
}

impl PartAccess {
    /// `None` if the access needs no record.
    pub(super) fn new(
        stream: &Arc<Stream>,
        part: &CommandPart,
        offsets: Range<u64>,
        rows: u64,
    ) -> Option<PartAccess> {
        if stream.identity.data_class != DataClass::Phi || offsets.is_empty() {
            return None;
        }
        let subjects = Vec::from_iter((!part.subject.is_empty()).then(|| part.subject.clone()));
        let filter = RecordedFilter::new(&EventFilter { subjects, ..EventFilter::default() });
        Some(PartAccess { stream: stream.clone(), filter, offsets, rows })
    }

    fn describe(&self, may_block: bool) -> StreamAccess<'_> {
        let delivery = Delivery::exactly(self.offsets.clone());
        StreamAccess {
            rows: self.rows,
            filter: Some(&self.filter),
            may_block,
            ..stream_access(&self.stream, Operation::LoadHistories, delivery)
        }
    }

    /// The record, for a write that commits it.
    pub(super) fn encode(&self, caller: &Caller) -> Result<EventBatch, Error> {
        self.describe(false).record(caller)
    }
}

/// Ends once the accesses are recorded.
pub(super) async fn record(
    reads: &ReadPath,
    caller: &Caller,
    accesses: &[PartAccess],
    may_block: bool,
) -> Result<(), Error> {
    // Several records share a sync only if they are queued.
    let may_block = may_block && accesses.len() == 1;
    let described = Vec::from_iter(accesses.iter().map(|access| access.describe(may_block)));
    let tickets = reads.audit.accesses(caller, &described).await?;
    for (ticket, access) in tickets.iter().zip(accesses) {
        ticket.add(access.offsets.start, access.offsets.end);
    }
    Ok(())
}
