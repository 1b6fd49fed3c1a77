//! Sends requests to an engine in this process, without a client.

use std::sync::Arc;

use bytes::Bytes;
use kimberlite_client::block_on;
use kimberlite_engine::{Caller, Engine, TaggedResponse};
use kimberlite_wire::{
    AppendRequest, CreateStreamRequest, DataClass, EventBatch, EventFilter, ReadFilteredRequest,
    Request, Role, Tagged,
};

use crate::Failure;

pub const TENANT: u64 = 1;
const CHUNK_BYTES: usize = 1 << 18;

/// The body of a response to a request of the same name.
macro_rules! body {
    ($response:expr, $kind:ident) => {
        match $response.body {
            kimberlite_wire::Response::$kind(body) => body,
            other => return Err(format!("unexpected response: {other:?}").into()),
        }
    };
}
pub(crate) use body;

pub struct Session {
    pub engine: Engine,
    caller: Arc<Caller>,
    /// Its id and its next sequence number.
    producer: (u64, u64),
}

impl Session {
    pub fn new(engine: Engine) -> Session {
        let caller = engine.caller("app", TENANT, Role::Admin, true).allowing_removal(true);
        Session { engine, caller: Arc::new(caller), producer: (0, 0) }
    }

    /// Opens a producer, as a new client would.
    pub fn connect(&mut self) -> Result<(), Failure> {
        let opened = self.call(Request::OpenProducer(Default::default()))?;
        self.producer = (body!(opened, OpenProducer).producer_id, 1);
        Ok(())
    }

    pub fn call(&self, request: impl Into<Tagged<Request>>) -> Result<TaggedResponse, Failure> {
        Ok(block_on(self.engine.execute(&self.caller, request.into(), Bytes::new(), None, true))?)
    }

    /// Sends requests concurrently, so that they can share a sync.
    fn call_all(&self, requests: Vec<(Request, Bytes)>) -> Result<Vec<TaggedResponse>, Failure> {
        let is_alone = requests.len() == 1;
        let send = |(request, payload): (Request, Bytes)| {
            self.engine.execute(&self.caller, request.into(), payload, None, is_alone)
        };
        let sent: Vec<_> = requests.into_iter().map(send).collect();
        Ok(sent.into_iter().map(block_on).collect::<Result<_, _>>()?)
    }

    pub fn create_streams(
        &self,
        names: impl Iterator<Item = String>,
        class: DataClass,
    ) -> Result<Vec<u64>, Failure> {
        let create = |name| CreateStreamRequest { name, data_class: class.number() };
        let requests = names.map(|name| (Request::CreateStream(create(name)), Bytes::new()));
        let created = self.call_all(requests.collect())?.into_iter();
        created.map(|response| Ok(body!(response, CreateStream).stream_id)).collect()
    }

    /// Appends each batch to its stream, concurrently.
    pub fn append(&mut self, batches: &[(u64, EventBatch)]) -> Result<(), Failure> {
        let (producer_id, acked_below) = self.producer;
        self.producer.1 += batches.len() as u64;
        let requests = batches.iter().zip(acked_below..).map(|((stream_id, batch), sequence)| {
            let request = AppendRequest {
                stream_id: *stream_id,
                expected_offset: u64::MAX,
                producer_id,
                sequence,
                acked_below,
                count: batch.count(),
                payload_crc: batch.crc(),
            };
            (Request::Append(request), batch.payload().clone())
        });
        self.call_all(requests.collect()).map(drop)
    }

    /// Reads the events of a subject, from an offset on.
    pub fn read(&self, stream_id: u64, from_offset: u64, subject: String) -> Result<(), Failure> {
        let request = ReadFilteredRequest {
            stream_id,
            from_offset,
            filter: EventFilter { subjects: vec![subject], ..Default::default() },
            max_events: u64::MAX,
            ..Default::default()
        };
        let response = self.call(Request::ReadFiltered(request))?;
        let mut payload = response.payload.ok_or("a read has no payload")?;
        while let Some(chunk) =
            block_on(std::future::poll_fn(|cx| payload.poll_chunk(cx, CHUNK_BYTES)))
        {
            chunk?;
        }
        Ok(())
    }
}
