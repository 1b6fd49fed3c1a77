//! The streams of a worker group, or of a reader with removal notices: its filter within its grants.

use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::{DataClass, EventFilter};

use crate::grants::Grants;

/// A sorted list of patterns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReaderScope(Vec<Pattern>);

/// The streams of one data class with a name or prefix, which is in lower case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Pattern {
    class: u8,
    name: String,
    is_prefix: bool,
}

impl Pattern {
    fn covers(&self, other: &Pattern) -> bool {
        self == other
            || (self.class == other.class && self.is_prefix && other.name.starts_with(&self.name))
    }
}

impl ReaderScope {
    pub(crate) fn new(filter: &EventFilter, grants: Option<&Grants>) -> ReaderScope {
        let mut granted = Vec::new();
        for class in DataClass::ALL {
            for (name, is_prefix) in grants.map_or(vec![("", true)], |g| g.readable(class)) {
                granted.push(Pattern {
                    class: class.number(),
                    name: name.to_ascii_lowercase(),
                    is_prefix,
                });
            }
        }
        ReaderScope(granted).within(filter)
    }

    /// The part that passes a filter.
    pub(crate) fn within(&self, filter: &EventFilter) -> ReaderScope {
        let (prefix, mut patterns) = (&filter.stream_prefix, Vec::new());
        for class in DataClass::ALL.into_iter().filter(|class| filter.passes_stream(prefix, *class))
        {
            let wanted = Pattern {
                class: class.number(),
                name: prefix.to_ascii_lowercase(),
                is_prefix: true,
            };
            for own in &self.0 {
                if wanted.covers(own) {
                    patterns.push(own.clone());
                } else if own.covers(&wanted) {
                    patterns.push(wanted.clone());
                }
            }
        }
        patterns.sort_unstable();
        patterns.dedup();
        ReaderScope(patterns)
    }

    /// Whether it includes a stream. An empty scope is unknown, and may include any.
    pub(crate) fn may_include(&self, name: &str, class: DataClass) -> bool {
        let stream =
            Pattern { class: class.number(), name: name.to_ascii_lowercase(), is_prefix: false };
        self.0.is_empty() || self.0.iter().any(|own| own.covers(&stream))
    }

    /// Whether it includes every stream that the other could.
    pub(crate) fn covers(&self, other: &ReaderScope) -> bool {
        self == other || other.0.iter().all(|theirs| self.0.iter().any(|own| own.covers(theirs)))
    }
}

impl Field for ReaderScope {
    fn put(&self, out: &mut Vec<u8>) {
        (self.0.len() as u32).put(out);
        for Pattern { class, name, is_prefix } in &self.0 {
            class.put(out);
            name.put(out);
            is_prefix.put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<ReaderScope, DecodeError> {
        let mut patterns = Vec::new();
        for _ in 0..u32::take(reader)? {
            let (class, name) = (u8::take(reader)?, String::take(reader)?);
            patterns.push(Pattern { class, name, is_prefix: bool::take(reader)? });
        }
        Ok(ReaderScope(patterns))
    }
}
