//! The `[encryption]` section.

use std::fmt;
use std::path::PathBuf;

use kimberlite_crypto::{KeyRing, KeySource};
use kimberlite_log::EncryptedDisk;
use kimberlite_wire::Error;
use serde::{Deserialize, Serialize};

use super::ServerConfig;
use super::problems::Problems;

const MIN_BYTES_PER_SECOND: u64 = 100_000;

/// Encryption of the data directory. It is enabled if `key_file` or `key_command` is set.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct EncryptionConfig {
    /// The file with the key list.
    pub key_file: PathBuf,
    /// A program that prints the key list, and its arguments.
    pub key_command: Vec<String>,
    /// The maximum rate at which existing files are converted to the first key.
    pub bytes_per_second: u64,
}

impl Default for EncryptionConfig {
    fn default() -> EncryptionConfig {
        let bytes_per_second = EncryptedDisk::DEFAULT_BYTES_PER_SECOND;
        EncryptionConfig { key_file: PathBuf::new(), key_command: Vec::new(), bytes_per_second }
    }
}

/// A command's arguments may be secret.
impl fmt::Debug for EncryptionConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("EncryptionConfig")
            .field(&self.source())
            .field(&self.bytes_per_second)
            .finish()
    }
}

impl EncryptionConfig {
    pub(super) fn is_default(&self) -> bool {
        *self == EncryptionConfig::default()
    }

    pub(super) fn source(&self) -> Result<Option<KeySource>, Error> {
        KeySource::from_settings(&self.key_file, &self.key_command).map_err(in_section)
    }

    pub(super) fn find_problems(&self, config: &ServerConfig, problems: &mut Problems) {
        if let Some(Some(source)) = problems.note(self.source()) {
            problems.note(source.check_outside(&config.data_dir).map_err(in_section));
        }
        if self.bytes_per_second < MIN_BYTES_PER_SECOND {
            problems.add(format!(
                "encryption.bytes_per_second is {}; it must be at least {MIN_BYTES_PER_SECOND}",
                self.bytes_per_second
            ));
        }
    }

    /// Reads the keys. A database in memory has no files, and needs none.
    pub(crate) fn load(&self, config: &ServerConfig) -> Result<Option<KeyRing>, Error> {
        let source = self.source()?.filter(|_| !config.memory);
        source.as_ref().map(KeyRing::load).transpose().map_err(in_section)
    }
}

fn in_section(error: Error) -> Error {
    error.with_context("[encryption]")
}
