//! The least that any cluster of three must do for one append, as a limit that none can beat.
//!
//! A leader passes 100 bytes on to two followers over TCP. All three write and sync, and the leader
//! answers when it and the quicker follower have. There is no protocol, TLS or checksum.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;

use rustix::event::{PollFd, PollFlags, poll};

use crate::device::SyncedFile;

/// The client's end. The three threads end with it.
pub struct BareCluster(TcpStream);

impl BareCluster {
    /// Starts the leader and the followers, with their files in `folder`.
    pub fn start(folder: &Path) -> io::Result<BareCluster> {
        let file = |name| SyncedFile::create(&folder.join(format!("bare-{name}")));
        let follower = |name| {
            let mut file = file(name)?;
            serve(move || file.write_4k())
        };
        let (followers, mut own) = ([follower(1)?, follower(2)?], file(0)?);
        let (mut sent, mut answered) = (0, [0; 2]);
        let lead = move || {
            followers.iter().try_for_each(|mut follower| follower.write_all(&[1; 100]))?;
            sent += 1;
            own.write_4k()?;
            while !answered.contains(&sent) {
                count_answers(&followers, &mut answered)?;
            }
            Ok(())
        };
        serve(lead).map(BareCluster)
    }

    /// Waits until two of the three have synced.
    pub fn append(&mut self) -> io::Result<()> {
        self.0.write_all(&[1; 100])?;
        self.0.read_exact(&mut [0])
    }
}

/// Connects to a new thread that does the work for every 100 bytes, and answers with one.
fn serve(mut work: impl FnMut() -> io::Result<()> + Send + 'static) -> io::Result<TcpStream> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let (asking, (mut asked, _)) =
        (TcpStream::connect(listener.local_addr()?)?, listener.accept()?);
    asking.set_nodelay(true).and(asked.set_nodelay(true))?;
    std::thread::spawn(move || -> io::Result<()> {
        loop {
            asked.read_exact(&mut [0; 100])?;
            work()?;
            asked.write_all(&[1])?;
        }
    });
    Ok(asking)
}

/// Waits for an answer of either follower.
fn count_answers(followers: &[TcpStream; 2], answered: &mut [usize; 2]) -> io::Result<()> {
    let mut ready = followers.each_ref().map(|follower| PollFd::new(follower, PollFlags::IN));
    poll(&mut ready, None)?;
    for ((mut follower, ready), answered) in followers.iter().zip(&ready).zip(answered) {
        if !ready.revents().is_empty() {
            match follower.read(&mut [0; 64])? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => *answered += count,
            }
        }
    }
    Ok(())
}
