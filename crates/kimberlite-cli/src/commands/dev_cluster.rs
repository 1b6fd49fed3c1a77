//! The members of `kimberlite dev --members`: their ports, folders and certificates, and their
//! start.

use std::io::Write;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};
use std::path::Path;
use std::time::{Duration, Instant};

use kimberlite::{Client, Config, Error, MemberStatus};
use kimberlite_server::{ClusterConfig, Server, ServerConfig};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use crate::failure::{CliResult, Failure, exit};
use crate::output::private_files;

/// The file with the members' addresses for each other, one in each line. The cluster's log names
/// them too, so they stay the same from start to start.
const ADDRESSES_FILE: &str = "members.txt";
/// How long the members may take to form their cluster.
const FORM_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_PAUSE: Duration = Duration::from_millis(50);

/// Whether a folder holds the members of an earlier start.
pub(super) fn holds_members(folder: &Path) -> bool {
    folder.join(ADDRESSES_FILE).exists()
}

/// The configuration of each member, from that of a single server. Its folder gets a subfolder with
/// a new certificate for each of them. The first listens for clients at `first`.
pub(super) fn configs(
    single: &ServerConfig,
    first: SocketAddr,
    count: usize,
) -> CliResult<Vec<ServerConfig>> {
    let folder = single.data_dir.as_path();
    // Each port stays taken until all are chosen, so that no two are the same.
    let listeners = (0..count).map(|index| reserve(first, index)).collect::<CliResult<Vec<_>>>()?;
    let members = member_addresses(folder, first, count)?;
    let authority = authority().map_err(certificate_failure)?;
    let ca_file = folder.join("ca.pem");
    replace_file(&ca_file, &authority.pem())?;
    let mut configs = Vec::new();
    for (index, (_, clients)) in listeners.iter().enumerate() {
        let (address, own) = (members[index], folder.join(format!("member-{}", index + 1)));
        std::fs::create_dir_all(&own).map_err(|e| Failure::file(&own, &e))?;
        let cluster = ClusterConfig {
            members: members.iter().map(ToString::to_string).collect(),
            address: address.to_string(),
            client_address: clients.to_string(),
            certificate_file: own.join("member.pem"),
            key_file: own.join("member.key"),
            ca_file: ca_file.clone(),
            form_timeout_ms: FORM_TIMEOUT.as_millis() as u64,
            ..ClusterConfig::default()
        };
        let (certificate, key) = certificate(address, &authority).map_err(certificate_failure)?;
        replace_file(&cluster.certificate_file, &certificate)?;
        replace_file(&cluster.key_file, &key)?;
        let (listen, data_dir) = (vec![clients.to_string()], own.join("data"));
        let mut config = single.clone().with_data_dir(data_dir);
        config.listen = listen;
        config.cluster = cluster;
        configs.push(config);
    }
    Ok(configs)
}

/// The first member's address for clients; an IPv4 address if the host has both kinds.
pub(super) fn first_address(listen: &str) -> CliResult<SocketAddr> {
    let wrong = |why: &dyn std::fmt::Display| {
        Failure::usage(format!("--listen {listen:?}: {why}")).hint("write host:port")
    };
    let found = listen.to_socket_addrs().map_err(|e| wrong(&e))?;
    found.min_by_key(SocketAddr::is_ipv6).ok_or_else(|| wrong(&"the host has no address"))
}

/// Takes the port that is `index` after the first one, or a free one if that is 0.
fn reserve(first: SocketAddr, index: usize) -> CliResult<(TcpListener, SocketAddr)> {
    let port = if first.port() == 0 { 0 } else { usize::from(first.port()) + index };
    let taken = u16::try_from(port)
        .map_err(|_| std::io::Error::other("the highest port is 65535"))
        .and_then(|port| TcpListener::bind((first.ip(), port)))
        .and_then(|listener| listener.local_addr().map(|address| (listener, address)));
    taken.map_err(|e| {
        Failure::usage(format!("a member cannot listen on port {port} of {}: {e}", first.ip()))
            .hint("stop the program that uses the port, or use --listen 127.0.0.1:0 for free ones")
    })
}

/// The addresses of an earlier start, or else the ports after those for clients.
fn member_addresses(folder: &Path, first: SocketAddr, count: usize) -> CliResult<Vec<SocketAddr>> {
    let (file, name) = (folder.join(ADDRESSES_FILE), folder.display());
    if holds_members(folder) {
        let text = std::fs::read_to_string(&file).map_err(|e| Failure::file(&file, &e))?;
        let local = |line: &str| line.parse().ok().filter(|at: &SocketAddr| at.ip().is_loopback());
        let found: Vec<SocketAddr> =
            text.lines().map(local).collect::<Option<_>>().ok_or_else(|| {
                Failure::usage(format!(
                    "{} has a line that is not a loopback address",
                    file.display()
                ))
            })?;
        if found.len() != count {
            let message = format!("{name} holds {} members, not {count}", found.len());
            return Err(Failure::new(exit::CONFLICT, message)
                .hint("use the original --members, or another --data-dir"));
        }
        return Ok(found);
    }
    std::fs::create_dir_all(folder).map_err(|e| Failure::file(folder, &e))?;
    if std::fs::read_dir(folder).map_err(|e| Failure::file(folder, &e))?.next().is_some() {
        let message = format!("{name} is not empty, and holds no members of `kimberlite dev`");
        return Err(Failure::new(exit::CONFLICT, message).hint("use an empty --data-dir"));
    }
    let taken = (count..2 * count).map(|index| reserve(first, index));
    let taken = taken.collect::<CliResult<Vec<_>>>()?;
    replace_file(&file, &taken.iter().map(|(_, at)| format!("{at}\n")).collect::<String>())?;
    Ok(taken.into_iter().map(|(_, address)| address).collect())
}

/// A new authority, whose key is never stored.
fn authority() -> Result<CertifiedIssuer<'static, KeyPair>, rcgen::Error> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "kimberlite dev");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    CertifiedIssuer::self_signed(params, KeyPair::generate()?)
}

/// A member's certificate and key, in PEM.
fn certificate(
    address: SocketAddr,
    authority: &CertifiedIssuer<'_, KeyPair>,
) -> Result<(String, String), rcgen::Error> {
    let (params, key) = (CertificateParams::new([address.ip().to_string()])?, KeyPair::generate()?);
    Ok((params.signed_by(&key, authority)?.pem(), key.serialize_pem()))
}

fn certificate_failure(error: rcgen::Error) -> Failure {
    Failure::failed(format!("cannot create the members' certificates: {error}"))
}

/// Writes a file that only its owner can read.
fn replace_file(path: &Path, text: &str) -> CliResult<()> {
    let written = private_files::replace(path).and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|e| Failure::file(path, &e))
}

/// Starts all members at once, because each waits for the others. After a failure the command
/// ends, and with it the threads that still wait.
pub(super) async fn start(configs: Vec<ServerConfig>) -> CliResult<Vec<Server>> {
    let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
    for (index, config) in configs.into_iter().enumerate() {
        let sender = sender.clone();
        // Nobody receives after another member has failed.
        let start = move || drop(sender.send((index, Server::start(config))));
        std::thread::Builder::new()
            .spawn(start)
            .map_err(|e| Failure::failed(format!("cannot start a thread: {e}")))?;
    }
    drop(sender);
    let mut started = Vec::new();
    while let Some((index, server)) = receiver.recv().await {
        let failed = |e| Failure::from(e).during(format!("member {}", index + 1));
        started.push((index, server.map_err(failed)?));
    }
    started.sort_by_key(|(index, _)| *index);
    Ok(started.into_iter().map(|(_, server)| server).collect())
}

/// Waits until the cluster has a leader and its tenant, and all its members vote.
pub(super) async fn wait_until_formed(config: Config) -> CliResult<()> {
    let started = Instant::now();
    loop {
        match check_formed(&config).await {
            Ok(()) => return Ok(()),
            Err(e) if !e.is_retryable() || started.elapsed() > FORM_TIMEOUT => {
                return Err(Failure::from(e).during("forming the cluster"));
            }
            Err(_) => tokio::time::sleep(POLL_PAUSE).await,
        }
    }
}

async fn check_formed(config: &Config) -> Result<(), Error> {
    let status = Client::connect(config.clone()).await?.cluster_status().await?;
    // One that was added by hand may be away.
    let is_ready = |member: &MemberStatus| {
        member.is_voter || !config.addresses.contains(&member.client_address)
    };
    if status.leader_id != 0 && status.members.iter().all(is_ready) {
        return Ok(());
    }
    Err(Error::new(kimberlite::ErrorCode::ClusterUnavailable, "not all members vote"))
}
