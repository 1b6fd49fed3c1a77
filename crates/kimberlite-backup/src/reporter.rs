//! Decides when a backup run reports to its database.

use kimberlite_wire::{Error, ErrorCode};

use crate::copier::Copier;
use crate::report::{describe, mark_clean};
use crate::source::Source;

/// Reports for one run.
pub(crate) struct Reporter {
    /// The newest removal in the last report; `None` while a report is due.
    reported: Option<u64>,
}

impl Reporter {
    /// A generation is reported before the run adds any entry to it.
    pub(crate) async fn start(source: &mut Source, copier: &Copier) -> Result<Reporter, Error> {
        let catalogue = &copier.catalogue;
        if catalogue.end() == 0 {
            let position = source.clean_through().await?;
            mark_clean(&catalogue.store, catalogue.generation, position).await?;
        }
        Reporter { reported: None }.update(source, copier).await;
        Ok(Reporter { reported: None })
    }

    /// Reports at the first call, and after new removals. A failure must not stop the backup.
    pub(crate) async fn update(&mut self, source: &mut Source, copier: &Copier) {
        let last_removal = copier.erasures.end();
        if self.reported.replace(last_removal) == Some(last_removal) {
            return;
        }
        let (store, generation) = (&copier.catalogue.store, copier.catalogue.generation);
        let report = describe(store, generation, last_removal);
        if let Err(error) = source.report(report).await {
            self.reported.take_if(|_| error.is_retryable() || error.code == ErrorCode::Timeout);
        }
    }
}
