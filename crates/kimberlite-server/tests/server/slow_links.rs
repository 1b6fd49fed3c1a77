//! Downloads that take longer than the stall timeout, but make progress.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use kimberlite_server::{Server, ServerConfig};

/// A console file arrives whole although the browser needs longer than the stall timeout for it.
#[test] // slow
fn a_slow_browser_gets_the_console() {
    const MIB: u64 = 1 << 20;
    let directory = tempfile::tempdir().unwrap();
    for name in ["index.html", "console.js", "console.css", "icon.svg", "kimberlite.wasm"] {
        let file = std::fs::File::create(directory.path().join(name)).unwrap();
        file.set_len(if name.ends_with("wasm") { 48 * MIB } else { 0 }).unwrap();
    }
    let mut settings = ServerConfig::development("secret");
    (settings.console.enabled, settings.console.directory) = (true, directory.path().into());
    settings.limits.stall_timeout_ms = 2_000;
    let server = Server::start(settings).unwrap();
    let mut socket = TcpStream::connect(server.local_addr()).unwrap();
    socket.write_all(b"GET /console/kimberlite.wasm HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    for _ in 0..48 {
        std::thread::sleep(Duration::from_millis(70));
        assert_eq!(std::io::copy(&mut (&socket).take(MIB), &mut std::io::sink()).unwrap(), MIB);
    }
}
