//! Byte streams between machines, which behave like TCP: what arrives is whole and in order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio::time::{Duration, sleep};

use crate::random::{one_in, within};
use crate::trace::{self, lock, now};
use crate::votes::Votes;

/// A writer waits while this much is unread.
const BUFFER_BYTES: usize = 64 << 10;
/// The longest wait in a slow link's queue. A round trip then takes two heartbeats.
const MAX_QUEUE_MS: u64 = 20;

#[derive(Clone, Debug, Default)]
pub struct Network(Arc<Mutex<NetworkState>>);

#[derive(Debug, Default)]
pub struct NetworkState {
    /// The two directions of connection `n` are `2n`, from who opened it, and `2n + 1`.
    pipes: BTreeMap<u64, Pipe>,
    /// The pipes with bytes under way.
    busy: BTreeSet<u64>,
    connections: u64,
    listeners: BTreeMap<usize, mpsc::UnboundedSender<Socket>>,
    /// Machines without power, which do not even refuse.
    off: BTreeSet<usize>,
    pub cuts: Vec<Cut>,
    /// The longest usual delay, and that of messages from or to slow machines.
    pub delay_ms: u64,
    pub slow_ms: BTreeMap<usize, u64>,
    /// What every message takes in addition.
    pub added_ms: u64,
    pub slow_links: BTreeMap<usize, SlowLink>,
    /// The bytes that have arrived at each machine.
    received: BTreeMap<usize, usize>,
    pub votes: Votes,
}

/// Limits the rate of a machine's connections. While one exceeds it, a queue delays all of them.
#[derive(Debug)]
pub struct SlowLink {
    bytes_per_ms: usize,
    queue_ms: u64,
    is_saturated: bool,
}

impl SlowLink {
    pub fn new(bytes_per_ms: usize) -> SlowLink {
        SlowLink { bytes_per_ms, queue_ms: 0, is_saturated: false }
    }
}

/// Holds bytes back for as long as it lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// All that one machine sends to another.
    Bytes { from: usize, to: usize },
    /// Both directions of the connections that one opens to another, as a firewall does.
    Connections { from: usize, to: usize },
}

#[derive(Debug, Default)]
struct Pipe {
    from: usize,
    to: usize,
    /// With the time of their arrival. No bytes stand for the end.
    under_way: VecDeque<(u64, Bytes)>,
    arrived: VecDeque<Bytes>,
    unread_bytes: usize,
    is_reset: bool,
    /// Nothing arrives any more, and nobody is told.
    is_lost: bool,
    /// The receiver is gone, so that whatever arrives is answered with a reset.
    is_closed: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Pipe {
    fn wake(&mut self) {
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }
}

/// One end of a connection.
#[derive(Debug)]
pub struct Socket {
    network: Network,
    /// The pipe that it writes to.
    pipe: u64,
}

impl Network {
    pub fn state(&self) -> MutexGuard<'_, NetworkState> {
        lock(&self.0)
    }

    pub fn listen(&self, machine: usize) -> mpsc::UnboundedReceiver<Socket> {
        let (sender, accepted) = mpsc::unbounded_channel();
        let mut state = self.state();
        state.off.remove(&machine);
        state.listeners.insert(machine, sender);
        accepted
    }

    pub async fn connect(self, from: usize, to: usize) -> io::Result<Socket> {
        sleep(Duration::from_millis(within(0..=2))).await;
        while !self.state().can_connect(from, to) {
            sleep(Duration::from_millis(within(10..=100))).await;
        }
        let (listener, pipe) = {
            let mut state = self.state();
            let listener = state.listeners.get(&to).ok_or(ErrorKind::ConnectionRefused)?.clone();
            state.connections += 1;
            let pipe = state.connections * 2;
            state.pipes.insert(pipe, Pipe { from, to, ..Pipe::default() });
            state.pipes.insert(pipe + 1, Pipe { from: to, to: from, ..Pipe::default() });
            (listener, pipe)
        };
        let _ = listener.send(Socket { network: self.clone(), pipe: pipe + 1 });
        Ok(Socket { network: self, pipe })
    }
}

impl NetworkState {
    fn can_connect(&self, from: usize, to: usize) -> bool {
        !self.is_cut(0, from, to) && !self.is_cut(1, to, from)
    }

    fn is_cut(&self, pipe: u64, from: usize, to: usize) -> bool {
        let opened = match pipe % 2 {
            0 => Cut::Connections { from, to },
            _ => Cut::Connections { from: to, to: from },
        };
        self.off.contains(&to)
            || self.cuts.iter().any(|cut| *cut == opened || *cut == Cut::Bytes { from, to })
    }

    fn pipe(&mut self, pipe: u64) -> &mut Pipe {
        self.pipes.get_mut(&pipe).expect("a pipe lasts as long as its sockets")
    }

    /// Delivers what is due.
    pub fn step(&mut self) {
        let mut busy = std::mem::take(&mut self.busy);
        busy.retain(|id| self.deliver(*id));
        self.busy = busy;
        for link in self.slow_links.values_mut() {
            link.queue_ms = match std::mem::take(&mut link.is_saturated) {
                true => MAX_QUEUE_MS.min(link.queue_ms + 1),
                false => link.queue_ms.saturating_sub(1),
            };
        }
    }

    fn slow_link(&mut self, from: usize, to: usize) -> Option<&mut SlowLink> {
        let machine = if self.slow_links.contains_key(&from) { from } else { to };
        self.slow_links.get_mut(&machine)
    }

    /// The bytes that have arrived at a machine since the last call.
    pub fn take_received(&mut self, machine: usize) -> usize {
        self.received.remove(&machine).unwrap_or(0)
    }

    /// Returns whether more is under way.
    fn deliver(&mut self, id: u64) -> bool {
        let Some(pipe) = self.pipes.get(&id).filter(|pipe| !pipe.is_lost) else { return false };
        let Pipe { from, to, .. } = *pipe;
        if self.is_cut(id, from, to) {
            return true;
        }
        let limit = self.slow_link(from, to).map_or(usize::MAX, |link| link.bytes_per_ms);
        let (pipe, mut delivered) = (self.pipe(id), 0);
        while delivered < limit
            && let Some((_, bytes)) = pipe.under_way.front_mut().filter(|(at, _)| *at <= now())
        {
            if pipe.is_closed {
                self.reset(id);
                return false;
            }
            let part = bytes.split_to(bytes.len().min(limit - delivered));
            if bytes.is_empty() {
                pipe.under_way.pop_front();
            }
            delivered += part.len();
            pipe.arrived.push_back(part);
            pipe.reader.take().into_iter().for_each(Waker::wake);
        }
        let has_more = !pipe.under_way.is_empty();
        *self.received.entry(to).or_default() += delivered;
        if let Some(link) = self.slow_link(from, to) {
            link.is_saturated |= delivered == limit;
        }
        has_more
    }

    fn send(&mut self, id: u64, bytes: Bytes) {
        let Pipe { from, to, .. } = *self.pipe(id);
        let queue_ms = self.slow_link(from, to).map_or(0, |link| link.queue_ms);
        let slow_ms = self.slow_ms.get(&from).or(self.slow_ms.get(&to));
        let at = now() + self.added_ms + queue_ms + within(0..=*slow_ms.unwrap_or(&self.delay_ms));
        let pipe = self.pipe(id);
        pipe.unread_bytes += bytes.len();
        pipe.under_way.push_back((at, bytes));
        self.busy.insert(id);
    }

    fn reset(&mut self, id: u64) {
        for id in [id, id ^ 1] {
            self.pipe(id).is_reset = true;
            self.pipe(id).wake();
        }
    }

    /// About half of a machine's connections.
    fn some_of(&self, machine: usize) -> Vec<u64> {
        let sent = self.pipes.iter().filter(|(_, pipe)| pipe.from == machine);
        sent.map(|(id, _)| *id).filter(|_| one_in(2)).collect()
    }

    pub fn reset_connections(&mut self, machine: usize) {
        self.some_of(machine).into_iter().for_each(|id| self.reset(id));
    }

    /// As when a router forgets them.
    pub fn lose_connections(&mut self, machine: usize) {
        for id in self.some_of(machine) {
            self.pipe(id).is_lost = true;
            self.pipe(id ^ 1).is_lost = true;
        }
    }

    /// Before a machine's sockets are dropped. Without power it closes none of them.
    pub fn stop_listening(&mut self, machine: usize, has_power: bool) {
        self.listeners.remove(&machine);
        if !has_power {
            self.off.insert(machine);
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.network.state();
        let pipe = state.pipe(self.pipe ^ 1);
        let Some(bytes) = pipe.arrived.front_mut() else {
            pipe.reader = Some(cx.waker().clone());
            let reset = Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
            return if pipe.is_reset { reset } else { Poll::Pending };
        };
        let count = bytes.len().min(buffer.remaining());
        buffer.put_slice(&bytes.split_to(count));
        if count > 0 && bytes.is_empty() {
            pipe.arrived.pop_front();
        }
        pipe.unread_bytes -= count;
        pipe.writer.take().into_iter().for_each(Waker::wake);
        Poll::Ready(Ok(()))
    }
}

impl Socket {
    fn poll_room(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.network.state();
        let pipe = state.pipe(self.pipe);
        if pipe.is_reset {
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        if pipe.unread_bytes >= BUFFER_BYTES {
            pipe.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    /// Takes all or nothing, so that it always gets whole frames.
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        written: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_room(cx))?;
        trace::absorb(written);
        let mut state = self.network.state();
        state.votes.watch(self.pipe / 2, self.pipe.is_multiple_of(2), written);
        let mut bytes = Bytes::copy_from_slice(written);
        if bytes.len() > 1 && one_in(8) {
            let first = bytes.split_to(within(1..=written.len() as u64 - 1) as usize);
            state.send(self.pipe, first);
        }
        state.send(self.pipe, bytes);
        Poll::Ready(Ok(written.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let mut state = self.network.state();
        state.pipe(self.pipe ^ 1).is_closed = true;
        let Pipe { from, is_closed, .. } = *state.pipe(self.pipe);
        if is_closed {
            state.pipes.retain(|id, _| id / 2 != self.pipe / 2);
        } else if state.off.contains(&from) {
            state.pipe(self.pipe).under_way.truncate(within(0..=2) as usize);
        } else {
            state.send(self.pipe, Bytes::new());
        }
    }
}
