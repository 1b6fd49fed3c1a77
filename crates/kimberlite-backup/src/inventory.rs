//! Finds the generations of a backup, and selects the ones to read and write.

use kimberlite_crypto::Fingerprint;
use kimberlite_wire::{Error, ErrorCode};

use crate::catalogue::Catalogue;
use crate::erasures::ErasureObjects;
use crate::generation::{GenerationHeader, unusable_header};
use crate::layout::{Generation, LogId, MARKER, MAX_MARKER_BYTES, decode_marker};
use crate::store::Store;

/// The generations that are in use. Older ones may be partly deleted or archived.
#[derive(Debug)]
pub(crate) struct Inventory {
    pub newest: Catalogue,
    /// An earlier generation that reaches further, because a renewal is in progress.
    pub longer: Option<Catalogue>,
}

impl Inventory {
    pub(crate) async fn list(store: &Store, log_id: LogId) -> Result<Inventory, Error> {
        let mut all = all_generations(store, log_id).await?;
        let newest = loop {
            let generation = all.pop().unwrap_or(Generation { log_id, number: 0 });
            if let Some(newest) = open(store, generation).await? {
                break newest;
            }
        };
        let mut inventory = Inventory { newest, longer: None };
        while let Some(generation) = all.pop() {
            let mut older = Catalogue::list(store, generation).await?;
            if older.end() > inventory.longest().end()
                && older.check_whole().is_ok()
                && let Some(header) = GenerationHeader::read(store, generation).await?
            {
                older.header = header;
                inventory.longer = Some(older);
            }
            if inventory.longest().end() >= inventory.newest.header.position {
                break;
            }
        }
        Ok(inventory)
    }

    /// Lists a backup that must exist, and checks that the store's keys can read it.
    pub(crate) async fn for_reading(store: &Store) -> Result<Inventory, Error> {
        let log_id = require_log_id(store).await?;
        let inventory = match store.generation {
            None => Inventory::list(store, log_id).await?,
            Some(number) => {
                let found = open(store, Generation { log_id, number }).await?;
                let newest = found.filter(|found| found.end() > 0).ok_or_else(|| {
                    let detail = format!(
                        "the backup in {} has no entries in generation {number}; `kimberlite \
                         backup --list` shows its generations",
                        store.location()
                    );
                    Error::new(ErrorCode::OffsetOutOfRange, detail)
                })?;
                Inventory { newest, longer: None }
            }
        };
        match inventory.longest() {
            empty if empty.objects.is_empty() => drop(empty.codec()?),
            longest => longest.check_trusted()?,
        }
        Ok(inventory)
    }

    pub(crate) fn longest(&self) -> &Catalogue {
        self.longer.as_ref().unwrap_or(&self.newest)
    }

    pub(crate) fn into_longest(self) -> Catalogue {
        self.longer.unwrap_or(self.newest)
    }
}

/// `None` if the generation has neither a header nor objects, as after a kill at its start.
pub(crate) async fn open(
    store: &Store,
    generation: Generation,
) -> Result<Option<Catalogue>, Error> {
    let mut catalogue = Catalogue::list(store, generation).await?;
    match GenerationHeader::read(store, generation).await? {
        Some(header) => catalogue.header = header,
        None if catalogue.objects.is_empty() => return Ok(None),
        None => return Err(unusable_header(&store.place(&generation.header_path()))),
    }
    Ok(Some(catalogue))
}

/// Oldest first. Generation 0 is always included, even if it is empty.
pub(crate) async fn all_generations(
    store: &Store,
    log_id: LogId,
) -> Result<Vec<Generation>, Error> {
    let names = store.list(&Generation::parent(&log_id)).await?;
    let later = names.keys().filter_map(|name| Generation::parse(log_id, name));
    Ok([Generation { log_id, number: 0 }].into_iter().chain(later).collect())
}

/// The generations that have not been deleted completely, oldest first.
pub(crate) async fn remaining_generations(
    store: &Store,
    log_id: LogId,
) -> Result<Vec<Generation>, Error> {
    let mut remaining = Vec::new();
    for generation in all_generations(store, log_id).await? {
        let names = store.list(&generation.root()).await?;
        let has = |name: &str| names.contains_key(name);
        // In generation 0, `large` may have only the guard against old releases.
        if ["header", "medium", "small"].into_iter().any(has)
            || (has("large") && Catalogue::list(store, generation).await?.end() > 0)
        {
            remaining.push(generation);
        }
    }
    Ok(remaining)
}

/// The database whose backup is in the store; `None` if there is no backup.
pub(crate) async fn find_log_id(store: &Store) -> Result<Option<LogId>, Error> {
    let marker = store.get(MARKER, MAX_MARKER_BYTES).await?;
    marker.map(|marker| decode_marker(&marker, store.location())).transpose()
}

pub(crate) async fn require_log_id(store: &Store) -> Result<LogId, Error> {
    find_log_id(store).await?.ok_or_else(|| {
        let detail = format!(
            "there is no backup in {}: the file {MARKER} is missing; use the location passed to \
             `kimberlite backup`",
            store.location()
        );
        Error::new(ErrorCode::OffsetOutOfRange, detail)
    })
}

/// A self-contained copy of the log within a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GenerationInfo {
    /// Its number. Generation 0 has format 1: it is neither compressed nor encrypted.
    pub number: u64,
    /// When it was started, in nanoseconds since the Unix epoch; 0 if that is unknown.
    pub started_ns: u64,
    /// Its last entry.
    pub position: u64,
    /// The size of the objects that a restore reads.
    pub bytes: u64,
    /// The key that encrypts it.
    pub key: Option<Fingerprint>,
    /// Whether it is still needed.
    pub state: GenerationState,
    /// The directories that contain it and nothing of other generations.
    pub directories: Vec<String>,
}

/// What the listing of a backup shows about a generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GenerationState {
    /// No later generation can replace it.
    Needed,
    /// It has not caught up with the earlier generations. The next backup run continues it.
    Incomplete,
    /// Objects are missing or have the wrong size.
    Damaged,
    /// A later generation contains all of its positions.
    Deletable,
}

/// Lists the generations of a backup, oldest first. This needs no keys and checks only names and
/// sizes, so call [`verify`](crate::verify) before deleting anything.
pub async fn list_generations(store: &Store) -> Result<Vec<GenerationInfo>, Error> {
    let mut listed: Vec<GenerationInfo> = Vec::new();
    for generation in all_generations(store, require_log_id(store).await?).await? {
        let proven_end = Catalogue::proven_end(store, generation).await?;
        let catalogue = Catalogue::list(store, generation).await?;
        let found = GenerationHeader::read(store, generation).await?;
        let (header, position) = (found.unwrap_or_default(), catalogue.end().max(proven_end));
        if position == 0 && header == GenerationHeader::default() {
            continue;
        }
        let is_intact = found.is_some()
            && catalogue.end() == position
            && catalogue.check_whole().is_ok()
            && ErasureObjects::list(store, generation).await?.check_whole().is_ok()
            && !catalogue.has_wrong_sizes().await?;
        let state = if !is_intact {
            GenerationState::Damaged
        } else if position < header.position || listed.iter().any(|g| g.position > position) {
            GenerationState::Incomplete
        } else {
            listed.iter_mut().for_each(|earlier| earlier.state = GenerationState::Deletable);
            GenerationState::Needed
        };
        listed.push(GenerationInfo {
            number: generation.number,
            started_ns: header.started_ns,
            position,
            bytes: catalogue.total_bytes(),
            key: header.key,
            state,
            directories: generation.directories().iter().map(|path| store.place(path)).collect(),
        });
    }
    Ok(listed)
}
