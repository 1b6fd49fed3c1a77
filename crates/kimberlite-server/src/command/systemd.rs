//! Reports the server's state to systemd, using the protocol of sd_notify(3).

use std::ffi::OsStr;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// Bounds the wait while systemd's queue is full.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// Reports that the server accepts connections.
pub(super) fn report_running() {
    notify("READY=1");
}

/// Reports that the server is shutting down.
pub(super) fn report_stopping() {
    notify("STOPPING=1");
}

fn notify(state: &str) {
    if let Some(name) = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty())
        && let Err(error) = send(&name, state)
    {
        tracing::warn!(%error, state, "cannot notify systemd at NOTIFY_SOCKET");
    }
}

fn send(name: &OsStr, state: &str) -> io::Result<usize> {
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    socket.send_to_addr(state.as_bytes(), &address(name)?)
}

fn address(name: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}
