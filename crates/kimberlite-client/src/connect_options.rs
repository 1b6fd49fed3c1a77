//! The client options that concern files and opening, which the session's [`ClientOptions`] lack.

use std::path::PathBuf;

#[cfg(feature = "embedded")]
use kimberlite_local::KeySource;
use kimberlite_local::KeySources;
use kimberlite_wire::{ClientOptions, Error};

/// Additional options for [`Client::connect_with`](crate::Client::connect_with).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectOptions {
    pub(crate) token_file: Option<PathBuf>,
    pub(crate) must_exist: bool,
    pub(crate) on_first_use: bool,
    pub(crate) keys: KeySources,
}

impl ConnectOptions {
    /// Reads the token from a file, and switches to a new one when the file changes. Embedded
    /// databases ignore the file.
    pub fn token_file(mut self, path: impl Into<PathBuf>) -> ConnectOptions {
        self.token_file = Some(path.into());
        self
    }

    /// Fails with STORAGE if an embedded database does not exist, and with TENANT_NOT_FOUND if it
    /// lacks the tenant, instead of creating them.
    pub fn fail_if_missing(mut self) -> ConnectOptions {
        self.must_exist = true;
        self
    }

    /// Returns the client without contacting a server. Its calls then wait for a connection until
    /// their deadlines. An embedded database still opens at once.
    pub fn connect_on_first_use(mut self) -> ConnectOptions {
        self.on_first_use = true;
        self
    }

    /// Reads the keys of an embedded database from these sources, instead of its address's
    /// `key_file` and `signing_key_file`. Unlike an address, a source can run a command.
    #[cfg(feature = "embedded")]
    pub fn key_sources(
        mut self,
        data: Option<KeySource>,
        signing: Option<KeySource>,
    ) -> ConnectOptions {
        self.keys = KeySources { data, signing };
        self
    }

    /// Sets any string or boolean option by name, here or in `base`. INVALID_ARGUMENT names an
    /// unknown option or the valid values.
    pub fn set_string(
        &mut self,
        base: &mut ClientOptions,
        name: &str,
        value: &str,
    ) -> Result<(), Error> {
        match (name, value) {
            ("token_file", _) => self.token_file = (!value.is_empty()).then(|| value.into()),
            ("if_missing", "" | "create" | "fail") => self.must_exist = value == "fail",
            ("if_missing", _) => return Err(Error::invalid("if_missing must be create or fail")),
            ("connect_on_first_use", "true" | "false") => self.on_first_use = value == "true",
            ("connect_on_first_use", _) => {
                return Err(Error::invalid("connect_on_first_use must be true or false"));
            }
            _ => return base.set_string(name, value),
        }
        Ok(())
    }
}
