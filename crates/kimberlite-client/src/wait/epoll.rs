//! A set of descriptors to wait for, with an event that interrupts the wait.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::event::{EventfdFlags, Timespec, eventfd};
use rustix::io::{read, write};

/// A timeout that does not fit into 31 bits of milliseconds requires Linux 5.11.
const MAX_TIMEOUT: Duration = Duration::from_secs(86_400);
const ONCE: EventFlags = EventFlags::IN.union(EventFlags::ONESHOT);

/// Level-triggered: a descriptor is reported until it has been read.
pub(super) struct Epoll {
    epoll: OwnedFd,
    event: OwnedFd,
}

impl Epoll {
    pub(super) fn new() -> io::Result<Epoll> {
        let event = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        let set = Epoll { epoll: epoll::create(CreateFlags::CLOEXEC)?, event };
        set.add(set.event(), false)?;
        Ok(set)
    }

    pub(super) fn descriptor(&self) -> i32 {
        self.epoll.as_raw_fd()
    }

    pub(super) fn event(&self) -> i32 {
        self.event.as_raw_fd()
    }

    /// With `once`, the descriptor is reported to one thread, and not again until it is rearmed.
    pub(super) fn add(&self, descriptor: i32, once: bool) -> io::Result<()> {
        let data = EventData::new_u64(descriptor as u64);
        let flags = if once { ONCE } else { EventFlags::IN };
        Ok(epoll::add(&self.epoll, borrow(descriptor)?, data, flags)?)
    }

    pub(super) fn rearm(&self, descriptor: i32) {
        let data = EventData::new_u64(descriptor as u64);
        // This fails only if the descriptor was removed meanwhile.
        let _ = borrow(descriptor).map(|fd| epoll::modify(&self.epoll, fd, data, ONCE));
    }

    pub(super) fn remove(&self, descriptor: i32) {
        // This fails only if the set does not contain the descriptor.
        let _ = borrow(descriptor).map(|descriptor| epoll::delete(&self.epoll, descriptor));
    }

    pub(super) fn signal(&self) {
        // This fails only if the counter is full, in which case the event is readable.
        let _ = write(&self.event, &1u64.to_ne_bytes());
    }

    pub(super) fn reset(&self) {
        let _ = read(&self.event, &mut [0; 8]);
    }

    /// Returns readable descriptors. It may return none before the timeout, after a signal.
    pub(super) fn wait<const N: usize>(&self, timeout: Option<Duration>) -> [Option<i32>; N] {
        let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout.min(MAX_TIMEOUT)).ok());
        let mut events = [MaybeUninit::<epoll::Event>::uninit(); N];
        let ready = epoll::wait(&self.epoll, &mut events, timeout.as_ref());
        let ready = ready.map(|(ready, _)| ready).unwrap_or_default();
        std::array::from_fn(|index| ready.get(index).map(|event| { event.data }.u64() as i32))
    }
}

fn borrow(descriptor: i32) -> io::Result<BorrowedFd<'static>> {
    if descriptor < 0 {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    // SAFETY: only `epoll_ctl` gets it, which validates it and does not read, write or close it.
    Ok(unsafe { BorrowedFd::borrow_raw(descriptor) })
}
