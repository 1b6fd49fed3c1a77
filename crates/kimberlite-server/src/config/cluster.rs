//! The section `[cluster]`: its options, their checks, and the certificates of the links.

use std::path::PathBuf;

use kimberlite_cluster::{LinkTls, check_address};
use kimberlite_wire::{Error, pem};
use serde::{Deserialize, Serialize};

use super::problems::Problems;
use super::tls::{CertificateFile, read, read_certificates};

/// The most servers that can form a cluster.
const MAX_MEMBERS: usize = 15;
const MAX_CLIENT_ADDRESS_BYTES: usize = 270;

/// Makes a server one of several that keep the same database.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClusterConfig {
    /// The `address` of every server that forms the cluster, or that a new one asks for it; empty
    /// for a single node.
    pub members: Vec<String>,
    /// Where other members reach this one, `host:port`.
    pub address: String,
    /// Where it listens for them; empty for `address`.
    pub listen: String,
    /// Where clients reach this one; empty for the host of `address` with the port of `listen`.
    pub client_address: String,
    /// Passes writes on to the leader instead of sending clients there, and names no members to them.
    pub behind_balancer: bool,
    /// Its certificate chain for links between members, in PEM.
    pub certificate_file: PathBuf,
    /// The private key of that certificate.
    pub key_file: PathBuf,
    /// The CA of the members. Whoever has a certificate from it can read and change everything.
    pub ca_file: PathBuf,
    /// How long the leader may be silent, at most, before another member stands for election, in ms.
    pub election_timeout_ms: u64,
    /// How long a server that is not a member yet waits for the others, in ms.
    pub form_timeout_ms: u64,
}

impl Default for ClusterConfig {
    fn default() -> ClusterConfig {
        ClusterConfig {
            members: Vec::new(),
            address: String::new(),
            listen: String::new(),
            client_address: String::new(),
            behind_balancer: false,
            certificate_file: PathBuf::new(),
            key_file: PathBuf::new(),
            ca_file: PathBuf::new(),
            election_timeout_ms: 1_000,
            form_timeout_ms: 600_000,
        }
    }
}

impl ClusterConfig {
    /// Whether the server is to be a member.
    pub(crate) fn is_on(&self) -> bool {
        !self.members.is_empty()
    }

    pub(super) fn files(&self) -> [(&'static str, &PathBuf); 3] {
        [
            ("cluster.certificate_file", &self.certificate_file),
            ("cluster.key_file", &self.key_file),
            ("cluster.ca_file", &self.ca_file),
        ]
    }

    pub(super) fn find_problems(&self, is_in_memory: bool, problems: &mut Problems) {
        if !self.is_on() {
            if *self != ClusterConfig::default() {
                problems.add("cluster.members is empty; list the members, or remove [cluster]");
            }
            return;
        }
        if is_in_memory {
            problems.add("a member needs a data_dir, or it would forget its votes; remove memory");
        }
        let count = self.members.len();
        if count > MAX_MEMBERS {
            problems
                .add(format!("cluster.members has {count} addresses; give at most {MAX_MEMBERS}"));
        }
        let members = self.members.iter().map(|address| ("cluster.members", address));
        for (option, address) in members.chain([("cluster.address", &self.address)]) {
            if let Err(error) = check_address(address) {
                problems.add(format!("{option}: {}", error.detail));
            }
        }
        let client = &self.client_address;
        let plain = ["tls://", "tcp://"].iter().find_map(|scheme| client.strip_prefix(scheme));
        let plain = plain.unwrap_or(client);
        if !client.is_empty()
            && (check_address(plain).is_err() || client.len() > MAX_CLIENT_ADDRESS_BYTES)
        {
            problems.add(
                "cluster.client_address must be host:port, tls://host:port or tcp://host:port",
            );
        }
        for (option, _) in self.files().iter().filter(|(_, path)| path.as_os_str().is_empty()) {
            problems.add(format!("{option} is missing; links between members always use TLS"));
        }
    }

    /// Reads the files; `None` without a cluster. INVALID_ARGUMENT names the one that is unusable.
    pub(crate) fn load_tls(&self) -> Result<Option<(LinkTls, Vec<CertificateFile>)>, Error> {
        let [chain, key, authority] = self.files();
        if !self.is_on() {
            return Ok(None);
        }
        let mut files = Vec::new();
        let chain = read_certificates(chain.0, chain.1, &mut files)?;
        let key = read(key.0, key.1, pem::private_key)?;
        let authority = read_certificates(authority.0, authority.1, &mut files)?;
        Ok(Some((LinkTls::new(chain, key, authority, &self.address)?, files)))
    }

    /// Whether nothing is missing that [`ClusterConfig::load_tls`] needs.
    pub(super) fn is_complete(&self) -> bool {
        let has_files = self.files().iter().all(|(_, path)| !path.as_os_str().is_empty());
        has_files && check_address(&self.address).is_ok()
    }
}
