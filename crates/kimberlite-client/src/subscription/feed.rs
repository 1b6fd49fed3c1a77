//! What differs between subscriptions: their request, and how their payload becomes pages.

use bytes::Bytes;
use kimberlite_wire::block::{BlockHeader, BlockView, Hash};
use kimberlite_wire::constant::FROM_NOW;
use kimberlite_wire::{
    Error, ErrorCode, EventFilter, FollowRequest, Place, Request, Response, SubscribeRequest,
    Tagged, tag,
};

use crate::read::block_assembler::BlockAssembler;
use crate::read::page::PageBuilder;
use crate::read::run_assembler::RunAssembler;
use crate::types::{StreamId, unexpected_response};

/// The events of one subscription, over all its connections.
pub(crate) trait Feed: Send {
    /// The request for all that follows what it has received.
    fn request(&self, credit_bytes: u32) -> Tagged<Request>;

    /// How many bytes it prefetches.
    fn window_bytes(&self, configured: u64) -> u64 {
        configured
    }

    /// Begins a response. Returns the place at which the subscription has caught up.
    fn opened(&mut self, body: &Response) -> Result<Place, Error>;

    /// Adds the events that are complete with this chunk to a page.
    fn receive(&mut self, chunk: &Bytes, page: &mut PageBuilder) -> Result<(), Error>;

    /// The place after all that it has received. Within one stream its position is 0.
    fn place(&self) -> Place;

    /// A place that it has reached, and the commit time before it; 0 if that is unknown.
    fn evidence(&self) -> (Place, u64);

    /// Adapts the request after REMOVED with this first retained offset; `false` if that is final.
    fn pass_expired(&mut self, first_offset: u64) -> bool;

    /// Whether it has received everything up to its bound.
    fn is_finished(&self) -> bool {
        false
    }

    /// Completes a page with all that it has received.
    fn finish(&self, page: PageBuilder) -> PageBuilder {
        page
    }
}

/// What no other block of a stream has. The hash covers everything before it.
#[derive(Clone, Copy, PartialEq, Eq)]
struct BlockIdentity {
    first_offset: u64,
    timestamp_ns: u64,
    chain: Hash,
}

impl BlockIdentity {
    fn of(block: &BlockView<'_>) -> BlockIdentity {
        let BlockHeader { first_offset, timestamp_ns, chain, .. } = block.header;
        BlockIdentity { first_offset, timestamp_ns, chain }
    }
}

/// All events of one stream.
pub(crate) struct BlockFeed {
    stream: StreamId,
    next_offset: u64,
    skip_expired: bool,
    blocks: BlockAssembler,
    last_block: Option<BlockIdentity>,
    /// The block with which the response must begin, because it was received before.
    expected: Option<BlockIdentity>,
}

impl BlockFeed {
    pub(crate) fn new(stream: StreamId, next_offset: u64, skip_expired: bool) -> BlockFeed {
        let blocks = BlockAssembler::default();
        BlockFeed { stream, next_offset, blocks, skip_expired, last_block: None, expected: None }
    }
}

impl Feed for BlockFeed {
    /// It begins with the last event, which reveals a rollback on servers without `check_history`.
    fn request(&self, credit_bytes: u32) -> Tagged<Request> {
        let from_offset = self.next_offset - u64::from(self.last_block.is_some());
        Request::Subscribe(SubscribeRequest { stream_id: self.stream.0, from_offset, credit_bytes })
            .into()
    }

    fn opened(&mut self, body: &Response) -> Result<Place, Error> {
        let Response::Subscribe(opened) = body else { return Err(unexpected_response(body)) };
        (self.blocks, self.expected) = (BlockAssembler::default(), self.last_block);
        Ok(Place { offset: opened.next_offset, ..self.place() })
    }

    fn receive(&mut self, chunk: &Bytes, page: &mut PageBuilder) -> Result<(), Error> {
        self.blocks.feed(chunk, &mut |block| {
            let found = BlockIdentity::of(block);
            if self.expected.take().is_some_and(|expected| expected != found) {
                return Err(changed_history(page.resume_offset()));
            }
            page.add(block)?;
            (self.last_block, self.next_offset) = (Some(found), page.resume_offset());
            Ok(())
        })
    }

    fn evidence(&self) -> (Place, u64) {
        (self.place(), self.last_block.map_or(0, |block| block.timestamp_ns))
    }

    fn pass_expired(&mut self, first_offset: u64) -> bool {
        // If only the repeated block has expired, nothing was missed.
        let has_repeated = self.last_block.take().is_some();
        if first_offset <= self.next_offset {
            return has_repeated;
        }
        if self.skip_expired {
            self.next_offset = first_offset;
        }
        self.skip_expired
    }

    fn place(&self) -> Place {
        Place { position: 0, stream_id: self.stream.0, offset: self.next_offset }
    }
}

/// OFFSET_OUT_OF_RANGE: the stream's events are no longer those that were delivered.
fn changed_history(next_offset: u64) -> Error {
    let detail = format!(
        "the events before offset {next_offset} differ from those already delivered, so the \
         database was restored from an older backup; subscribe again from an offset of the \
         restored stream"
    );
    Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(next_offset)
}

/// The events that pass a filter, of one stream or, for the id 0, of all.
pub(crate) struct RunFeed {
    stream_id: u64,
    filter: EventFilter,
    runs: RunAssembler,
    /// The position after which it ends; 0 until the first response states the current one.
    last_position: Option<u64>,
    skip_expired: bool,
    removal_notices: bool,
    /// Until then it uses `follow`, which servers of every release have.
    has_met_expired: bool,
}

impl RunFeed {
    pub(crate) fn new(
        stream_id: u64,
        from: Place,
        filter: EventFilter,
        skip_expired: bool,
    ) -> RunFeed {
        RunFeed {
            stream_id,
            filter,
            runs: RunAssembler::new(stream_id, from),
            last_position: None,
            skip_expired,
            removal_notices: false,
            has_met_expired: false,
        }
    }

    pub(crate) fn removal_notices(self, removal_notices: bool) -> RunFeed {
        RunFeed { removal_notices, ..self }
    }

    pub(crate) fn until(self, last_position: Option<u64>) -> RunFeed {
        RunFeed { last_position, ..self }
    }
}

impl Feed for RunFeed {
    fn is_finished(&self) -> bool {
        self.last_position.is_some_and(|last| self.place().position > last)
    }

    fn request(&self, credit_bytes: u32) -> Tagged<Request> {
        let (stream_id, filter) = (self.stream_id, self.filter.clone());
        let from = self.place();
        // Servers without expiry lack the field, so it is sent only once it is needed. Those with
        // removal notices all have it.
        let skip_expired = self.skip_expired && (self.has_met_expired || self.removal_notices);
        Tagged::from(Request::Follow(FollowRequest { stream_id, from, filter, credit_bytes }))
            .with(tag::SKIP_EXPIRED, skip_expired)
            .with(tag::REMOVAL_NOTICES, self.removal_notices)
    }

    fn evidence(&self) -> (Place, u64) {
        self.runs.evidence()
    }

    fn pass_expired(&mut self, _: u64) -> bool {
        self.skip_expired && !std::mem::replace(&mut self.has_met_expired, true)
    }

    fn opened(&mut self, body: &Response) -> Result<Place, Error> {
        let (offset, position) = match body {
            Response::Follow(opened) => (opened.next_offset, opened.position),
            other => return Err(unexpected_response(other)),
        };
        let now = Place::before(position.saturating_add(1));
        let from = match self.place() {
            Place { position: FROM_NOW, .. } => now,
            place => place,
        };
        let earlier = std::mem::replace(&mut self.runs, RunAssembler::new(self.stream_id, from));
        if self.removal_notices && self.stream_id != 0 {
            self.runs.continue_notices(&earlier);
        }
        if let Some(last) = &mut self.last_position {
            // The server reports progress only for matching streams, so waiting could be endless.
            if *last > position {
                let detail = format!("until_position is {last}, but the position is {position}");
                return Err(Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(position));
            }
            *last = if *last == 0 { position } else { *last };
            self.runs.stop_after(*last);
        }
        Ok(if self.stream_id == 0 { now } else { Place { offset, ..from } })
    }

    fn receive(&mut self, chunk: &Bytes, page: &mut PageBuilder) -> Result<(), Error> {
        self.runs.feed(chunk, page)
    }

    fn place(&self) -> Place {
        self.runs.place()
    }

    fn finish(&self, page: PageBuilder) -> PageBuilder {
        page.ending_at(self.place().offset)
    }
}
