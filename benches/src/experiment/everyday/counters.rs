//! Counts a client's round trips and a server's syncs.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::spawn;

use crate::Failure;

const SYNCS_METRIC: &str = "kimberlite_fdatasync_duration_seconds_count ";

#[derive(Default)]
struct Traffic {
    is_waiting: AtomicBool,
    round_trips: AtomicU64,
}

impl Traffic {
    fn on_request(&self) {
        if !self.is_waiting.swap(true, Ordering::SeqCst) {
            self.round_trips.fetch_add(1, Ordering::SeqCst);
        }
    }

    fn on_response(&self) {
        self.is_waiting.store(false, Ordering::SeqCst);
    }
}

/// A proxy for one caller, which listens until the process ends. A round trip begins whenever the
/// client sends after the server has sent.
pub struct RoundTrips {
    pub address: String,
    traffic: Arc<Traffic>,
}

impl RoundTrips {
    pub fn start(server: SocketAddr) -> io::Result<RoundTrips> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?.to_string();
        let traffic = Arc::new(Traffic::default());
        let shared = traffic.clone();
        spawn(move || {
            for near in listener.incoming().flatten() {
                // After an error, the client reports that its connection was closed.
                let _ = TcpStream::connect(server).and_then(|far| {
                    pass(near.try_clone()?, far.try_clone()?, shared.clone(), Traffic::on_request)?;
                    pass(far, near, shared.clone(), Traffic::on_response)
                });
            }
        });
        Ok(RoundTrips { address, traffic })
    }

    pub fn count(&self) -> u64 {
        self.traffic.round_trips.load(Ordering::SeqCst)
    }
}

fn pass(
    mut from: TcpStream,
    mut to: TcpStream,
    traffic: Arc<Traffic>,
    record: fn(&Traffic),
) -> io::Result<()> {
    to.set_nodelay(true)?;
    spawn(move || {
        let mut buffer = vec![0; 256 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            record(&traffic);
            if to.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
    Ok(())
}

/// The number of times that the server with this admin port has synced its log.
pub fn syncs(admin: &str) -> Result<u64, Failure> {
    let mut socket = TcpStream::connect(admin)?;
    let request = format!("GET /metrics HTTP/1.1\r\nHost: {admin}\r\nConnection: close\r\n\r\n");
    socket.write_all(request.as_bytes())?;
    let page = io::read_to_string(socket)?;
    let value = page.lines().find_map(|line| line.strip_prefix(SYNCS_METRIC));
    Ok(value.ok_or("the metrics have no count of syncs")?.trim().parse()?)
}
