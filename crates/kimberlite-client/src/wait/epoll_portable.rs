//! On systems without epoll no set can be created, so only the I/O threads read sockets.

use std::io;
use std::time::Duration;

pub(super) enum Epoll {}

impl Epoll {
    pub(super) fn new() -> io::Result<Epoll> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) fn descriptor(&self) -> i32 {
        match *self {}
    }

    pub(super) fn event(&self) -> i32 {
        match *self {}
    }

    pub(super) fn add(&self, _descriptor: i32, _once: bool) -> io::Result<()> {
        match *self {}
    }

    pub(super) fn rearm(&self, _descriptor: i32) {}

    pub(super) fn remove(&self, _descriptor: i32) {}

    pub(super) fn signal(&self) {}

    pub(super) fn reset(&self) {}

    pub(super) fn wait<const N: usize>(&self, _timeout: Option<Duration>) -> [Option<i32>; N] {
        match *self {}
    }
}
