//! Which objects a backup has, and reading them.

use std::collections::HashMap;

use kimberlite_log::LogEntry;
use kimberlite_wire::{Error, ErrorCode};

use crate::blocking::blocking;
use crate::layout::{LogId, MARKER, ObjectName, Tier, decode_marker, sizes_folder};
use crate::object::{ALIGNMENT, MAX_OBJECT_BYTES, Object, remedies};
use crate::store::Store;

const MAX_MARKER_BYTES: u64 = 4096;

/// The objects of a backup when it was listed.
#[derive(Clone, Debug)]
pub(crate) struct Catalogue {
    pub store: Store,
    pub log_id: LogId,
    /// In order. Each ends after the one before it, which it may overlap.
    pub objects: Vec<ObjectName>,
    listed_bytes: HashMap<ObjectName, u64>,
    /// The last entry of the large objects, and of these and the medium ones.
    pub large_end: u64,
    pub medium_end: u64,
}

impl Catalogue {
    /// Lists the backup in a store; `None` if there is none.
    pub(crate) async fn find(store: &Store) -> Result<Option<Catalogue>, Error> {
        let Some(marker) = store.get(MARKER, MAX_MARKER_BYTES).await? else { return Ok(None) };
        let mut catalogue = Catalogue::empty(store, decode_marker(&marker, store.location())?);
        catalogue.large_end = catalogue.add(Tier::Large).await?;
        catalogue.medium_end = catalogue.add(Tier::Medium { start: catalogue.end() + 1 }).await?;
        catalogue.add(Tier::Small { start: catalogue.end() + 1 }).await?;
        Ok(Some(catalogue))
    }

    /// The same for a backup that must exist.
    pub(crate) async fn load(store: &Store) -> Result<Catalogue, Error> {
        Catalogue::find(store).await?.ok_or_else(|| {
            let detail = format!(
                "there is no backup in {}: the file {MARKER} is missing; name the place that \
                 `kimberlite backup` was given",
                store.location()
            );
            Error::new(ErrorCode::OffsetOutOfRange, detail)
        })
    }

    /// CORRUPTION if the backup that is being written is gone from its place.
    pub(crate) async fn check_present(store: &Store) -> Result<(), Error> {
        store.get(MARKER, MAX_MARKER_BYTES).await?.map(drop).ok_or_else(|| {
            let detail = format!(
                "the backup in {} is gone: its file {MARKER} was removed, or its disk unmounted; \
                 bring it back, or begin a new backup in an empty place",
                store.location()
            );
            Error::new(ErrorCode::Corruption, detail)
        })
    }

    /// The last entry that the backup is known to have had before it is listed: a folder of smaller
    /// objects is named after the entry that follows the larger ones. This lists all such folders,
    /// which only a restore can afford.
    pub(crate) async fn proven_end(store: &Store) -> Result<u64, Error> {
        let Some(marker) = store.get(MARKER, MAX_MARKER_BYTES).await? else { return Ok(0) };
        let mut end = 0;
        for parent in Tier::parents(&decode_marker(&marker, store.location())?) {
            let names = store.list(&parent).await?;
            let starts = names.keys().filter(|name| name.len() == 20).flat_map(|name| name.parse());
            end = starts.fold(end, |end, start: u64| end.max(start.saturating_sub(1)));
        }
        Ok(end)
    }

    pub(crate) fn empty(store: &Store, log_id: LogId) -> Catalogue {
        Catalogue {
            store: store.clone(),
            log_id,
            objects: Vec::new(),
            listed_bytes: HashMap::new(),
            large_end: 0,
            medium_end: 0,
        }
    }

    async fn add(&mut self, tier: Tier) -> Result<u64, Error> {
        let names = self.store.list(&tier.folder(&self.log_id)).await?;
        let parse =
            |(name, len): (String, u64)| Some((ObjectName::parse(self.log_id, tier, &name)?, len));
        let mut objects: Vec<_> = names.into_iter().filter_map(parse).collect();
        objects.sort_unstable_by_key(|(name, _)| (name.first, std::cmp::Reverse(name.last)));
        for (name, len) in objects {
            if name.last > self.end() {
                self.objects.push(name);
                self.listed_bytes.insert(name, len);
            }
        }
        Ok(self.end())
    }

    /// The last entry; 0 without entries.
    pub(crate) fn end(&self) -> u64 {
        self.objects.last().map_or(0, |name| name.last)
    }

    /// CORRUPTION if an object between the first entry and the last is missing.
    pub(crate) fn check_whole(&self) -> Result<(), Error> {
        self.objects.iter().try_fold(1, |next, name| self.check_next(name, next)).map(drop)
    }

    /// Reads each object whose listed size is unexpected, and fails if it is damaged. Large objects
    /// hold at least `large_bytes`; `expected_bytes` returns the sizes of the others.
    pub(crate) async fn check_sizes(
        &self,
        large_bytes: u64,
        expected_bytes: impl Fn(&ObjectName) -> Option<u64>,
    ) -> Result<(), Error> {
        let records = self.store.list(&sizes_folder(&self.log_id)).await?;
        let recorded_bytes = |name: &ObjectName| -> Option<u64> {
            let prefix = name.size_record_prefix();
            records.range(prefix.clone()..).next()?.0.strip_prefix(&prefix)?.parse().ok()
        };
        for name in &self.objects {
            let len = self.listed_bytes[name];
            let is_expected = if name.tier == Tier::Large {
                // Earlier releases wrote no records.
                let is_plausible = len > large_bytes && len.is_multiple_of(ALIGNMENT);
                recorded_bytes(name).map_or(is_plausible, |recorded| recorded == len)
            } else {
                expected_bytes(name).is_none_or(|expected| expected == len)
            };
            if !is_expected {
                self.read(*name).await?;
            }
        }
        Ok(())
    }

    /// CORRUPTION if the object begins after the entry `next`; returns the entry after it.
    pub(crate) fn check_next(&self, name: &ObjectName, next: u64) -> Result<u64, Error> {
        if name.first <= next {
            return Ok(name.last + 1);
        }
        Err(self.gap(next, name.first - 1))
    }

    /// CORRUPTION for the entries from `next` to `last`.
    pub(crate) fn gap(&self, next: u64, last: u64) -> Error {
        let detail = format!(
            "the backup in {} lacks the object with the entries {next} to {last}; {}",
            self.store.location(),
            remedies(next)
        );
        Error::new(ErrorCode::Corruption, detail)
    }

    /// The entries from `index` to the end of its object; none after the end of the backup.
    pub(crate) async fn entries_from(&self, index: u64) -> Result<Vec<LogEntry>, Error> {
        let at = self.objects.partition_point(|name| name.last < index);
        let Some(name) = self.objects.get(at) else { return Ok(Vec::new()) };
        self.check_next(name, index)?;
        Ok(self.read(*name).await?.entries.split_off((index - name.first) as usize))
    }

    /// Reads an object and checks its bytes.
    pub(crate) fn read(
        &self,
        name: ObjectName,
    ) -> impl Future<Output = Result<Object, Error>> + use<> {
        let store = self.store.clone();
        async move {
            let place = store.place(&name.path());
            let Some(bytes) = store.get(&name.path(), MAX_OBJECT_BYTES).await? else {
                return Err(Error::new(ErrorCode::Corruption, format!("{place} has disappeared")));
            };
            blocking(move || Object::decode(&name, &bytes, &place)).await
        }
    }
}
