//! A tenant's append rules, which say what the new events of some streams must have.

use kimberlite_wire::codec::{DecodeError, Field, Reader};

/// What each event must have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Requirements {
    pub(crate) json: bool,
    pub(crate) subject: bool,
}

impl Requirements {
    pub(crate) fn is_empty(self) -> bool {
        self == Requirements::default()
    }

    pub(crate) fn union(self, other: Requirements) -> Requirements {
        Requirements { json: self.json || other.json, subject: self.subject || other.subject }
    }

    pub(crate) fn without(self, other: Requirements) -> Requirements {
        Requirements { json: self.json && !other.json, subject: self.subject && !other.subject }
    }
}

/// The rule of one name or prefix. A stream's events must pass every rule that includes it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AppendRule {
    /// A stream's name, or a prefix followed by `*`.
    pub(crate) streams: String,
    /// Empty in a change that drops the rule.
    pub(crate) requires: Requirements,
    pub(crate) created_by: String,
    pub(crate) created_ns: u64,
}

impl AppendRule {
    pub(crate) fn has_scope_of(&self, other: &AppendRule) -> bool {
        self.streams.eq_ignore_ascii_case(&other.streams)
    }
}

impl Field for AppendRule {
    fn put(&self, out: &mut Vec<u8>) {
        self.streams.put(out);
        self.requires.json.put(out);
        self.requires.subject.put(out);
        self.created_by.put(out);
        self.created_ns.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<AppendRule, DecodeError> {
        Ok(AppendRule {
            streams: Field::take(reader)?,
            requires: Requirements { json: Field::take(reader)?, subject: Field::take(reader)? },
            created_by: Field::take(reader)?,
            created_ns: Field::take(reader)?,
        })
    }
}
