//! Reading ahead needs another thread, which a WebAssembly module does not have.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::options::ReadOptions;
use super::page::Page;
use crate::backend::Backend;
use crate::config::CallOptions;
use crate::types::StreamId;

/// No value of this type exists.
#[derive(Debug)]
pub(super) enum ReadAhead {}

impl ReadAhead {
    pub(super) fn start(
        _backend: &Arc<Backend>,
        _stream: StreamId,
        _next: &ReadOptions,
        _options: &CallOptions,
        _current: &Page,
        _worked: Duration,
    ) -> Option<ReadAhead> {
        None
    }

    pub(super) async fn page(&mut self, _timeout: Duration) -> Option<Page> {
        match *self {}
    }
}

/// The standard library has no clock here, and without reading ahead none is needed.
pub(super) fn now() -> Option<Instant> {
    None
}
