//! Decides when a backup run reports to its database.

use std::time::{Duration, Instant};

use kimberlite_wire::{BackupState, Error};

use crate::catalogue::Catalogue;
use crate::copier::Copier;
use crate::layout::{Generation, hex};
use crate::report::{describe, mark_clean};
use crate::source::Source;

/// A continuous backup reports new events after this many intervals.
const REPORT_INTERVALS: u32 = 60;

/// Reports for one run.
#[derive(Default)]
pub(crate) struct Reporter {
    /// The position and the time of the last report; `None` before the first.
    reported: Option<(u64, Instant)>,
    /// The last description, with the names that the backup's top directories had before it.
    described: Option<(Vec<String>, BackupState)>,
}

impl Reporter {
    /// A generation is reported before the run adds any entry to it. `stored` is the last entry
    /// of any generation.
    pub(crate) async fn start(
        source: &mut Source,
        copier: &Copier,
        stored: u64,
    ) -> Result<(), Error> {
        let Catalogue { store, generation, .. } = &copier.catalogue;
        // Lost objects may only be hidden, and still contain what was removed since.
        if copier.catalogue.end() == 0 && source.gap.is_none() {
            mark_clean(store, *generation, source.clean_through().await?).await?;
        }
        // A database that cannot record anything needs its backup most, so the run stores its
        // entries first. It fails if its next report fails too.
        if let Err(error) = source.report(describe(store, *generation, stored)).await {
            tracing::info!(%error, "cannot report the start of the run");
            store.take_permanent_failure();
        }
        Ok(())
    }

    /// Reports at the first call, after new removals, and periodically after new events. The copier
    /// must have stored all its entries.
    pub(crate) async fn update(
        &mut self,
        source: &mut Source,
        copier: &Copier,
        interval: Duration,
    ) -> Result<(), Error> {
        let is_outdated = |(position, at): (u64, Instant)| {
            copier.erasures.end().min(copier.position()) > position
                || (copier.last_with_events > position
                    && at.elapsed() / REPORT_INTERVALS >= interval)
        };
        if !self.reported.is_none_or(is_outdated) {
            return Ok(());
        }
        let position = copier.position();
        self.reported = Some((position, Instant::now()));
        let result = source.report(self.describe(&copier.catalogue, position)).await;
        result.or_else(|error| source.tolerate_unreported(error, position))
    }

    /// Describes the generations again only after one was added or deleted, so that a periodic
    /// report takes two requests.
    async fn describe(&mut self, written: &Catalogue, position: u64) -> Result<BackupState, Error> {
        let Catalogue { store, generation, .. } = written;
        let mut names = Vec::new();
        for path in [hex(&generation.log_id), Generation::parent(&generation.log_id)] {
            names.extend(store.list(&path).await?.into_keys());
        }
        let report = match self.described.take() {
            Some((before, report)) if before == names => report,
            _ => describe(store, *generation, position).await?,
        };
        self.described = Some((names, report.clone()));
        Ok(BackupState { last_removal: position, ..report })
    }
}
