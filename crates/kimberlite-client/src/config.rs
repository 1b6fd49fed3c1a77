//! The configuration of a client and the options of its calls.

use std::fmt;
use std::path::PathBuf;

use kimberlite_wire::constant::ANY_OFFSET;
use kimberlite_wire::{AtKind, ClientOptions, Error, limit};

use crate::address::{self, EmbeddedAddress, ServerAddress, Target};

/// How to reach a database, and as whom.
#[derive(Clone, PartialEq, Eq)]
pub struct Config {
    /// `host:port`, `host`, `tls://host:port` (ways to one database, tried in order; one text
    /// may name several, separated by commas), or one of `embedded:<folder>`, `memory:`
    /// (private to the client), `memory:<name>` (shared within the process until its last client
    /// closes). A folder may begin with `~/`, the home folder.
    /// A bare host uses TLS except on loopback; `tcp://` opts out.
    pub addresses: Vec<String>,
    /// The tenant; not 0.
    pub tenant_id: u64,
    /// The token; embedded databases ignore it.
    pub auth_token: Option<String>,
    /// Deadlines, limits and TLS.
    pub options: ClientOptions,
}

impl Config {
    /// A configuration for tenant 1, without a token, with every option at its default.
    pub fn new<I>(addresses: I) -> Config
    where
        I: IntoIterator,
        I::Item: Into<String>,
    {
        Config {
            addresses: addresses.into_iter().map(Into::into).collect(),
            tenant_id: 1,
            auth_token: None,
            options: ClientOptions::default(),
        }
    }

    /// Names the tenant.
    pub fn tenant(mut self, tenant_id: u64) -> Config {
        self.tenant_id = tenant_id;
        self
    }

    /// Sets the token.
    pub fn token(mut self, token: impl Into<String>) -> Config {
        self.auth_token = Some(token.into());
        self
    }

    /// Replaces the options.
    pub fn options(mut self, options: ClientOptions) -> Config {
        self.options = options;
        self
    }

    /// Sets the default deadline of calls, in milliseconds.
    pub fn timeout_ms(mut self, timeout_ms: u64) -> Config {
        self.options.timeout_ms = timeout_ms;
        self
    }

    /// Sets how long connecting may take in total, in milliseconds.
    pub fn connect_timeout_ms(mut self, connect_timeout_ms: u64) -> Config {
        self.options.connect_timeout_ms = connect_timeout_ms;
        self
    }

    /// Names a PEM file of certificate authorities for TLS connections.
    pub fn tls_ca_file(mut self, path: impl Into<String>) -> Config {
        self.options.tls_ca_file = path.into();
        self
    }

    /// Names the PEM files of the client's certificate chain and of its private key.
    pub fn tls_client_cert(mut self, cert: impl Into<String>, key: impl Into<String>) -> Config {
        self.options.tls_client_cert_file = cert.into();
        self.options.tls_client_key_file = key.into();
        self
    }

    /// Sets the name that the server's certificate must carry, if it is not the host of the
    /// address.
    pub fn tls_server_name(mut self, name: impl Into<String>) -> Config {
        self.options.tls_server_name = name.into();
        self
    }

    /// The folder of the embedded database that the addresses name; `None` for servers and
    /// databases in memory. INVALID_ARGUMENT for invalid addresses.
    pub fn folder(&self) -> Result<Option<PathBuf>, Error> {
        Ok(match address::parse(&self.addresses)? {
            Target::Embedded(
                EmbeddedAddress::Folder(folder) | EmbeddedAddress::ReadOnlyFolder(folder),
                _,
            ) => Some(folder),
            _ => None,
        })
    }

    /// The file that an embedded address names with `?key_file=`. INVALID_ARGUMENT for invalid
    /// addresses.
    pub fn key_file(&self) -> Result<Option<PathBuf>, Error> {
        Ok(match address::parse(&self.addresses)? {
            Target::Embedded(_, parameters) => parameters.key_file,
            Target::Servers(_) => None,
        })
    }

    /// Whether the addresses name a folder with `?read_only=true`.
    pub fn is_read_only(&self) -> bool {
        let target = address::parse(&self.addresses);
        matches!(target, Ok(Target::Embedded(EmbeddedAddress::ReadOnlyFolder(_), _)))
    }

    /// Whether the addresses name an embedded database with `?allow_removal=true`.
    pub fn allows_removal(&self) -> bool {
        let target = address::parse(&self.addresses);
        matches!(target, Ok(Target::Embedded(_, parameters)) if parameters.allow_removal)
    }

    /// Whether any address is a server that is reached over TLS.
    #[doc(hidden)]
    pub fn uses_tls(&self) -> bool {
        let target = address::parse(&self.addresses);
        matches!(target, Ok(Target::Servers(servers)) if servers.iter().any(|server| server.tls))
    }

    /// This configuration for only the member whose `client_address` is `named`. It never has less
    /// protection: INVALID_ARGUMENT for a member without TLS whose host is not configured.
    #[doc(hidden)]
    pub fn for_member(&self, named: &str) -> Result<Config, Error> {
        let addresses = vec![address::member_address(&self.addresses, named)?];
        Ok(Config { addresses, ..self.clone() })
    }

    /// INVALID_ARGUMENT or LIMIT_EXCEEDED for values that no database accepts.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.tenant_id == 0 {
            return Err(Error::invalid("tenant_id is 0; tenants are numbered from 1"));
        }
        let token_bytes = self.auth_token.as_ref().map_or(0, String::len) as u64;
        if token_bytes > limit::TOKEN_BYTES {
            return Err(Error::limit(
                "the length of auth_token in bytes",
                token_bytes,
                limit::TOKEN_BYTES,
            ));
        }
        self.options.check()?;
        self.check_client_certificate()
    }

    /// INVALID_ARGUMENT for a certificate without its key, or the reverse.
    fn check_client_certificate(&self) -> Result<(), Error> {
        let ClientOptions { tls_client_cert_file: cert, tls_client_key_file: key, .. } =
            &self.options;
        let (given, missing) = match (cert.is_empty(), key.is_empty()) {
            (false, true) => ("tls_client_cert_file", "tls_client_key_file"),
            (true, false) => ("tls_client_key_file", "tls_client_cert_file"),
            _ => return Ok(()),
        };
        Err(Error::invalid(format!("{given} is given, but {missing} is not; give both or neither")))
    }

    /// INVALID_ARGUMENT if TLS options are given but no server is reached over TLS: the caller
    /// would believe that the connection is protected.
    pub(crate) fn check_tls_is_used(&self, servers: &[ServerAddress]) -> Result<(), Error> {
        if servers.iter().any(|server| server.tls) {
            return Ok(());
        }
        let options = &self.options;
        let given = [
            ("tls_ca_file", &options.tls_ca_file),
            ("tls_client_cert_file", &options.tls_client_cert_file),
            ("tls_server_name", &options.tls_server_name),
        ];
        match given.iter().find(|(_, value)| !value.is_empty()) {
            None => Ok(()),
            Some((name, _)) => Err(Error::invalid(format!(
                "{name} is given, but no address uses TLS; put tls:// before the address, or \
                 remove the option"
            ))),
        }
    }
}

impl From<&str> for Config {
    /// One address, tenant 1, no token.
    fn from(address: &str) -> Config {
        Config::new([address])
    }
}

impl fmt::Debug for Config {
    /// Shows whether there is a token, but neither the token nor a password in an address.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let redacted = |address: &String| address::redacted(address);
        f.debug_struct("Config")
            .field("addresses", &self.addresses.iter().map(redacted).collect::<Vec<_>>())
            .field("tenant_id", &self.tenant_id)
            .field("auth_token", &self.auth_token.as_ref().map(|_| "<hidden>"))
            .field("options", &self.options)
            .finish()
    }
}

/// Options of one call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallOptions {
    /// The call's deadline in milliseconds; `None` takes `ClientOptions::timeout_ms`.
    pub timeout_ms: Option<u64>,
    /// A read or query must reflect at least this position, which an append or another read
    /// returned.
    pub min_position: u64,
    /// Allows a member that may lag behind to answer a read or query.
    pub stale: bool,
}

impl CallOptions {
    /// Options that only set the deadline.
    pub const fn timeout_ms(timeout_ms: u64) -> CallOptions {
        CallOptions { timeout_ms: Some(timeout_ms), min_position: 0, stale: false }
    }
}

/// The offset that the first event of an append must get.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExpectedOffset {
    /// The stream's next offset, whatever it is.
    #[default]
    Any,
    /// Exactly this offset; otherwise the append fails with OFFSET_MISMATCH.
    Exact(u64),
}

impl ExpectedOffset {
    /// Its number on the wire and in C: 2^64 - 1 stands for any.
    pub const fn number(self) -> u64 {
        match self {
            ExpectedOffset::Any => ANY_OFFSET,
            ExpectedOffset::Exact(offset) => offset,
        }
    }

    /// Its number; INVALID_ARGUMENT for an exact offset that would be taken for any.
    pub(crate) fn checked(self) -> Result<u64, Error> {
        if self == ExpectedOffset::Exact(ANY_OFFSET) {
            let detail = format!("expected_offset is {ANY_OFFSET}; no stream is that long");
            return Err(Error::invalid(detail));
        }
        Ok(self.number())
    }

    /// The expectation with this number.
    pub const fn from_number(number: u64) -> ExpectedOffset {
        if number == ANY_OFFSET { ExpectedOffset::Any } else { ExpectedOffset::Exact(number) }
    }
}

/// The state of the database that a query sees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum At {
    /// The newest.
    #[default]
    Now,
    /// As of a position.
    Position(u64),
    /// As of a time, in nanoseconds since the Unix epoch.
    TimestampNs(u64),
}

impl At {
    pub(crate) const fn parts(self) -> (AtKind, u64) {
        match self {
            At::Now => (AtKind::Now, 0),
            At::Position(position) => (AtKind::Position, position),
            At::TimestampNs(timestamp_ns) => (AtKind::Timestamp, timestamp_ns),
        }
    }
}
