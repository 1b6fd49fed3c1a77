//! Finds subjects in text: in the places that an erasure cannot change, and in the events that it
//! would erase although they concern a held subject.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use kimberlite_log::unquoted_layers;
use kimberlite_wire::Error;
use serde_json::{Value, json};

use super::task::Task;
use crate::blocks::WordSearch;
use crate::read::ReadPath;
use crate::state::{NameWords, Retention, Stream, parse_block};
use crate::sync::{Mutex, lock};

/// A block of audit records rarely exceeds 64 KiB, so this bounds a read to about 4 MiB.
const BLOCKS_PER_READ: usize = 64;

/// Finds a subject in text. `p70` does not mention `p7`, but `p7/visits` and `%P7%` do.
///
/// The index must list whatever this finds: the subject's words in sequence, or a blob literal.
#[derive(Clone)]
struct Mention {
    /// The subject in lower case, and in the hexadecimal form of an SQL blob.
    text: String,
    hex: String,
    /// Its longest part that only backslash escapes can change.
    plain: String,
}

impl Mention {
    fn new(subject: &str) -> Mention {
        let text = subject.to_ascii_lowercase();
        let parts = text.split(|c: char| !c.is_ascii_alphanumeric());
        let plain = parts.max_by_key(|part| part.len()).unwrap_or("").to_string();
        Mention { hex: subject.bytes().map(|byte| format!("{byte:02x}")).collect(), text, plain }
    }

    /// Whether any string in a JSON record mentions the subject. Most records are not parsed.
    fn is_in_record(&self, record: &[u8]) -> bool {
        let folded = String::from_utf8_lossy(record).to_ascii_lowercase();
        // An escape can spell part of a word, or stand between its letters.
        [&self.plain[..], &self.hex, r"\u", r"\\"].iter().any(|part| folded.contains(part))
            && serde_json::from_slice(record).is_ok_and(|value| self.is_in_value(&value))
    }

    fn is_in_value(&self, value: &Value) -> bool {
        match value {
            Value::String(text) => self.is_in(text),
            Value::Array(values) => values.iter().any(|value| self.is_in_value(value)),
            Value::Object(fields) => fields.values().any(|value| self.is_in_value(value)),
            Value::Null | Value::Bool(_) | Value::Number(_) => false,
        }
    }

    fn is_in(&self, text: &str) -> bool {
        let is_in_blob =
            |rest: &str| rest.split('\'').next().is_some_and(|b| b.contains(&self.hex));
        !self.text.is_empty()
            && unquoted_layers(text).any(|text| {
                self.is_word_of(&text)
                    || self.is_word_of(&text.replace("''", "'"))
                    || text.split("x'").skip(1).any(is_in_blob)
            })
    }

    fn is_word_of(&self, text: &str) -> bool {
        let is_word = |c: char| c.is_ascii_alphanumeric();
        let joins = |left: &str, right: &str| left.ends_with(is_word) && right.starts_with(is_word);
        text.match_indices(&self.text).any(|(at, found)| {
            !joins(&text[..at], found) && !joins(found, &text[at + found.len()..])
        })
    }
}

/// Finds any of several subjects.
pub(crate) struct Mentions(Arc<[Mention]>);

impl Mentions {
    pub(crate) fn new<'a>(subjects: impl Iterator<Item = &'a String>) -> Mentions {
        Mentions(subjects.map(|subject| Mention::new(subject)).collect())
    }

    pub(crate) fn is_in_value(&self, value: &Value) -> bool {
        self.0.iter().any(|mention| mention.is_in_value(value))
    }

    /// Reads only the blocks that the index lists for a subject's words.
    pub(crate) async fn count_audit_records(&self, task: &mut Task) -> Result<u64, Error> {
        let trail = task.path.reads.applied.catalogue().audit(task.tenant_id)?.clone();
        let mut offsets = HashSet::new();
        for mention in self.0.iter() {
            let mut search = WordSearch::new(&trail, &mention.text);
            while !search.is_done() {
                let (trail, mention) = (trail.clone(), mention.clone());
                let step = task.run(move |ReadPath { loader, .. }| {
                    for blocks in search.step(loader, &trail)?.chunks(BLOCKS_PER_READ) {
                        let (bytes, mut at) = (loader.load_checked(&trail, blocks)?, 0);
                        for block in blocks {
                            let all =
                                (block.first_offset..).zip(parse_block(&bytes[at..])?.events());
                            let found = all.filter(|(_, record)| mention.is_in_record(record));
                            offsets.extend(found.map(|(offset, _)| offset));
                            at += block.len();
                        }
                    }
                    Ok((search, offsets))
                });
                (search, offsets) = step.await?;
            }
        }
        Ok(offsets.len() as u64)
    }

    /// How many holds, policies, streams and named readers mention a subject.
    pub(crate) fn count_names(&self, reads: &ReadPath, tenant_id: u64) -> Result<Value, Error> {
        let catalogue = reads.applied.catalogue();
        let tenant = catalogue.live(tenant_id)?;
        let readers = Vec::from_iter(tenant.readers.keys().cloned());
        let retention = tenant.retention.clone();
        drop(catalogue);
        let streams = self.candidate_names(reads, tenant_id)?;
        let all = MentionIndex::new(self.0.iter().cloned());
        let is_in = |text: &str| all.is_in(text, "");
        let holds = retention.holds.iter().map(|(name, h)| [name, &h.subject, &h.placed_by]);
        Ok(json!({
            "holds": holds.filter(|texts| texts.iter().any(|text| is_in(text))).count(),
            "policies": retention.policies.keys().filter(|scope| is_in(&scope.prefix)).count(),
            "streams": streams.iter().filter(|stream| is_in(&stream.identity.name)).count(),
            "readers": readers.iter().filter(|name| is_in(name)).count(),
        }))
    }

    /// Returns the streams whose names may mention a subject.
    fn candidate_names(&self, reads: &ReadPath, tenant_id: u64) -> Result<Vec<Arc<Stream>>, Error> {
        if self.0.is_empty() {
            return Ok(Vec::new());
        }
        let names = index_names(reads, tenant_id)?;
        let names = lock(&names);
        let mut stream_ids = BTreeSet::new();
        for mention in self.0.iter() {
            match names.candidates(&mention.text) {
                Some(found) => stream_ids.extend(found),
                None => return streams_after(reads, tenant_id, 0),
            }
        }
        let catalogue = reads.applied.catalogue();
        Ok(stream_ids.into_iter().filter_map(|id| catalogue.stream(id).cloned()).collect())
    }
}

/// Adds a tenant's new streams to the index of its names, and returns that index.
pub(crate) fn index_names(
    reads: &ReadPath,
    tenant_id: u64,
) -> Result<Arc<Mutex<NameWords>>, Error> {
    let shared = reads.applied.catalogue().live(tenant_id)?.name_words.clone();
    let mut names = lock(&shared);
    // Starting over drops the deleted streams.
    if names.streams > 2 * reads.applied.catalogue().streams().len() {
        *names = NameWords::default();
    }
    for stream in streams_after(reads, tenant_id, names.last_stream_id)? {
        names.add(stream.identity.stream_id, &stream.identity.name);
    }
    drop(names);
    Ok(shared)
}

fn streams_after(reads: &ReadPath, tenant_id: u64, after: u64) -> Result<Vec<Arc<Stream>>, Error> {
    Ok(reads.applied.catalogue().live(tenant_id)?.streams_after(after).cloned().collect())
}

/// Subjects by their last word, so that a text is compared with only a few of them.
struct MentionIndex(HashMap<String, Vec<Mention>>);

fn words(text: &str) -> impl DoubleEndedIterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty())
}

impl MentionIndex {
    fn new(mentions: impl Iterator<Item = Mention>) -> MentionIndex {
        let mut by_word = HashMap::<_, Vec<_>>::new();
        for mention in mentions {
            let word = words(&mention.text).next_back().unwrap_or("").to_string();
            by_word.entry(word).or_default().push(mention);
        }
        MentionIndex(by_word)
    }

    /// Whether a text mentions any of the subjects but one, which is in lower case.
    fn is_in(&self, text: &str, except: &str) -> bool {
        !self.0.is_empty()
            && unquoted_layers(text).any(|layer| {
                let distinct: HashSet<&str> = words(&layer).chain([""]).collect();
                let mut candidates = distinct.iter().filter_map(|word| self.0.get(*word)).flatten();
                candidates.any(|mention| mention.text != except && mention.is_word_of(&layer))
            })
    }
}

/// Finds the subjects of a tenant's holds in the data of other subjects' events.
pub(crate) struct HeldMentions(MentionIndex);

impl HeldMentions {
    pub(crate) fn new(retention: &Retention) -> HeldMentions {
        let subjects = retention.holds.values().filter(|hold| !hold.subject.is_empty());
        HeldMentions(MentionIndex::new(subjects.map(|hold| Mention::new(&hold.subject))))
    }

    pub(crate) fn is_in(&self, data: &[u8], own_subject: &[u8]) -> bool {
        let own = String::from_utf8_lossy(own_subject).to_ascii_lowercase();
        !self.0.0.is_empty() && self.0.is_in(&String::from_utf8_lossy(data), &own)
    }
}
