//! Ports that stay free while their server is down.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;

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
        let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
        let reserve = |guard: u16| {
            let ports = Ports { first: guard + 1, _guard: bind(guard).ok()? };
            (ports.first..guard + BLOCK).all(|port| bind(port).is_ok()).then_some(ports)
        };
        let found = RANGE.step_by(BLOCK.into()).find_map(reserve);
        found.ok_or_else(|| format!("no {BLOCK} ports in a row are free in {RANGE:?}"))
    }

    pub(crate) fn address(&self, index: usize) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.first + index as u16).into()
    }
}

/// An address that no other test takes for as long as this process runs.
pub fn reserve_address() -> Result<String, String> {
    Ok(Box::leak(Box::new(Ports::reserve()?)).address(0).to_string())
}
