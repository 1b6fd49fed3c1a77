//! Binds resolved addresses and listens on them.

use std::io::ErrorKind;
use std::net::SocketAddr;

use kimberlite_wire::{Error, ErrorReason};
use tokio::net::{TcpListener, TcpSocket};

use crate::config::addresses::Endpoint;

/// Maximum number of connections waiting to be accepted.
const BACKLOG: u32 = 1_024;

/// Binds the endpoints without listening yet. If the first address of a name got a free port, its
/// other addresses use the same one.
pub(crate) fn bind(endpoints: &[Endpoint]) -> Result<Vec<TcpSocket>, Error> {
    let mut sockets = Vec::new();
    for endpoint in endpoints {
        let mut port = None;
        for (number, address) in endpoint.addresses.iter().enumerate() {
            let mut address = *address;
            let fixed = address.port() != 0;
            if let (0, Some(port)) = (address.port(), port) {
                address.set_port(port);
            }
            match bind_one(address) {
                Ok((socket, bound)) => {
                    port.get_or_insert(bound);
                    sockets.push(socket);
                }
                // If another program had the port on the other loopback address, clients of
                // `localhost` might reach that program.
                Err(error) if number == 0 || (fixed && error.kind() == ErrorKind::AddrInUse) => {
                    let Endpoint { option, text, .. } = endpoint;
                    let detail = format!("{option} {text:?}: cannot bind {address}: {error}");
                    return Err(listen_error(detail, &error));
                }
                Err(error) => tracing::debug!(%address, %error, "not listening on this address"),
            }
        }
    }
    Ok(sockets)
}

fn bind_one(address: SocketAddr) -> std::io::Result<(TcpSocket, u16)> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    }?;
    // This lets a restart bind the port while old connections linger. Windows allows that anyway,
    // and there the option would let this socket share a port that another one listens on.
    #[cfg(unix)]
    socket.set_reuseaddr(true)?;
    // `[::]` also takes IPv4, as it does by default on Linux and macOS.
    #[cfg(windows)]
    if address.is_ipv6() {
        socket2::SockRef::from(&socket).set_only_v6(false)?;
    }
    socket.bind(address)?;
    let port = socket.local_addr()?.port();
    Ok((socket, port))
}

/// Starts to listen on the bound sockets.
pub(crate) fn listen(sockets: Vec<TcpSocket>) -> Result<Vec<(TcpListener, SocketAddr)>, Error> {
    let listen = |socket: TcpSocket| {
        let listener = socket.listen(BACKLOG)?;
        let address = listener.local_addr()?;
        Ok((listener, address))
    };
    let failed = |e: std::io::Error| listen_error(format!("cannot listen: {e}"), &e);
    sockets.into_iter().map(|socket| listen(socket).map_err(failed)).collect()
}

fn listen_error(detail: String, cause: &std::io::Error) -> Error {
    match cause.kind() {
        ErrorKind::AddrInUse => Error::invalid(detail).with_reason(ErrorReason::AddressInUse),
        _ => Error::invalid(detail),
    }
}
