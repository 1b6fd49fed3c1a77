//! Decides when a backup run reports to its database.

use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};

use crate::copier::Copier;
use crate::report::{describe, mark_clean};
use crate::source::Source;

/// A continuous backup reports new events after this many intervals.
const REPORT_INTERVALS: u32 = 60;

/// Reports for one run.
#[derive(Default)]
pub(crate) struct Reporter {
    /// The position and the time of the last report; `None` while a report is due.
    reported: Option<(u64, Instant)>,
}

impl Reporter {
    /// A generation is reported before the run adds any entry to it. `stored` is the last entry
    /// of any generation.
    pub(crate) async fn start(
        source: &mut Source,
        copier: &Copier,
        stored: u64,
    ) -> Result<(), Error> {
        let catalogue = &copier.catalogue;
        // Lost objects may only be hidden, and still contain what was removed since.
        if catalogue.end() == 0 && source.gap.is_none() {
            let position = source.clean_through().await?;
            mark_clean(&catalogue.store, catalogue.generation, position).await?;
        }
        Reporter::default().report(source, copier, stored).await;
        Ok(())
    }

    /// Reports at the first call, after new removals, and periodically after new events. The copier
    /// must have stored all its entries.
    pub(crate) async fn update(
        &mut self,
        source: &mut Source,
        copier: &Copier,
        interval: Duration,
    ) {
        let is_outdated = |(position, at): (u64, Instant)| {
            copier.erasures.end().min(copier.position()) > position
                || (copier.last_with_events > position
                    && at.elapsed() / REPORT_INTERVALS >= interval)
        };
        if self.reported.is_none_or(is_outdated) {
            self.report(source, copier, copier.position()).await;
        }
    }

    /// A failure must not stop the backup.
    async fn report(&mut self, source: &mut Source, copier: &Copier, position: u64) {
        self.reported = Some((position, Instant::now()));
        let report = describe(&copier.catalogue.store, copier.catalogue.generation, position);
        if let Err(error) = source.report(report).await {
            self.reported.take_if(|_| error.is_retryable() || error.code == ErrorCode::Timeout);
        }
    }
}
