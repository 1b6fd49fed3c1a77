//! The events of some of a group's partitions.

use bytes::Bytes;
use kimberlite_wire::{Error, FollowWithRequest, Place, Request, Response};

use crate::read::page::PageBuilder;
use crate::read::run_assembler::RunAssembler;
use crate::subscription::feed::Feed;
use crate::subscription::options::SubscribeOptions;
use crate::types::unexpected_response;

/// Small, because a retry or a handover discards what was prefetched.
const WINDOW_BYTES: u64 = 256 << 10;

pub(super) struct PartitionFeed {
    request: FollowWithRequest,
    runs: RunAssembler,
}

impl PartitionFeed {
    pub(super) fn new(
        options: &SubscribeOptions,
        from: Place,
        partition_count: u32,
        partitions: Vec<u32>,
    ) -> PartitionFeed {
        let request = FollowWithRequest {
            filter: options.filter.clone().unwrap_or_default(),
            skip_expired: options.skip_expired,
            removal_notices: options.removal_notices,
            partition_count,
            partitions,
            ..FollowWithRequest::default()
        };
        PartitionFeed { request, runs: RunAssembler::new(0, from) }
    }
}

impl Feed for PartitionFeed {
    fn window_bytes(&self, _configured: u64) -> u64 {
        WINDOW_BYTES
    }

    fn request(&self, credit_bytes: u32) -> Request {
        let from = self.place();
        Request::FollowWith(FollowWithRequest { from, credit_bytes, ..self.request.clone() })
    }

    fn opened(&mut self, body: &Response) -> Result<Place, Error> {
        let Response::FollowWith(opened) = body else { return Err(unexpected_response(body)) };
        self.runs = RunAssembler::new(0, self.place());
        Ok(Place::before(opened.position.saturating_add(1)))
    }

    fn receive(&mut self, chunk: &Bytes, page: &mut PageBuilder) -> Result<(), Error> {
        self.runs.feed(chunk, page)
    }

    fn place(&self) -> Place {
        self.runs.place()
    }

    fn evidence(&self) -> (Place, u64) {
        self.runs.evidence()
    }

    /// The server already skips expired events if the options allow it.
    fn pass_expired(&mut self, _: u64) -> bool {
        false
    }
}
