//! Counts the places that still name a subject, because an erasure cannot change them.

use kimberlite_log::unquoted_layers;
use kimberlite_wire::Error;
use serde_json::{Value, json};

use super::task::Task;
use crate::blocks::WordSearch;
use crate::read::ReadPath;
use crate::state::parse_block;

/// A block of audit records rarely exceeds 64 KiB, so this bounds a read to about 4 MiB.
const BLOCKS_PER_READ: usize = 64;

/// Finds a subject in text. `p70` does not mention `p7`, but `p7/visits` and `%P7%` do.
///
/// The index must list whatever this finds: the subject's words in sequence, or a blob literal.
#[derive(Clone)]
pub(super) struct Mention {
    /// The subject in lower case, and in the hexadecimal form of an SQL blob.
    text: String,
    hex: String,
    /// Its longest part that only backslash escapes can change.
    plain: String,
}

impl Mention {
    pub(super) fn new(subject: &str) -> Mention {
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

    pub(super) fn is_in_value(&self, value: &Value) -> bool {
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

    /// Reads only the blocks that the index lists for the subject's words.
    pub(super) async fn count_audit_records(&self, task: &mut Task) -> Result<u64, Error> {
        let trail = task.path.reads.applied.catalogue().audit(task.tenant_id)?.clone();
        let (mut search, mut count) = (WordSearch::new(&trail, &self.text), 0);
        while !search.is_done() && !self.text.is_empty() {
            let (trail, mention) = (trail.clone(), self.clone());
            let step = task.run(move |ReadPath { loader, .. }| {
                let mut count = count;
                for blocks in search.step(loader, &trail)?.chunks(BLOCKS_PER_READ) {
                    let (bytes, mut at) = (loader.load_checked(&trail, blocks)?, 0);
                    for block in blocks {
                        let records = parse_block(&bytes[at..])?.events();
                        count += records.filter(|record| mention.is_in_record(record)).count();
                        at += block.len();
                    }
                }
                Ok((search, count))
            });
            (search, count) = step.await?;
        }
        Ok(count as u64)
    }

    /// How many holds, policies, streams and named readers mention the subject.
    pub(super) fn count_names(&self, reads: &ReadPath, tenant_id: u64) -> Result<Value, Error> {
        let catalogue = reads.applied.catalogue();
        let tenant = catalogue.live(tenant_id)?;
        let readers = tenant.readers.keys().filter(|name| self.is_in(name)).count();
        let streams = Vec::from_iter(tenant.streams_after(0).cloned());
        let retention = tenant.retention.clone();
        drop(catalogue);
        let holds = retention.holds.iter().map(|(name, h)| [name, &h.subject, &h.placed_by]);
        Ok(json!({
            "holds": holds.filter(|texts| texts.iter().any(|text| self.is_in(text))).count(),
            "policies": retention.policies.keys().filter(|scope| self.is_in(&scope.prefix)).count(),
            "streams": streams.iter().filter(|stream| self.is_in(&stream.identity.name)).count(),
            "readers": readers,
        }))
    }
}
