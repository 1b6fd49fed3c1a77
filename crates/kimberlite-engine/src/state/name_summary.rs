//! A small set of prefixes that stands for any number of stream names.

use kimberlite_wire::codec::{DecodeError, Field, Reader};

use super::stream_names::fold;

const MAX_PREFIXES: usize = 32;

/// Every name that was added begins with one of its prefixes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct NameSummary {
    /// Folded and sorted. None begins with another.
    prefixes: Vec<String>,
}

impl NameSummary {
    /// An empty name stands for all.
    pub(super) fn add(&mut self, name: &str) {
        self.insert(fold(name));
        if self.prefixes.len() > MAX_PREFIXES {
            let common = self.prefixes.windows(2).map(|pair| common_prefix(&pair[0], &pair[1]));
            let longest = common.max_by_key(|prefix| prefix.len()).unwrap_or_default();
            self.insert(longest.to_string());
        }
    }

    fn insert(&mut self, prefix: String) {
        if !self.prefixes.iter().any(|known| prefix.starts_with(known)) {
            self.prefixes.retain(|known| !known.starts_with(&prefix));
            self.prefixes.insert(self.prefixes.partition_point(|known| *known < prefix), prefix);
        }
    }

    /// False only if no name begins with this folded prefix.
    pub(crate) fn may_have(&self, prefix: &str) -> bool {
        self.prefixes.iter().any(|known| known.starts_with(prefix) || prefix.starts_with(known))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.prefixes.is_empty()
    }
}

fn common_prefix<'a>(a: &'a str, b: &str) -> &'a str {
    let same = a.chars().zip(b.chars()).take_while(|(a, b)| a == b);
    &a[..same.map(|(character, _)| character.len_utf8()).sum()]
}

impl Field for NameSummary {
    fn put(&self, out: &mut Vec<u8>) {
        self.prefixes.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<NameSummary, DecodeError> {
        Ok(NameSummary { prefixes: Field::take(reader)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It stays small, forgets no name, and still tells families of names apart.
    #[test]
    fn names_are_generalized() {
        let (mut summary, families) = (NameSummary::default(), ["Cart-", "café/", "cafè/"]);
        let names = Vec::from_iter((0..3000).map(|n| format!("{}{}", families[n % 3], n * 7919)));
        names.iter().for_each(|name| summary.add(name));
        assert!(summary.prefixes.len() <= MAX_PREFIXES);
        assert!(names.iter().all(|name| summary.may_have(&fold(name))));
        let prefixes = ["", "ca", "cart-", "card", "visit"];
        assert_eq!(prefixes.map(|it| summary.may_have(it)), [true, true, true, false, false]);
    }
}
