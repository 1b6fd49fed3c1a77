//! Which objects a generation has, and reading them.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use kimberlite_log::LogEntry;
use kimberlite_wire::{Error, ErrorCode};

use crate::blocking::blocking;
use crate::codec::ObjectCodec;
use crate::generation::GenerationHeader;
use crate::layout::{Generation, MARKER, MAX_MARKER_BYTES, ObjectName, Tier, parse_range};
use crate::object::{ALIGNMENT, MAX_OBJECT_BYTES, Object, remedies};
use crate::store::Store;

const RELIST_ATTEMPTS: u32 = 4;
const RELIST_PAUSE: Duration = Duration::from_millis(250);

/// The objects of a generation when it was listed.
#[derive(Clone, Debug)]
pub(crate) struct Catalogue {
    pub store: Store,
    pub generation: Generation,
    pub header: GenerationHeader,
    /// In order. Each ends after the one before it, which it may overlap.
    pub objects: Vec<ObjectName>,
    listed_bytes: HashMap<ObjectName, u64>,
    /// The last entry of the large objects, and of these and the medium ones.
    pub large_end: u64,
    pub medium_end: u64,
}

impl Catalogue {
    /// Lists a generation. Before reading its objects, the caller must set the header.
    pub(crate) async fn list(store: &Store, generation: Generation) -> Result<Catalogue, Error> {
        let mut catalogue = Catalogue {
            store: store.clone(),
            generation,
            header: GenerationHeader::default(),
            objects: Vec::new(),
            listed_bytes: HashMap::new(),
            large_end: 0,
            medium_end: 0,
        };
        catalogue.large_end = catalogue.add(Tier::Large).await?;
        catalogue.medium_end = catalogue.add(Tier::Medium { start: catalogue.end() + 1 }).await?;
        catalogue.add(Tier::Small { start: catalogue.end() + 1 }).await?;
        Ok(catalogue)
    }

    /// KEY_UNAVAILABLE if the store lacks this generation's key.
    pub(crate) fn codec(&self) -> Result<ObjectCodec, Error> {
        let Some(key) = self.header.key else { return Ok(ObjectCodec { keys: None }) };
        let remedy = match self.store.encryption.keys() {
            Some(keys) if keys.fingerprints().any(|listed| listed == key) => {
                return Ok(ObjectCodec { keys: Some(keys.clone()) });
            }
            Some(_) => "add that key to the key list",
            None => "pass that key with --key-file or --key-command",
        };
        let detail = format!("{} is encrypted with the key {key}; {remedy}", self.describe());
        Err(Error::new(ErrorCode::KeyUnavailable, detail))
    }

    /// Also rejects plaintext where keys are expected, because anyone could have written it.
    pub(crate) fn check_trusted(&self) -> Result<(), Error> {
        let allows_plaintext = self.store.encryption.keys().is_none_or(|k| k.allows_plaintext());
        if self.codec()?.keys.is_some() || allows_plaintext {
            return Ok(());
        }
        let detail = format!(
            "{} is not encrypted, so it may have been substituted. If you expect that, add the \
             line `plaintext` to the backup's key list",
            self.describe()
        );
        Err(Error::new(ErrorCode::KeyUnavailable, detail))
    }

    fn describe(&self) -> String {
        format!("generation {} of the backup in {}", self.generation.number, self.store.location())
    }

    /// CORRUPTION if the backup that is being written is gone from its place.
    pub(crate) async fn check_present(store: &Store) -> Result<(), Error> {
        store.get(MARKER, MAX_MARKER_BYTES).await?.map(drop).ok_or_else(|| {
            let detail = format!(
                "the backup in {} is gone: its file {MARKER} was removed, or its disk unmounted; \
                 recover it, or start a new backup in an empty location",
                store.location()
            );
            Error::new(ErrorCode::Corruption, detail)
        })
    }

    /// The last entry that the backup is known to have had before it is listed: a folder of smaller
    /// objects is named after the entry that follows the larger ones. This lists all such folders,
    /// which only a restore can afford.
    pub(crate) async fn proven_end(store: &Store, generation: Generation) -> Result<u64, Error> {
        let mut end = 0;
        for parent in Tier::parents(generation) {
            let names = store.list(&parent).await?;
            let starts = names.keys().filter(|name| name.len() == 20).flat_map(|name| name.parse());
            end = starts.fold(end, |end, start: u64| end.max(start.saturating_sub(1)));
        }
        // A size record may precede its own object, but not the one before that.
        let records = store.list(&generation.sizes_folder()).await?;
        let ranges = records.keys().filter_map(|name| parse_range(name.rsplit_once('-')?.0));
        Ok(ranges.fold(end, |end, (first, _)| end.max(first - 1)))
    }

    /// Whether there are objects beyond those that were listed, because a larger one is missing.
    /// Unlike [`Catalogue::proven_end`], this takes two requests at any age.
    pub(crate) async fn has_hidden_objects(&self) -> Result<bool, Error> {
        let listed_ends = [self.large_end, self.medium_end];
        for (parent, end) in Tier::parents(self.generation).iter().zip(listed_ends) {
            // The folder that was listed is named after the entry `end + 1`.
            if self.store.has_folder_from(parent, &format!("{:020}", end + 2)).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Lists the generation again until it reaches a position, for about a second. A running backup
    /// stores a removal record shortly before its entry.
    pub(crate) async fn relist_until(&self, position: u64) -> Result<Catalogue, Error> {
        let mut catalogue = Catalogue::list(&self.store, self.generation).await?;
        for _ in 0..RELIST_ATTEMPTS {
            if catalogue.end() >= position {
                break;
            }
            tokio::time::sleep(RELIST_PAUSE).await;
            catalogue = Catalogue::list(&self.store, self.generation).await?;
        }
        catalogue.header = self.header;
        Ok(catalogue)
    }

    async fn add(&mut self, tier: Tier) -> Result<u64, Error> {
        let names = self.store.list(&tier.folder(self.generation)).await?;
        let parse = |(name, len): (String, u64)| {
            Some((ObjectName::parse(self.generation, tier, &name)?, len))
        };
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

    /// Omits the damaged objects at the end.
    pub(crate) async fn without_damaged_end(mut self) -> Result<Catalogue, Error> {
        while let Some(name) = self.objects.last() {
            match self.read(*name).await {
                Err(error) if error.code == ErrorCode::Corruption => _ = self.objects.pop(),
                result => return result.map(|_| self),
            }
        }
        Ok(self)
    }

    pub(crate) fn total_bytes(&self) -> u64 {
        self.listed_bytes.values().sum()
    }

    /// Whether an object is empty, or contradicts its size record.
    pub(crate) async fn has_wrong_sizes(&self) -> Result<bool, Error> {
        let records = self.store.list(&self.generation.sizes_folder()).await?;
        let mut sizes = self.listed_bytes.iter();
        Ok(sizes
            .any(|(name, len)| *len == 0 || matches_record(&records, name, *len) == Some(false)))
    }

    /// Reads each object whose listed size is unexpected, and fails if it is damaged. Large objects
    /// hold at least `large_bytes`; `expected_bytes` returns the sizes of the others.
    ///
    /// The newest object is skipped, because every run begins by reading it.
    pub(crate) async fn check_sizes(
        &self,
        large_bytes: u64,
        expected_bytes: impl Fn(&ObjectName) -> Option<u64>,
    ) -> Result<(), Error> {
        let records = self.store.list(&self.generation.sizes_folder()).await?;
        let Some((_, older)) = self.objects.split_last() else { return Ok(()) };
        for name in older {
            let len = self.listed_bytes[name];
            let is_expected = if name.tier == Tier::Large {
                // Earlier releases wrote no records.
                let is_plausible = len > large_bytes && len.is_multiple_of(ALIGNMENT);
                matches_record(&records, name, len)
                    .unwrap_or(is_plausible && self.generation.is_format_1())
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
        let (store, codec) = (self.store.clone(), self.codec());
        async move {
            let (place, codec) = (store.place(&name.path()), codec?);
            let Some(bytes) = store.get(&name.path(), MAX_OBJECT_BYTES).await? else {
                return Err(Error::new(ErrorCode::Corruption, format!("{place} has disappeared")));
            };
            blocking(move || codec.unpack(&name, &bytes, &place)).await
        }
    }
}

/// `None` without a record. Concurrent writers that compress differently leave several.
fn matches_record(records: &BTreeMap<String, u64>, name: &ObjectName, len: u64) -> Option<bool> {
    let prefix = name.size_record_prefix();
    let has_record = records.range(prefix.clone()..).next()?.0.starts_with(&prefix);
    has_record.then(|| records.contains_key(&format!("{prefix}{len}")))
}
