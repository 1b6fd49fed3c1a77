//! A TCP proxy that makes loopback as far away as another machine.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

/// Listens until the process ends, and passes bytes on after half of `round_trip` each way. It
/// adds their number to `passed`.
pub fn proxy(
    target: SocketAddr,
    round_trip: Duration,
    passed: Arc<AtomicU64>,
) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    spawn(move || {
        for near in listener.incoming().flatten() {
            // The member that dialled sees its connection end, and dials again.
            let _ = TcpStream::connect(target).and_then(|far| {
                pass(near.try_clone()?, far.try_clone()?, round_trip / 2, passed.clone())?;
                pass(far, near, round_trip / 2, passed.clone())
            });
        }
    });
    Ok(address)
}

fn pass(
    mut from: TcpStream,
    mut to: TcpStream,
    delay: Duration,
    passed: Arc<AtomicU64>,
) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, under_way) = mpsc::channel();
    spawn(move || {
        let mut buffer = vec![0; 256 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer)
            && sender.send((Instant::now() + delay, buffer[..count].to_vec())).is_ok()
        {}
    });
    spawn(move || {
        for (due, bytes) in under_way {
            sleep(due.saturating_duration_since(Instant::now()));
            passed.fetch_add(bytes.len() as u64, Ordering::Relaxed);
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
    Ok(())
}
