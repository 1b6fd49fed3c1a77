//! Reloads the encryption keys in two steps, so that a rejected configuration changes nothing.

use kimberlite_crypto::KeyRing;
use kimberlite_engine::Engine;
use kimberlite_log::EncryptedDisk;
use kimberlite_wire::Error;

use crate::config::{EncryptionConfig, ServerConfig};

/// Keys that were read and validated, but are not in use yet.
pub(crate) struct KeyReload<'a> {
    disk: &'a EncryptedDisk,
    keys: KeyRing,
    bytes_per_second: u64,
}

impl<'a> KeyReload<'a> {
    /// `None` if the database is not encrypted.
    pub(crate) fn prepare(
        engine: &'a Engine,
        started_with: &ServerConfig,
        config: &EncryptionConfig,
    ) -> Result<Option<KeyReload<'a>>, Error> {
        match (engine.encrypted_disk(), config.load(started_with)?) {
            (None, None) => Ok(None),
            (Some(disk), Some(keys)) => {
                disk.check_keys(&keys)?;
                Ok(Some(KeyReload { disk, keys, bytes_per_second: config.bytes_per_second }))
            }
            (None, Some(_)) => {
                Err(Error::invalid("[encryption] was added; restart the server to apply this"))
            }
            (Some(_), None) => Err(Error::invalid(
                "[encryption] was removed, but the data directory is encrypted; add it again",
            )),
        }
    }

    pub(crate) fn apply(self) -> Result<(), Error> {
        self.disk.set_rate(self.bytes_per_second);
        self.disk.set_keys(self.keys)?;
        self.disk.start_conversion();
        Ok(())
    }
}
