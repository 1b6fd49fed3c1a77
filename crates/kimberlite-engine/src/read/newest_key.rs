//! Provides a tenant's newest [erasable key](super::findings_keys), and stores one if it has none.

use kimberlite_wire::{Error, ErrorCode};

use super::findings_keys;
use super::read_path::ReadPath;

impl ReadPath {
    /// Returns the key's text. It fails if none can be stored, as in a read-only database.
    pub(crate) async fn newest_key(&self, tenant_id: u64) -> Result<String, Error> {
        let requests = || self.applied.catalogue().tenant(tenant_id)?.requests.clone();
        // Searching past the subjects of open requests costs more than adding a key after them.
        let first = requests().map_or(0, |stream| stream.head().0.saturating_sub(1));
        let newest = || {
            let stream = requests()?;
            findings_keys::texts(&self.loader, &stream, first..stream.head().0).pop()
        };
        if let Some(key) = newest() {
            return Ok(key);
        }
        self.audit.store_key(tenant_id, findings_keys::generate()?).await?;
        newest().ok_or_else(|| {
            Error::new(ErrorCode::Storage, "cannot read the key that was just stored; try again")
        })
    }
}
