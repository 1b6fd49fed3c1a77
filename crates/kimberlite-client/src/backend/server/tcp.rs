//! Resolves a host and opens a TCP connection to it.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kimberlite_wire::endpoint::Endpoint;
use kimberlite_wire::{Error, ErrorCode};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::address::ServerAddress;

/// If one of a host's addresses does not answer, the next is tried as well after this long.
const STAGGER: Duration = Duration::from_millis(250);

/// Connects to a host. The error does not repeat the address, which the session adds.
pub(super) async fn open_tcp(address: &ServerAddress) -> Result<TcpStream, Error> {
    if let Ok(ip) = address.host.parse::<IpAddr>() {
        let target = SocketAddr::new(ip, address.port);
        return TcpStream::connect(target).await.map_err(|e| failed(e.to_string()));
    }
    connect(resolve(address).await?).await
}

/// All addresses of a host, IPv4 and IPv6 in turns.
async fn resolve(address: &ServerAddress) -> Result<VecDeque<SocketAddr>, Error> {
    let found = tokio::net::lookup_host((address.host.as_str(), address.port)).await;
    let found = found.map_err(|e| failed(format!("{} cannot be resolved: {e}", address.host)))?;
    let (mut first, mut other): (VecDeque<_>, VecDeque<_>) = (VecDeque::new(), VecDeque::new());
    // `localhost` is exempt from TLS only as long as the resolver keeps it on this machine.
    let must_be_local = !address.tls && Endpoint::of(&address.host).is_loopback();
    for ip in found.filter(|at| !must_be_local || at.ip().to_canonical().is_loopback()) {
        let same = first.front().is_none_or(|one: &SocketAddr| one.is_ipv4() == ip.is_ipv4());
        if same { first.push_back(ip) } else { other.push_back(ip) }
    }
    let mut mixed = VecDeque::new();
    while !(first.is_empty() && other.is_empty()) {
        mixed.extend(first.pop_front());
        mixed.extend(other.pop_front());
    }
    if mixed.is_empty() {
        return Err(failed(format!("{} has no address", address.host)));
    }
    Ok(mixed)
}

/// Connects to the first address that answers. The attempts begin in order.
async fn connect(mut targets: VecDeque<SocketAddr>) -> Result<TcpStream, Error> {
    let mut attempts = JoinSet::new();
    let mut causes = Vec::new();
    loop {
        if let Some(target) = targets.pop_front() {
            attempts.spawn(async move {
                TcpStream::connect(target).await.map_err(|e| format!("{target}: {e}"))
            });
        }
        let wait = if targets.is_empty() { Duration::MAX } else { STAGGER };
        match timeout(wait, attempts.join_next()).await {
            // Starts the next attempt while the earlier ones go on.
            Err(_) => {}
            Ok(Some(Ok(Ok(tcp)))) => return Ok(tcp),
            Ok(Some(Ok(Err(cause)))) => causes.push(cause),
            Ok(Some(Err(e))) => causes.push(e.to_string()),
            Ok(None) if targets.is_empty() => return Err(failed(causes.join("; "))),
            Ok(None) => {}
        }
    }
}

/// CONNECTION_FAILED.
pub(super) fn failed(detail: String) -> Error {
    Error::new(ErrorCode::ConnectionFailed, detail)
}
