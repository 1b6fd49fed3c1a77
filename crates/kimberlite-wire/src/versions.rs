//! Which clients and servers this release works with.

use crate::error::Error;
use crate::generated_contract::{ErrorCode, MINIMUM_PROTOCOL_VERSION, PROTOCOL_VERSION};
use crate::generated_messages::{HelloRequest, HelloResponse};

/// The oldest release whose clients, servers and members work with this one.
pub const OLDEST_RELEASE: &str = "0.1.1";

/// Every build before [`OLDEST_RELEASE`] reports this version. The last of them speaks protocol 5,
/// so the protocol version alone does not exclude it.
const UNSUPPORTED_RELEASE: &str = "0.1.0";

/// The default `client_name` of the CLI and of every SDK starts with this. Any other client numbers
/// its own versions.
const OWN_CLIENT_PREFIX: &str = "kimberlite-";

/// VERSION_MISMATCH if a server must reject this client.
pub fn check_client(hello: &HelloRequest) -> Result<(), Error> {
    let is_own = hello.client_name.starts_with(OWN_CLIENT_PREFIX);
    let release = is_own.then_some(hello.client_version.as_str());
    check_age("client", hello.protocol_version, release)
}

/// VERSION_MISMATCH if a client must reject this server.
pub(crate) fn check_server(welcome: &HelloResponse) -> Result<(), Error> {
    let version = welcome.protocol_version;
    if version > PROTOCOL_VERSION {
        let detail = format!(
            "the server selected protocol version {version}, but this client supports at most \
             {PROTOCOL_VERSION}; upgrade the client"
        );
        return Err(Error::new(ErrorCode::VersionMismatch, detail));
    }
    check_age("server", version, Some(&welcome.server_version))
}

fn check_age(peer: &str, protocol_version: u16, release: Option<&str>) -> Result<(), Error> {
    let problem = if protocol_version < MINIMUM_PROTOCOL_VERSION {
        format!(
            "speaks protocol version {protocol_version}, but the minimum is \
             {MINIMUM_PROTOCOL_VERSION}"
        )
    } else if release == Some(UNSUPPORTED_RELEASE) {
        format!("is Kimberlite {UNSUPPORTED_RELEASE}, which is no longer supported")
    } else {
        return Ok(());
    };
    let detail =
        format!("the {peer} {problem}; upgrade the {peer} to Kimberlite {OLDEST_RELEASE} or later");
    Err(Error::new(ErrorCode::VersionMismatch, detail))
}
