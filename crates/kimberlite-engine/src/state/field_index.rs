//! A tenant's indexes on JSON fields, as they were declared.

use kimberlite_wire::codec::{DecodeError, Field, Reader};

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
}

impl FieldIndex {
    pub(crate) fn prefix(&self) -> Option<&str> {
        self.streams.strip_suffix('*')
    }

    /// Whether it includes the stream with this name. Internal streams are never included.
    pub(crate) fn includes(&self, name: &str) -> bool {
        stream_names::matches(&self.streams, name)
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
        })
    }
}
