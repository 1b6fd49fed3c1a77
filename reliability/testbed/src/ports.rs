//! Ports that stay free while their server is down.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, ToSocketAddrs};
use std::ops::Range;

use crate::wait::{TIMEOUT, poll};

/// Below the ports that systems hand out by themselves, one of which any connection could take.
const RANGE: Range<u16> = 20_000..32_000;
const BLOCK: u16 = 10;

/// Nine ports. Listening on the one before them keeps other test clusters away.
pub(crate) struct Ports {
    first: u16,
    _guard: TcpListener,
}

impl Ports {
    pub(crate) fn reserve() -> Result<Ports, String> {
        let reserve = |guard: u16| {
            let _guard = TcpListener::bind((Ipv4Addr::LOCALHOST, guard)).ok()?;
            let ports = Ports { first: guard + 1, _guard };
            let mut others = ports.first..guard + BLOCK;
            others.all(|port| is_free((Ipv4Addr::LOCALHOST, port))).then_some(ports)
        };
        let found = RANGE.step_by(BLOCK.into()).find_map(reserve);
        found.ok_or_else(|| format!("no {BLOCK} ports in a row are free in {RANGE:?}"))
    }

    pub(crate) fn address(&self, index: usize) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.first + index as u16).into()
    }
}

/// Whether a server could listen there.
fn is_free(address: impl ToSocketAddrs) -> bool {
    let probe = TcpListener::bind(address);
    // A child that another thread forks now would listen on until its exec, unless the socket is
    // shut down. Only Linux can do that to a listener.
    #[cfg(target_os = "linux")]
    let probe = probe.and_then(|listener| {
        let socket = std::net::TcpStream::from(std::os::fd::OwnedFd::from(listener));
        socket.shutdown(std::net::Shutdown::Both)
    });
    probe.is_ok()
}

/// Waits until a server of this process that has ended can be started again at its address. A child
/// that another thread has forked keeps the server's listener until its exec.
pub fn wait_until_free(address: &str) -> Result<(), String> {
    poll(|| is_free(address).then_some(()))
        .ok_or_else(|| format!("{address} is still in use after {} s", TIMEOUT.as_secs()))
}

/// An address that no other test takes for as long as this process runs, nor the eight ports after
/// it.
pub fn reserve_address() -> Result<String, String> {
    Ok(Box::leak(Box::new(Ports::reserve()?)).address(0).to_string())
}
