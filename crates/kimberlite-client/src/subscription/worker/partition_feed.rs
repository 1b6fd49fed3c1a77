//! The events of some of a group's partitions.

use bytes::Bytes;
use kimberlite_wire::{
    Error, EventFilter, FollowRequest, Place, Request, Response, Tagged, Tags, tag,
};

use crate::read::page::PageBuilder;
use crate::read::run_assembler::RunAssembler;
use crate::subscription::feed::Feed;
use crate::subscription::options::SubscribeOptions;
use crate::types::unexpected_response;

/// Small, because a retry or a handover discards what was prefetched.
const WINDOW_BYTES: u64 = 256 << 10;

pub(super) struct PartitionFeed {
    filter: EventFilter,
    tags: Tags,
    runs: RunAssembler,
}

impl PartitionFeed {
    pub(super) fn new(
        options: &SubscribeOptions,
        from: Place,
        partition_count: u32,
        partitions: Vec<u32>,
    ) -> PartitionFeed {
        let mut tags = Tags::default();
        tags.set_unless_default(tag::SKIP_EXPIRED, options.skip_expired);
        tags.set_unless_default(tag::REMOVAL_NOTICES, options.removal_notices);
        tags.set(tag::PARTITION_COUNT, partition_count);
        tags.set(tag::PARTITIONS, partitions);
        let filter = options.wire_filter();
        PartitionFeed { filter, tags, runs: RunAssembler::new(0, from) }
    }
}

impl Feed for PartitionFeed {
    fn window_bytes(&self, _configured: u64) -> u64 {
        WINDOW_BYTES
    }

    fn request(&self, credit_bytes: u32) -> Tagged<Request> {
        let (from, filter) = (self.place(), self.filter.clone());
        let body = Request::Follow(FollowRequest { stream_id: 0, from, filter, credit_bytes });
        Tagged { body, tags: self.tags.clone() }
    }

    fn opened(&mut self, body: &Response) -> Result<Place, Error> {
        let Response::Follow(opened) = body else { return Err(unexpected_response(body)) };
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
