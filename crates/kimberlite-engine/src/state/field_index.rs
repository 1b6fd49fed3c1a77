//! A tenant's indexes on JSON fields, as they were declared.

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::codec::{DecodeError, Field, Reader};

use super::fields::fields;
use super::stream_names;

/// One declaration.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct FieldIndex {
    /// Differs from that of every other declaration, also of the same field.
    pub(crate) id: u64,
    /// A stream's name, or a prefix followed by `*`.
    pub(crate) streams: String,
    /// In its canonical spelling.
    pub(crate) path: String,
    pub(crate) created_by: String,
    pub(crate) created_ns: u64,
    /// This is encoded separately, because it needs member format 6.
    pub(crate) unique: Option<Uniqueness>,
}

/// The constraint of a unique index.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Uniqueness {
    /// The position from which the index is unique.
    pub(crate) created_at: u64,
    /// The stream to which the offsets belong. A later stream of the same name is checked from its
    /// first event on.
    pub(super) stream_id: u64,
    /// The events from this offset on were checked when they were appended.
    pub(super) enforced_from: u64,
    /// Events whose values a later event of their subject has replaced, which was then removed.
    pub(super) released: OffsetSet,
}

fields!(Uniqueness: created_at, stream_id, enforced_from, released);

impl Uniqueness {
    pub(crate) fn new(created_at: u64, stream_id: u64, enforced_from: u64) -> Uniqueness {
        Uniqueness { created_at, stream_id, enforced_from, released: OffsetSet::default() }
    }
}

impl FieldIndex {
    pub(crate) fn prefix(&self) -> Option<&str> {
        self.streams.strip_suffix('*')
    }

    /// Whether it includes the stream with this name. Internal streams are never included.
    pub(crate) fn includes(&self, name: &str) -> bool {
        stream_names::matches(&self.streams, name)
    }

    /// Whether an event was checked against this unique index when it was appended.
    pub(crate) fn has_checked(&self, stream_id: u64, offset: u64) -> bool {
        self.unique
            .as_ref()
            .is_some_and(|it| it.stream_id != stream_id || offset >= it.enforced_from)
    }

    /// Whether an event has lost its value to a later one that is removed.
    pub(crate) fn is_released(&self, stream_id: u64, offset: u64) -> bool {
        let unique = self.unique.as_ref();
        unique.is_some_and(|it| it.stream_id == stream_id && it.released.contains(offset))
    }

    pub(crate) fn has_definition(&self, other: &FieldIndex) -> bool {
        self.streams.eq_ignore_ascii_case(&other.streams) && self.path == other.path
    }
}

impl Field for FieldIndex {
    fn put(&self, out: &mut Vec<u8>) {
        self.id.put(out);
        [&self.streams, &self.path, &self.created_by].iter().for_each(|text| text.put(out));
        self.created_ns.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<FieldIndex, DecodeError> {
        Ok(FieldIndex {
            id: Field::take(reader)?,
            streams: Field::take(reader)?,
            path: Field::take(reader)?,
            created_by: Field::take(reader)?,
            created_ns: Field::take(reader)?,
            unique: None,
        })
    }
}
