//! The arguments and results of opening a database, and the arguments of a call.

use std::borrow::Cow;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kimberlite_wire::{Actor, Request, Tagged};

/// A database in this process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EmbeddedAddress {
    /// In a folder.
    Folder(PathBuf),
    /// In a folder, which is neither locked nor written.
    ReadOnlyFolder(PathBuf),
    /// In memory, shared by all clients in the process that use this name.
    SharedMemory(String),
    /// In memory, for one client alone.
    PrivateMemory,
}

/// The parameters of an embedded address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EmbeddedParameters {
    /// Selects [`EmbeddedAddress::ReadOnlyFolder`].
    pub read_only: bool,
    /// The file with the encryption keys.
    pub key_file: Option<PathBuf>,
    /// The file with the signing keys.
    pub signing_key_file: Option<PathBuf>,
    /// Whether to compress complete segments, if the address says so.
    pub compression: Option<bool>,
    /// Whether the index holds copies of small events, if the address says so.
    pub index_copies: Option<bool>,
    /// Whether the client may erase and expire events.
    pub allow_removal: bool,
    /// Whether removal stays disabled until a call needs it.
    pub is_removal_lazy: bool,
}

/// How a client opens a database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenOptions {
    /// The database.
    pub address: EmbeddedAddress,
    /// The address's parameters.
    pub parameters: EmbeddedParameters,
    /// The client's tenant.
    pub tenant_id: u64,
    /// Whether a missing database or tenant is an error, instead of being created.
    pub must_exist: bool,
    /// How long to wait while another client opens or closes the same database.
    pub timeout: Duration,
}

/// Replacements for the key files of an address. Only programs that link the engine can set them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeySources {
    /// Replaces `key_file`.
    #[cfg(feature = "linked")]
    pub data: Option<kimberlite_engine::KeySource>,
    /// Replaces `signing_key_file`.
    #[cfg(feature = "linked")]
    pub signing: Option<kimberlite_engine::KeySource>,
}

/// The facts that a server would send in its response to `hello`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseIdentity {
    /// The id of the database's log.
    pub log_id: [u8; 16],
    /// The principal under which the client's calls are recorded.
    pub principal: String,
}

/// A request without its payload.
#[derive(Debug, PartialEq)]
pub struct Call<'a> {
    /// The person on whose behalf the request is made.
    pub actor: Option<Arc<Actor>>,
    /// The request's body. The engine library encodes it, and needs no copy.
    pub request: Cow<'a, Tagged<Request>>,
    /// The engine's timeout for the whole response.
    pub timeout: Duration,
    /// Whether the engine may commit on the calling thread.
    pub may_block: bool,
}
