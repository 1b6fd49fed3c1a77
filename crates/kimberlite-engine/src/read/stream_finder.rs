//! Finds a tenant's streams, including the deleted ones that only its ledger describes.

use std::collections::BTreeMap;
use std::sync::Arc;

use kimberlite_log::AttributeFilter;
use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::{Deletion, LedgerEntry};
use kimberlite_wire::{Error, ErrorCode, ErrorReason, Place};

use super::removal_records::visit_removals;
use crate::blocks::{BlockLoader, BlockSearch};
use crate::state::{
    AppliedState, DELETION_TYPE, RecordKey, Stream, Tenant, decode_record, stream_names,
};

/// With more streams, reading the removal records may be cheaper.
const MAX_CHECKED_STREAMS: usize = 4_096;

pub(crate) struct StreamFinder<'a> {
    applied: &'a AppliedState,
    loader: &'a BlockLoader,
    tenant_id: u64,
    /// Deleted streams whose folded names lack this prefix need not be found.
    prefix: String,
    /// The position and records of the last block. Streams are deleted in the order in which they
    /// expire, so a pass over removals loads each block once.
    block: (u64, Vec<Deletion>),
}

impl<'a> StreamFinder<'a> {
    pub(crate) fn new(applied: &'a AppliedState, loader: &'a BlockLoader, tenant_id: u64) -> Self {
        StreamFinder { applied, loader, tenant_id, prefix: String::new(), block: (0, Vec::new()) }
    }

    pub(crate) fn within(self, prefix: &str) -> Self {
        StreamFinder { prefix: stream_names::fold(prefix), ..self }
    }

    /// Whether any existing or deleted stream with the prefix may have had events removed.
    pub(super) fn may_have_removals(&self) -> bool {
        let catalogue = self.applied.catalogue();
        let Some(tenant) = catalogue.tenant(self.tenant_id) else { return true };
        let streams = tenant.names_from(&self.prefix);
        let mut streams =
            streams.take_while(|(name, _)| name.starts_with(&self.prefix)).enumerate();
        tenant.deleted_names.may_have(&self.prefix)
            || streams.any(|(count, (_, it))| it.has_removals() || count == MAX_CHECKED_STREAMS)
    }

    /// A stream that exists, or that was deleted at or after a position.
    pub(crate) fn find(
        &mut self,
        stream_id: u64,
        position: u64,
    ) -> Result<Option<Arc<Stream>>, Error> {
        {
            let catalogue = self.applied.catalogue();
            if !catalogue.is_deleted(stream_id) {
                let found = catalogue.stream(stream_id);
                let is_own = |s: &&Arc<Stream>| s.identity.tenant_id == self.tenant_id;
                return Ok(found.filter(|s| is_own(s) && !s.is_requests()).cloned());
            }
        }
        let is_wanted = &mut |deletion: &Deletion| deletion.stream_id == stream_id;
        let found = match self.in_block(is_wanted) {
            None => {
                self.search(&[RecordKey::Deletion(stream_id).subject()], position, is_wanted)?
            }
            cached => cached,
        };
        Ok(found.map(Arc::new))
    }

    /// REMOVED if a followed stream was deleted, and had events from this place on that were not
    /// erased. Nobody may receive erased events, so missing their tombstones loses nothing.
    pub(super) fn check_retained(
        mut self,
        from: Place,
        is_followed: &dyn Fn(&Stream) -> bool,
    ) -> Result<(), Error> {
        let (tenant_id, mut missed) = (self.tenant_id, BTreeMap::new());
        self.search(&[], from.position, &mut |deletion| {
            let Deletion { last_position: position, stream_id, next_offset: offset, .. } =
                *deletion;
            if offset > 0 && from < (Place { position, stream_id, offset }) {
                let stream = Stream::from_deletion(tenant_id, deletion, position);
                missed.extend(
                    is_followed(&stream).then(|| (stream_id, (stream, OffsetSet::default()))),
                );
            }
            false
        })?;
        let start = missed.values().map(|(stream, _)| stream.identity.created_at).min();
        let ledger = self.applied.catalogue().ledger(tenant_id).cloned();
        let Some((start, ledger)) = start.zip(ledger) else { return Ok(()) };
        let mut lost = None;
        visit_removals(self.loader, &ledger, start..u64::MAX, None, |removal| {
            for (stream_id, offsets) in removal.ranges() {
                let Some((_, erased)) = missed.get_mut(&stream_id) else { continue };
                if matches!(removal.record, LedgerEntry::Erase(_)) {
                    erased.insert(offsets);
                } else if removal.position >= from.position && !erased.covers(offsets) {
                    lost = missed.remove(&stream_id);
                }
            }
            lost.is_none()
        })?;
        let Some((stream, _)) = lost else { return Ok(()) };
        let detail = format!(
            "the events of the deleted stream {:?} have expired; set skip_expired to continue",
            stream.identity.name
        );
        let error = Error::new(ErrorCode::Removed, detail).with_reason(ErrorReason::EventsExpired);
        Err(error.with_value(stream.head().0))
    }

    fn in_block(&self, is_wanted: &mut dyn FnMut(&Deletion) -> bool) -> Option<Stream> {
        let (position, deletions) = &self.block;
        let deletion = deletions.iter().find(|deletion| is_wanted(deletion))?;
        Some(Stream::from_deletion(self.tenant_id, deletion, *position))
    }

    fn search(
        &mut self,
        subjects: &[String],
        position: u64,
        is_wanted: &mut dyn FnMut(&Deletion) -> bool,
    ) -> Result<Option<Stream>, Error> {
        let ledger = {
            let catalogue = self.applied.catalogue();
            let may_be_wanted = |tenant: &Tenant| tenant.deleted_names.may_have(&self.prefix);
            let ledger = catalogue.ledger(self.tenant_id).map(|ledger| ledger.stream.clone());
            ledger.filter(|_| {
                self.prefix.is_empty() || catalogue.tenant(self.tenant_id).is_none_or(may_be_wanted)
            })
        };
        let Some(ledger) = ledger else { return Ok(None) };
        let (loader, filter) = (self.loader, AttributeFilter::new(&[DELETION_TYPE], subjects));
        // The catalogue forgets a stream before the position of its deletion is visible.
        let offsets = ledger.offset_at(loader.index(), Place::before(position))?..ledger.head().0;
        BlockSearch::new(&filter, offsets).find(loader, &ledger, |block, view| {
            self.block = (block.index, Vec::new());
            for (index, encoded) in (block.first_offset..).zip(view.events()) {
                if let Some(LedgerEntry::Delete(deletion)) = decode_record(index, encoded)? {
                    self.block.1.push(deletion);
                }
            }
            Ok(self.in_block(is_wanted))
        })
    }
}
