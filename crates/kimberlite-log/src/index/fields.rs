//! Indexes on values inside events. The database declares them and finds their keys; the log only
//! stores those.
//!
//! A run says for each of its segments which fields it has the keys of. Where one is missing, a
//! search returns every event, so results never depend on how far a build has come.

use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::stored_block::StoredBlock;

use crate::bounded_cache::NumberMap;
use crate::format::attribute_key::with_view;
use crate::format::block_location::BlockLocation;

/// A declared index.
pub trait IndexedField: Debug + Send + Sync {
    /// A random number that stands for its streams and its keys, which never change.
    fn id(&self) -> u64;

    /// Whether it includes a stream; `None` if the database does not know that stream yet.
    fn covers(&self, tenant_id: u64, stream_id: u64) -> Option<bool>;

    /// Whether a stream that it may have included no longer exists.
    fn has_lost(&self, _tenant_id: u64, _stream_id: u64) -> bool {
        false
    }

    /// Passes the keys of an event's data to `take`.
    fn visit_keys(&self, data: &[u8], take: &mut dyn FnMut(u64));
}

/// The database that declares indexes.
pub trait FieldSource: Debug + Send + Sync {
    /// The last entry that it has applied, and its indexes; `None` once it has closed.
    fn fields(&self) -> Option<(u64, Vec<Arc<dyn IndexedField>>)>;
}

/// Finds the keys of blocks of any streams.
#[derive(Debug, Default)]
pub(crate) struct FieldLister {
    fields: Vec<Arc<dyn IndexedField>>,
    /// For each stream so far, which of `fields` include it.
    by_stream: NumberMap<u64, Vec<usize>>,
    has_unknown_stream: bool,
}

impl FieldLister {
    pub(crate) fn new(fields: Vec<Arc<dyn IndexedField>>) -> FieldLister {
        FieldLister { fields, ..FieldLister::default() }
    }

    /// The ids of the fields whose keys it has found in every block so far.
    pub(crate) fn complete_ids(&self) -> impl Iterator<Item = u64> {
        self.fields.iter().filter(|_| !self.has_unknown_stream).map(|field| field.id())
    }

    /// The fields that include a stream.
    pub(crate) fn fields_of(
        &mut self,
        tenant_id: u64,
        stream_id: u64,
    ) -> impl ExactSizeIterator<Item = &dyn IndexedField> {
        let FieldLister { fields, by_stream, has_unknown_stream } = self;
        let covers = |at: &usize| {
            let covers = fields[*at].covers(tenant_id, stream_id);
            *has_unknown_stream |= covers.is_none();
            covers == Some(true)
        };
        let numbers: &[usize] = match fields.len() {
            0 => &[],
            len => by_stream.entry(stream_id).or_insert_with(|| (0..len).filter(covers).collect()),
        };
        numbers.iter().map(|at| &*fields[*at])
    }
}

/// Passes each key of a block to `take`, with the index of its event. `None` if the block cannot be
/// read.
pub(crate) fn visit_field_keys(
    field: &dyn IndexedField,
    block: &StoredBlock<'_>,
    mut take: impl FnMut(u64, u32),
) -> Option<()> {
    with_view(block, |view| {
        let mut erased = view.erased().into_iter().flat_map(|it| it.offsets()).peekable();
        for (data, index) in view.events().zip(0..) {
            let offset = view.header.first_offset + u64::from(index);
            if erased.next_if_eq(&offset).is_none() {
                field.visit_keys(data, &mut |key| take(key, index));
            }
        }
        Some(())
    })
}

/// A range of at most 2^32 - 1 offsets, as a search for a field returns it.
pub(crate) fn as_candidate(offsets: Range<u64>) -> BlockLocation {
    let (timestamp_ns, index, segment, start, body_len) = Default::default();
    let (first_offset, count) = (offsets.start, (offsets.end - offsets.start) as u32);
    BlockLocation { first_offset, timestamp_ns, index, segment, start, body_len, count }
}
