//! Makes a key conversion wait for compaction. Otherwise, it would copy removed events under the
//! new key, and destroying the old key would leave them readable in freed disk blocks.

use std::sync::{Arc, Weak};

use kimberlite_wire::{Error, ErrorCode};

use super::compactor::Compactor;
use crate::encryption::converter::ConversionGate;
use crate::encryption::disk::EncryptedDisk;
use crate::format::file_names::{self, RESERVE, SPARE};
use crate::index::run_state::CopyGate;

struct CompactionGate<F> {
    compactor: Weak<Compactor>,
    start: F,
}

impl Compactor {
    /// Keeps the log's disk from converting files that may contain removed events, until the log
    /// closes. A conversion that has to wait makes all removals due, and calls `start`.
    pub fn precede_conversion(
        self: &Arc<Compactor>,
        disk: &EncryptedDisk,
        start: impl Fn() + Send + 'static,
    ) {
        self.encrypted_disk.get_or_init(|| disk.clone());
        self.index.set_copy_gate(Arc::new(Arc::downgrade(self)));
        disk.set_gate(Box::new(CompactionGate { compactor: Arc::downgrade(self), start }));
    }
}

impl CopyGate for Weak<Compactor> {
    fn is_closed(&self) -> bool {
        self.upgrade().is_some_and(|it| it.would_reencrypt(it.status().compacted_through))
    }
}

impl<F: Fn() + Send> ConversionGate for CompactionGate<F> {
    fn admits(&self, name: &str) -> bool {
        let Some(compactor) = self.compactor.upgrade() else { return false };
        let position = compactor.removals.last_position();
        let is_later = |segment| segment > compactor.index.segment_to_search(position);
        position <= compactor.status().compacted_through
            || [SPARE, RESERVE].contains(&name)
            || file_names::segment_number(name).is_some_and(is_later)
    }

    fn request_opening(&self) -> Error {
        let mut detail = "the conversion waits until removed events are compacted".to_owned();
        if let Some(compactor) = self.compactor.upgrade() {
            compactor.request(compactor.removals.last_position());
            (self.start)();
            detail.extend(compactor.status().obstacle.map(|why| format!(": {}", why.detail)));
        }
        Error::new(ErrorCode::Storage, detail)
    }
}
