//! The stored state of unique indexes. It consists of offsets, so it cannot confirm a guess about
//! an erased value.

use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::codec::{DecodeError, Field, Reader};

use super::catalogue::Catalogue;
use super::field_index::{FieldIndex, Uniqueness};
use super::fields::{fields, put_list, take_list};
use super::stream::Stream;

/// A removal takes the event at `erased`, which has replaced the value of the event at `offset`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplacedValue {
    pub(crate) offset: u64,
    /// The replacing event's offset. If a restore drops that event, the value is current again.
    pub(crate) erased: u64,
}

/// Keeps a removal in one stream from reviving older values of one index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ValueReleases {
    pub(crate) stream_id: u64,
    pub(crate) index_id: u64,
    pub(crate) values: Vec<ReplacedValue>,
}

fields!(ReplacedValue: offset, erased);
fields!(ValueReleases: stream_id, index_id; values);

impl Catalogue {
    /// A tenant's unique indexes; none if it does not exist.
    pub(crate) fn unique_indexes(&self, tenant_id: u64) -> impl Iterator<Item = &Arc<FieldIndex>> {
        let indexes = self.tenant(tenant_id).into_iter().flat_map(|tenant| &tenant.indexes);
        indexes.filter(|index| index.unique.is_some())
    }

    /// The unique indexes of a stream.
    pub(crate) fn unique_indexes_of(&self, stream: &Stream) -> Vec<Arc<FieldIndex>> {
        let all = self.unique_indexes(stream.identity.tenant_id);
        all.filter(|index| index.includes(&stream.identity.name)).cloned().collect()
    }

    /// Does nothing if the index or the stream is gone.
    pub(super) fn release_values(&mut self, tenant_id: u64, releases: &ValueReleases) {
        let stream_id = releases.stream_id;
        let Some(stream) = self.stream(stream_id).cloned() else { return };
        let Some(Some(unique)) = self.uniqueness_mut(tenant_id, releases.index_id) else { return };
        if unique.stream_id != stream_id {
            // The stream has replaced a deleted one of the same name.
            unique.stream_id = stream_id;
            unique.enforced_from = 0;
            unique.released = OffsetSet::default();
        }
        // Dropping the expired events keeps the set from growing with them.
        for offsets in std::mem::take(&mut unique.released).ranges() {
            stream.retained(offsets).ranges().for_each(|range| unique.released.insert(range));
        }
        for value in &releases.values {
            unique.released.insert(value.offset..value.offset + 1);
        }
    }

    /// `None` if the index does not exist.
    fn uniqueness_mut(&mut self, tenant_id: u64, id: u64) -> Option<&mut Option<Uniqueness>> {
        let index = self.live_mut(tenant_id)?.indexes.iter_mut().find(|index| index.id == id)?;
        Some(&mut Arc::make_mut(index).unique)
    }
}

/// Writes the checkpoint's section, which follows that of the indexes.
pub(super) fn encode(catalogue: &Catalogue, out: &mut Vec<u8>) {
    for (tenant_id, index) in catalogue.indexes() {
        if let Some(unique) = &index.unique {
            tenant_id.put(out);
            index.id.put(out);
            unique.put(out);
        }
    }
}

pub(super) fn decode(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    while !reader.is_empty() {
        let tenant_id = u64::take(reader)?;
        let unique = catalogue.uniqueness_mut(tenant_id, u64::take(reader)?);
        *unique.ok_or(DecodeError::new("has an unknown unique index"))? =
            Some(Field::take(reader)?);
    }
    Ok(())
}
