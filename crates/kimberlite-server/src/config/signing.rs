//! The `[signing]` section.

use std::fmt;
use std::path::PathBuf;

use kimberlite_crypto::KeySource;
use kimberlite_proof::Signer;
use kimberlite_wire::Error;
use serde::{Deserialize, Serialize};

use super::ServerConfig;

/// The keys that sign checkpoints and proofs. Set `key_file` or `key_command` to enable signing.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct SigningConfig {
    /// The file with the private keys, one per line.
    pub key_file: PathBuf,
    /// A program that prints the keys, and its arguments.
    pub key_command: Vec<String>,
}

/// A command's arguments may be secret.
impl fmt::Debug for SigningConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SigningConfig").field(&self.source()).finish()
    }
}

impl SigningConfig {
    pub(super) fn source(&self) -> Result<Option<KeySource>, Error> {
        KeySource::from_settings(&self.key_file, &self.key_command).map_err(in_section)
    }

    /// Reads the keys. A read-only server never signs, so it needs no access to them.
    pub(crate) fn load(&self, config: &ServerConfig) -> Result<Vec<Signer>, Error> {
        let Some(source) = self.source()?.filter(|_| !config.read_only) else {
            return Ok(Vec::new());
        };
        if !config.memory {
            source.check_outside(&config.data_dir).map_err(in_section)?;
        }
        source.read().and_then(|text| Signer::parse_list(&text)).map_err(in_section)
    }
}

fn in_section(error: Error) -> Error {
    error.with_context("[signing]")
}
