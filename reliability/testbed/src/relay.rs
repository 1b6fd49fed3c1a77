//! Forwards connections, and lets a test hold back or cut what they carry.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Which way bytes go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the side that connected.
    Request,
    /// To that side.
    Answer,
}

/// Gets the number of bytes that one connection is about to pass on, or 0 for its end. It may block
/// to hold them back, or return false to cut the connection instead.
pub type Filter = Arc<dyn Fn(Direction, usize) -> bool + Send + Sync>;

/// A port on loopback that forwards connections until it is dropped.
pub struct Relay {
    /// Where it listens.
    pub address: SocketAddr,
    is_dropped: Arc<AtomicBool>,
}

impl Relay {
    /// `route` gets each connection's origin, and returns its target and filter, or nothing to
    /// close it. It may block.
    pub fn start(
        route: impl Fn(SocketAddr) -> Option<(SocketAddr, Filter)> + Send + Sync + 'static,
    ) -> Result<Relay, String> {
        let failed = |e| format!("a relay cannot listen: {e}");
        let listener = TcpListener::bind("127.0.0.1:0").map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let relay = Relay { address, is_dropped: Arc::default() };
        let (is_dropped, route) = (relay.is_dropped.clone(), Arc::new(route));
        std::thread::spawn(move || {
            let incoming = listener.incoming().take_while(|_| !is_dropped.load(Ordering::SeqCst));
            for near in incoming.flatten() {
                let route = route.clone();
                std::thread::spawn(move || {
                    let (target, filter) = route(near.peer_addr().ok()?)?;
                    let far = TcpStream::connect(target).ok()?;
                    std::thread::scope(|threads| {
                        threads.spawn(|| pump(&far, &near, Direction::Answer, &filter));
                        pump(&near, &far, Direction::Request, &filter);
                    });
                    Some(())
                });
            }
        });
        Ok(relay)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.is_dropped.store(true, Ordering::SeqCst);
        // Wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

fn pump(mut from: &TcpStream, mut to: &TcpStream, direction: Direction, filter: &Filter) {
    // Here and below, an error means that the connection has ended already.
    let _ = to.set_nodelay(true);
    let mut buffer = vec![0; 64 << 10];
    loop {
        let count = from.read(&mut buffer).unwrap_or(0);
        if !filter(direction, count) || count == 0 || to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
    let _ = from.shutdown(Shutdown::Both);
}
