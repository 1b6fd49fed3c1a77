//! Copies a source's entries into one generation, and checks that they continue its history.

use kimberlite_log::LogEntry;
use kimberlite_wire::{Error, ErrorCode};

use crate::catalogue::Catalogue;
use crate::encryption::Encryption;
use crate::erasures::ErasureObjects;
use crate::removal_marker::mark_removals;
use crate::renewal::exclude_old_releases;
use crate::source::Source;
use crate::store::Store;
use crate::uploader::Uploader;

pub(crate) struct Copier {
    /// The generation as it was when the run began, and its last entry then.
    pub catalogue: Catalogue,
    resumed_at: Option<LogEntry>,
    pub uploader: Uploader,
    /// The last entry that the uploader has.
    pub last: Option<LogEntry>,
    pub erasures: ErasureObjects,
    /// Whether a compacted entry was copied since the last search for its removal record.
    has_compacted: bool,
    /// The last entry that has any events. A backup's reports of its progress have none.
    pub last_with_events: u64,
}

impl Copier {
    /// Reading begins after the large objects, so that the next one can have all its entries.
    pub(crate) async fn open(
        source: &mut Source,
        catalogue: Catalogue,
        object_bytes: u64,
    ) -> Result<Copier, Error> {
        catalogue.check_whole()?;
        let resumed_at = check_history(source, &catalogue).await?;
        let last = match catalogue.large_end {
            0 => None,
            index if index == catalogue.end() => resumed_at.clone(),
            index => source.entry(index).await?,
        };
        let uploader = Uploader::new(&catalogue, last.as_ref(), object_bytes)?;
        let erasures = ErasureObjects::list(&catalogue.store, catalogue.generation).await?;
        check_erasures(source, &catalogue, &erasures).await?;
        // Records are stored before their entries, so no interrupted run explains a missing one.
        let next = source.removals(erasures.end()).await?.first().map(|record| record.position);
        if let Some(position) = next.filter(|position| *position <= catalogue.end()) {
            let loss = format!("it lacks the record of the removal at position {position}");
            source.note_gap(&catalogue.store, &loss);
        }
        if erasures.end() > 0 {
            mark_removals(&catalogue.store, source.log_id()).await?;
        }
        let (has_compacted, last_with_events) = (false, 0);
        Ok(Copier {
            catalogue,
            resumed_at,
            uploader,
            last,
            erasures,
            has_compacted,
            last_with_events,
        })
    }

    pub(crate) fn position(&self) -> u64 {
        self.last.as_ref().map_or(0, |entry| entry.index)
    }

    /// Stores what the source has at the first read.
    pub(crate) async fn catch_up(
        &mut self,
        source: &mut Source,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<(), Error> {
        let mut goal = None;
        while goal.is_none_or(|goal| self.position() < goal) {
            let position = self.copy_batch(source).await?;
            let goal = goal.get_or_insert(position);
            if self.position() >= *goal && std::mem::take(&mut self.has_compacted) {
                // The log cannot be restored without the records of what was compacted meanwhile.
                source.refresh().await?;
                self.copy_removals(source).await?;
                *goal = self.erasures.end().min(source.position().await?).max(*goal);
            }
            progress(self.position().min(*goal), *goal);
        }
        self.uploader.flush().await?;
        source.check_end().await
    }

    /// Passes the next entries to the uploader, and returns the source's position.
    pub(crate) async fn copy_batch(&mut self, source: &mut Source) -> Result<u64, Error> {
        let (position, mut entries) = self.read_next(source).await?;
        let (store, resumed_at) = (&self.catalogue.store, self.catalogue.end());
        check_encryption(source, store)?;
        if position < resumed_at {
            check_same(store, self.resumed_at.as_ref(), None, position)?;
        }
        if let Some(entry) = entries.iter().find(|entry| entry.index == resumed_at) {
            check_same(store, self.resumed_at.as_ref(), Some(entry), position)?;
        }
        self.copy_removals(source).await?;
        self.keep_stored_copies(&mut entries).await?;
        self.has_compacted |= entries.iter().any(LogEntry::is_compacted);
        self.uploader.has_removals |= self.has_compacted || self.erasures.end() > 0;
        for entry in entries {
            if !entry.draft.blocks.is_empty() {
                self.last_with_events = entry.index;
            }
            self.last = Some(entry.clone());
            self.uploader.add(entry).await?;
        }
        Ok(position)
    }

    async fn copy_removals(&mut self, source: &mut Source) -> Result<(), Error> {
        loop {
            let records = source.removals(self.erasures.end()).await?;
            if records.is_empty() {
                return Ok(());
            }
            if self.erasures.end() == 0 {
                exclude_old_releases(&self.catalogue.store, source.log_id()).await?;
                mark_removals(&self.catalogue.store, source.log_id()).await?;
            }
            self.erasures.add(&self.catalogue.codec()?, records).await?;
        }
    }

    /// Larger objects hide the smaller ones that they replace. If they took compacted entries from
    /// the source, a removal would destroy events in an existing generation.
    async fn keep_stored_copies(&self, entries: &mut [LogEntry]) -> Result<(), Error> {
        let mut stored = Vec::<LogEntry>::new().into_iter();
        let known = entries.iter_mut().take_while(|entry| entry.index <= self.catalogue.end());
        for entry in known.filter(|entry| entry.is_compacted()) {
            let mut copy = stored.find(|copy| copy.index == entry.index);
            if copy.is_none() {
                stored = match self.catalogue.entries_from(entry.index).await {
                    // The source's copy is the only one left.
                    Err(error) if error.code == ErrorCode::Corruption => continue,
                    read => read?.into_iter(),
                };
                copy = stored.next();
            }
            if let Some(copy) = copy.filter(|copy| copy.is_copy_of(entry)) {
                *entry = copy;
            }
        }
        Ok(())
    }

    /// The source's position and its next entries. Each read begins with the last entry of the one
    /// before: between the two, the server may have been started from an older copy of its folder.
    async fn read_next(&self, source: &mut Source) -> Result<(u64, Vec<LogEntry>), Error> {
        let position = self.position();
        if position > 0 {
            let mut batch = source.read(position).await?;
            check_same(
                &self.catalogue.store,
                self.last.as_ref(),
                batch.entries.first(),
                batch.position,
            )?;
            if batch.entries.len() > 1 || batch.position == position {
                return Ok((batch.position, batch.entries.split_off(1)));
            }
        }
        source.read(position + 1).await.map(|batch| (batch.position, batch.entries))
    }
}

/// Every read is checked, because a server can turn on encryption during a backup.
pub(crate) fn check_encryption(source: &Source, store: &Store) -> Result<(), Error> {
    if source.is_encrypted() && matches!(store.encryption, Encryption::Unspecified) {
        return Err(Error::invalid(
            "the database is encrypted, but the backup would not be. Pass the backup's keys with \
             --key-file or --key-command, or choose --plaintext",
        ));
    }
    Ok(())
}

/// Checks that the source has the generation's last entry, and returns that entry.
pub(crate) async fn check_history(
    source: &mut Source,
    catalogue: &Catalogue,
) -> Result<Option<LogEntry>, Error> {
    let Some(name) = catalogue.objects.last() else { return Ok(None) };
    let last = catalogue.read(*name).await?.entries.pop();
    let mut batch = source.read(name.last).await?;
    if batch.entries.is_empty() {
        // Another backup may have seen the source later than this one has.
        source.refresh().await?;
        batch = source.read(name.last).await?;
    }
    check_same(&catalogue.store, last.as_ref(), batch.entries.first(), batch.position)?;
    Ok(last)
}

/// An interrupted run leaves removal records beyond the last entry. The source must have them too.
async fn check_erasures(
    source: &mut Source,
    catalogue: &Catalogue,
    erasures: &ErasureObjects,
) -> Result<(), Error> {
    erasures.check_whole()?;
    let end = erasures.end();
    if end <= catalogue.end() {
        return Ok(());
    }
    let stored = erasures.read(&catalogue.codec()?, end - 1).await?;
    source.refresh().await?;
    // The response tells whether a server has removals.
    source.position().await?;
    if source.removals(end - 1).await?.starts_with(&stored) {
        return Ok(());
    }
    Err(other_history(&catalogue.store, &format!("the source lacks the removal at position {end}")))
}

/// Checks that the source, which ends at `position`, has an entry as the backup has it.
fn check_same(
    store: &Store,
    stored: Option<&LogEntry>,
    found: Option<&LogEntry>,
    position: u64,
) -> Result<(), Error> {
    let differs = |stored: &&LogEntry| !found.is_some_and(|found| found.is_copy_of(stored));
    let Some(LogEntry { index, .. }) = stored.filter(differs) else { return Ok(()) };
    let difference = match found {
        Some(_) => format!("entry {index} differs"),
        None => format!("it has entry {index}, but the source ends with entry {position}"),
    };
    Err(other_history(store, &difference))
}

fn other_history(store: &Store, difference: &str) -> Error {
    let detail = format!(
        "{} contains another history of this database: {difference}. The source is an older copy \
         of the database's directory, or was started from one; check that it is the right one, and \
         then back it up to a new location",
        store.location()
    );
    Error::new(ErrorCode::OffsetMismatch, detail)
}
