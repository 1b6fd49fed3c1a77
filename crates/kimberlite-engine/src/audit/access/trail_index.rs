//! A temporary index of the audit trail, so that a join does not scan it for every subject.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;

use kimberlite_sql::execution::running::QueryState;
use kimberlite_sql::execution::tables::block_reader::BlockReader;
use kimberlite_wire::Error;

use super::coverage::Coverage;
use super::findings::Findings;
use super::memory::ChargedMemory;
use super::record::RecordKind;
use super::removed::RemovedStreams;
use super::subject_events::SubjectEvents;
use super::walk::TrailWalk;

/// A record is listed under its subjects or, if it names none, its streams.
#[derive(Hash)]
enum IndexKey<'a> {
    Subject(&'a str),
    Stream(&'a str),
    AllStreams,
}

struct IndexEntry {
    /// A collision only adds a record to those that are checked.
    key_hash: u64,
    id: u64,
    offsets: Range<u64>,
}

pub(super) struct TrailIndex {
    /// Sorted by key.
    entries: Vec<IndexEntry>,
    /// The records without subjects that may cover removed events, newest first.
    pub(super) about_removed: Arc<Vec<u64>>,
    /// The records before this one did not fit, and must be scanned.
    pub(super) first_id: u64,
    _memory: ChargedMemory,
}

impl TrailIndex {
    /// Indexes the newest of these records, in at most half of the query's free memory.
    pub(super) fn build(
        trail: &mut BlockReader,
        ids: Range<u64>,
        tenant_id: u64,
        (removed, findings): (&RemovedStreams, &Findings),
        state: &Arc<QueryState>,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<TrailIndex, Error> {
        let free_bytes = state.account.limit_bytes().saturating_sub(state.account.used_bytes());
        // The list's capacity may exceed its length by half.
        let max_entries = free_bytes / 3 / size_of::<IndexEntry>() as u64;
        let mut entries = Vec::new();
        let mut memory = ChargedMemory::new(state);
        let mut about_removed = Vec::new();
        let mut first_id = ids.start;
        let mut walk = TrailWalk::new(ids, &[]);
        walk.resume(trail);
        while let Some(id) = walk.next(trail, check)? {
            if entries.len() as u64 >= max_entries {
                first_id = id + 1;
                break;
            }
            let timestamp_ns = trail.timestamp_ns(id)?;
            let record = findings.parse(id, trail.data(id)?)?;
            // A scan holds a closing record until it reaches the start record, so it must visit both.
            let is_gap = record.event == RecordKind::DatabaseRestored;
            let offsets = if record.access_id.is_some() || !record.deliveries.is_empty() || is_gap {
                0..u64::MAX
            } else if record.discloses_events(tenant_id) {
                record.sent()
            } else {
                continue;
            };
            let timestamp_ns = record.accessed_ns.unwrap_or(timestamp_ns);
            let coverage =
                Coverage { record: &record, timestamp_ns, closed: None, last_position: u64::MAX };
            let parts = record.parts(None);
            for part in parts.iter().filter(|it| it.subjects.is_empty() && !removed.is_empty()) {
                let losses = removed.losses(&coverage, part, check)?;
                if !record.deliveries.is_empty()
                    || losses.is_some_and(|losses| losses.table_for(u64::MAX).is_some())
                {
                    memory.push(&mut about_removed, id)?;
                    break;
                }
            }
            let mut add = |key: IndexKey<'_>| {
                memory.push(
                    &mut entries,
                    IndexEntry { key_hash: hash(key), id, offsets: offsets.clone() },
                )
            };
            for part in &parts {
                part.subjects.iter().try_for_each(|subject| add(IndexKey::Subject(subject)))?;
                match &part.streams {
                    _ if !part.subjects.is_empty() => {}
                    Some(names) if !is_gap => {
                        names.iter().try_for_each(|name| add(IndexKey::Stream(name)))?;
                    }
                    _ => add(IndexKey::AllStreams)?,
                }
            }
        }
        entries.sort_unstable_by_key(|entry| entry.key_hash);
        Ok(TrailIndex {
            entries,
            about_removed: Arc::new(about_removed),
            first_id,
            _memory: memory,
        })
    }

    /// The ids of the indexed records that may concern these events, in ascending order.
    pub(super) fn candidates(&self, events: &SubjectEvents) -> Vec<u64> {
        let by_subject = events.subjects.iter().flat_map(|s| self.listed(IndexKey::Subject(s)));
        let by_stream = events.streams.iter().flat_map(|stream| {
            let listed = self.listed(IndexKey::Stream(&stream.name));
            listed.iter().filter(|entry| stream.has_any(&entry.offsets))
        });
        let all = by_subject.chain(by_stream).chain(self.listed(IndexKey::AllStreams));
        let mut ids: Vec<u64> = all.map(|entry| entry.id).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    fn listed(&self, key: IndexKey<'_>) -> &[IndexEntry] {
        let key_hash = hash(key);
        let rest = &self.entries[self.entries.partition_point(|entry| entry.key_hash < key_hash)..];
        &rest[..rest.partition_point(|entry| entry.key_hash == key_hash)]
    }
}

pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
