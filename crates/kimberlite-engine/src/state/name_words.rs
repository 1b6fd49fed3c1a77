//! A tenant's streams by the words of their names, so that an erasure finds the names that mention
//! its subject without reading all of them. It is never stored: the expiry job fills it, and an
//! erasure adds the rest.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};

use kimberlite_log::unquoted_layers;

#[derive(Debug, Default)]
pub(crate) struct NameWords {
    hasher: RandomState,
    /// Pairs of a word's hash and a stream id. They include streams that were deleted since.
    postings: BTreeSet<(u64, u64)>,
    /// The number of streams that were added.
    pub(crate) streams: usize,
    /// The highest id among them.
    pub(crate) last_stream_id: u64,
}

impl NameWords {
    pub(crate) fn add(&mut self, stream_id: u64, name: &str) {
        debug_assert!(stream_id > self.last_stream_id);
        for layer in unquoted_layers(name) {
            let hashes = words(&layer).map(|word| self.hasher.hash_one(word));
            self.postings.extend(hashes.map(|hash| (hash, stream_id)));
        }
        self.streams += 1;
        self.last_stream_id = stream_id;
    }

    /// Returns the streams whose names have the rarest word of a text in lower case. `None` if the
    /// text has no words, so that any name may contain it.
    pub(crate) fn candidates(&self, text: &str) -> Option<Vec<u64>> {
        let streams_with = |word: &str| {
            let hash = self.hasher.hash_one(word);
            self.postings.range((hash, 0)..=(hash, u64::MAX)).map(|(_, stream_id)| *stream_id)
        };
        // All lists advance together, so a word that every name has is never read to its end.
        let mut lists = Vec::from_iter(words(text).map(|word| (word, streams_with(word))));
        while !lists.is_empty() {
            for (word, rest) in &mut lists {
                if rest.next().is_none() {
                    return Some(streams_with(word).collect());
                }
            }
        }
        None
    }
}

/// The runs of ASCII letters and digits, and each character outside ASCII.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let ascii = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    ascii.chain(text.matches(|c: char| !c.is_ascii()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rarest word decides, wherever it stands.
    #[test]
    fn candidates_have_the_rarest_word() {
        let mut names = NameWords::default();
        (1..=1_000).for_each(|id| names.add(id, &format!("User-u{id}@example.com")));
        names.add(1_001, "user-张三");
        assert_eq!(names.candidates("u7@example.com"), Some(vec![7]));
        assert_eq!(names.candidates("user/u7"), Some(vec![7]));
        assert_eq!(names.candidates("nobody@example.com"), Some(vec![]));
        assert_eq!(names.candidates("张三"), Some(vec![1_001]));
        assert_eq!(names.candidates("@."), None);
    }
}
