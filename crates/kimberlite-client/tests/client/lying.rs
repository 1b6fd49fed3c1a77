//! Servers that send invalid responses: the client returns an error, never a wrong result.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;

use kimberlite_client::blocking::Client;
use kimberlite_client::{
    AppendKey, AppendOptions, At, Config, DataClass, Error, ErrorCode, ErrorReason, ExpectedOffset,
    PlaceHoldOptions, ProveOptions, StreamId, StreamInfo,
};
use kimberlite_proof::{Checkpoint, Head, LedgerEntry, Signer, origin, tree};
use kimberlite_testbed::TIMEOUT;
use kimberlite_wire::block::{BlockDraft, content_hash, genesis, write_block};
use kimberlite_wire::frame::{FrameDecoder, FrameHeader, encode_frame, flag};
use kimberlite_wire::{
    AppendResponse, ErrorBody, EventBatch, FrameKind, HelloResponse, ListStreamsResponse,
    OpenProducerResponse, Operation, PlaceHoldResponse, ProveResponse, ReadRequest, ReadResponse,
    Request, Response, StreamInfoResponse, SubscribeResponse, Tags, VerifyResponse, tag,
};

use crate::common::{NONE, events};

/// The response to a request: flags, body, payload.
type Reply = (u8, Vec<u8>, Vec<u8>);
type ReplyTo = dyn Fn(&Request) -> Reply + Send + Sync;

const STREAM: StreamId = StreamId(1);

/// A client of a server that accepts Hello, opens producers, and sends this reply to other
/// requests.
fn client_of(reply_to: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> Client {
    client_of_members(0, reply_to)
}

/// The same for a server that says that it is this many members of a cluster.
fn client_of_members(
    members: usize,
    reply_to: impl Fn(&Request) -> Reply + Send + Sync + 'static,
) -> Client {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let welcome = HelloResponse { members: vec![address.clone(); members], ..welcome() };
    let reply_to: Arc<ReplyTo> = Arc::new(reply_to);
    thread::spawn(move || {
        while let Ok((socket, _)) = listener.accept() {
            let (welcome, reply_to) = (welcome.clone(), Arc::clone(&reply_to));
            thread::spawn(move || serve(socket, &welcome, &*reply_to));
        }
    });
    Client::connect(Config::new([address]).token("x")).expect("it greets")
}

fn serve(mut socket: TcpStream, welcome: &HelloResponse, reply_to: &ReplyTo) {
    let mut decoder = FrameDecoder::new(20 << 20);
    let mut buffer = vec![0; 64 << 10];
    while let Ok(count @ 1..) = socket.read(&mut buffer) {
        decoder.push(&buffer[..count]);
        while let Ok(Some(frame)) = decoder.next() {
            if frame.header.kind != FrameKind::Request {
                continue;
            }
            let operation = Operation::from_number(frame.header.operation).expect("known");
            let request =
                Request::decode(operation, &frame.body).expect("a client sends valid requests");
            let (flags, body, payload) = match &request {
                Request::Hello(_) => reply(&Response::Hello(welcome.clone())),
                Request::OpenProducer(_) => reply(&Response::OpenProducer(OpenProducerResponse {
                    producer_id: 5,
                    position: 5,
                })),
                _ if !operation.has_events() && !frame.payload.is_empty() => error(22),
                other => reply_to(other),
            };
            let header = FrameHeader {
                kind: FrameKind::Response,
                flags,
                payload_len: payload.len() as u32,
                ..frame.header
            };
            let mut out = Vec::new();
            encode_frame(&header, &mut out, |out| out.extend_from_slice(&body));
            out.extend_from_slice(&payload);
            if socket.write_all(&out).is_err() {
                return;
            }
        }
    }
}

fn welcome() -> HelloResponse {
    HelloResponse {
        protocol_version: kimberlite_wire::PROTOCOL_VERSION,
        log_id: [7; 16],
        role: 3,
        max_request_bytes: 17 << 20,
        initial_credit_bytes: 1 << 20,
        ..Default::default()
    }
}

fn reply(response: &Response) -> Reply {
    let mut body = Vec::new();
    response.encode(&mut body);
    (flag::END, body, Vec::new())
}

fn error(code: u32) -> Reply {
    let mut body = Vec::new();
    ErrorBody { code, ..Default::default() }.encode(&mut body);
    (flag::END | flag::ERROR, body, Vec::new())
}

fn read(next_offset: u64, payload: Vec<u8>) -> Reply {
    let (flags, body, _) = reply(&Response::Read(ReadResponse { next_offset, position: 9 }));
    (flags, body, payload)
}

/// Blocks of one event each that go from an offset to another, chained from a head.
fn blocks(tenant_id: u64, stream_id: u64, range: std::ops::Range<u64>) -> (Vec<u8>, [u8; 32]) {
    let mut head = genesis(1, 1, "visits", DataClass::NonPhi);
    let mut out = Vec::new();
    for first_offset in range {
        let batch = EventBatch::from_events([first_offset.to_string()]).expect("fits");
        let draft = BlockDraft {
            tenant_id,
            stream_id,
            first_offset,
            timestamp_ns: 5,
            count: 1,
            content: content_hash(batch.payload()),
            body_crc: batch.crc(),
        };
        head = write_block(&mut out, &head, &draft, batch.payload());
    }
    (out, head)
}

fn info(next_offset: u64, head: [u8; 32]) -> Reply {
    let data_class = DataClass::NonPhi.number();
    let name = "visits".to_string();
    let stream =
        StreamInfo { stream_id: 1, name, data_class, next_offset, head, ..Default::default() };
    reply(&Response::StreamInfo(StreamInfoResponse { stream, position: 9 }))
}

fn broken<T: std::fmt::Debug>(result: Result<T, Error>, what: &str) {
    let e = result.expect_err("a lie must fail");
    assert_eq!(e.code, ErrorCode::Protocol, "{e}");
    assert!(e.detail.contains(what), "{e}");
}

/// An error with the code of success is invalid for every request; an append's outcome is then
/// unknown.
#[test]
fn errors_with_code_0() {
    let client = client_of(|_| error(0));
    let zero = "an error with code 0";
    let append = client.append(STREAM, ExpectedOffset::Any, events(0..1), &NONE);
    assert!(append.as_ref().is_err_and(|e| e.outcome_unknown.is_some()));
    broken(append, zero);
    broken(client.read(STREAM, 0, 1, 0, &NONE), zero);
    broken(client.create_stream("s", DataClass::Phi, &NONE), zero);
    broken(client.verify(STREAM, &NONE), zero);
    broken(client.query("select 1", &[], At::Now, &NONE), zero);
    broken(client.query_cursor("select 1", &[], At::Now, &NONE), zero);
    broken(client.subscribe(STREAM, 0, &NONE), zero);
    broken(client.delete_tenant(3, &NONE), zero);
    broken(client.list_streams(&NONE), zero);
}

/// An append that was answered STORAGE may have happened, unless the server says that nothing of it
/// was written. That tells nothing of a copy that was sent before.
#[test]
fn a_server_without_room() {
    for no_effect in [false, true] {
        let client = client_of(move |_| {
            let mut body = Vec::new();
            ErrorBody { code: 23, no_effect, ..Default::default() }.encode(&mut body);
            (flag::END | flag::ERROR, body, Vec::new())
        });
        let (any, batch) = (ExpectedOffset::Any, || events(0..1));
        let e = client.append(STREAM, any, batch(), &NONE).expect_err("there is no room");
        assert_eq!((e.code, e.outcome_unknown.is_none()), (ErrorCode::Storage, no_effect), "{e:?}");
        let key = AppendKey { producer_id: 5, sequence: 1 };
        let again = client.append_with(STREAM, batch(), &AppendOptions::default().key(key), &NONE);
        assert_eq!(again.expect_err("there is no room").outcome_unknown, Some(key));
    }
}

/// Responses without a body, and those that contradict their request, are refused.
#[test]
fn answers_that_make_no_sense() {
    let client = client_of(|_| (flag::END, Vec::new(), Vec::new()));
    broken(client.append(STREAM, ExpectedOffset::Any, events(0..1), &NONE), "is missing");
    broken(client.read(STREAM, 0, 1, 0, &NONE), "is missing");
    broken(client.delete_tenant(3, &NONE), "is missing");
    let client = client_of(|request| match request {
        Request::Append(_) => {
            let position = 9;
            let body = AppendResponse { first_offset: 0, count: 99, timestamp_ns: 1, position };
            reply(&Response::Append(body))
        }
        Request::Verify(_) => reply(&Response::Verify(VerifyResponse {
            valid: true,
            count: 5,
            first_bad_offset: 3,
            ..Default::default()
        })),
        Request::ListStreams(_) => {
            let stream = StreamInfo { stream_id: 1, name: "s".into(), ..Default::default() };
            let body = ListStreamsResponse { streams: vec![stream], more: true, position: 9 };
            reply(&Response::ListStreams(body))
        }
        _ => reply(&Response::OpenProducer(OpenProducerResponse::default())),
    });
    let append = client.append(STREAM, ExpectedOffset::Any, events(0..1), &NONE);
    broken(append, "count is 99, but 1");
    broken(client.verify(STREAM, &NONE), "first_bad_offset 3");
    // The same stream again and again would go on forever.
    broken(client.list_streams(&NONE), "stream 1 comes after 1");
}

/// Blocks of another tenant, stream or range are refused, and so is a response without blocks if
/// there must be some.
#[test]
fn reads_of_something_else() {
    let answers: [(Reply, &str); 7] = [
        (read(5, Vec::new()), "contains no event from offset 2"),
        (read(1, Vec::new()), "next_offset is 1"),
        (read(5, blocks(9, 1, 2..4).0), "of tenant 9"),
        (read(5, blocks(1, 8, 2..4).0), "of stream 8"),
        (read(5, blocks(1, 1, 0..4).0), "offsets 0 to 1, but 2 was expected"),
        (read(3, blocks(1, 1, 2..4).0), "offsets 3 to 4"),
        (read(9, blocks(1, 1, 2..6).0), "before 5"),
    ];
    for (answer, what) in answers {
        let client = client_of(move |_| answer.clone());
        broken(client.read(STREAM, 2, 3, 0, &NONE), what);
        broken(client.read_blocks(STREAM, 2, 3, 0, &NONE), what);
    }
    let honest = client_of(|_| read(9, blocks(1, 1, 2..5).0));
    assert_eq!(honest.read(STREAM, 2, 3, 0, &NONE).expect("three events").count(), 3);
}

/// Local verification is valid only if the chain reaches the announced end with the announced head:
/// not if events are withheld or lead to another head.
#[test]
fn local_verification_trusts_no_server() {
    let walk = |next_offset: u64, head: [u8; 32], held: u64| {
        let client = client_of(move |request| match request {
            Request::Read(ReadRequest { from_offset, .. }) => {
                read(held.max(*from_offset), blocks_from(*from_offset, held))
            }
            _ => info(next_offset, head),
        });
        client.verify_locally(STREAM, &NONE).expect("it walks")
    };
    let (_, head) = blocks(1, 1, 0..5);
    let found = walk(5, head, 5);
    assert!(found.valid && found.count == 5 && found.head == head && found.position == 9);
    let found = walk(5, head, 3);
    assert_eq!((found.valid, found.count, found.first_bad_offset), (false, 3, 3), "withheld");
    let found = walk(5, head, 0);
    assert_eq!((found.valid, found.count, found.first_bad_offset), (false, 0, 0), "all withheld");
    let found = walk(5, [0xab; 32], 5);
    assert_eq!((found.valid, found.count, found.first_bad_offset), (false, 4, 4), "another head");
    let found = walk(0, [0xab; 32], 0);
    assert_eq!((found.valid, found.first_bad_offset), (false, 0), "empty, with another head");
    // What is appended meanwhile is left out.
    let (_, head) = blocks(1, 1, 0..3);
    let found = walk(3, head, 3);
    assert!(found.valid && found.count == 3);
}

fn blocks_from(from_offset: u64, end: u64) -> Vec<u8> {
    let (all, _) = blocks(1, 1, 0..end);
    let (before, _) = blocks(1, 1, 0..from_offset.min(end));
    all[before.len()..].to_vec()
}

/// A subscription that resumes on a member that lacks its last event waits for that member. It
/// reports a restored backup if the event stays away, and at once on a single server.
#[test]
fn a_lagging_member_is_no_restored_backup() {
    for (members, refusals, resumes) in [(2, 2, true), (2, u32::MAX, false), (0, 1, false)] {
        let attempts = AtomicU32::new(0);
        let client = client_of_members(members, move |request| {
            if matches!(request, Request::CheckHistory(_)) {
                return reply(&Response::CheckHistory(Default::default()));
            }
            let events = |flags, next_offset| {
                let body = SubscribeResponse { next_offset, position: 9 };
                (flags, reply(&Response::Subscribe(body)).1, blocks(1, 1, 0..next_offset).0)
            };
            match attempts.fetch_add(1, Ordering::SeqCst) {
                0 => events(flag::END, 1),
                attempt if attempt <= refusals => error(ErrorCode::OffsetOutOfRange.number()),
                _ => events(flag::MORE, 2),
            }
        });
        let subscription = client.subscribe(STREAM, 0, &NONE).expect("it begins");
        let next = || {
            let page = subscription.next(Some(TIMEOUT)).map_err(|e| e.code)?;
            Ok(page.expect("a page").events().map(|event| event.offset).collect::<Vec<u64>>())
        };
        assert_eq!(next(), Ok(vec![0]));
        assert_eq!(next(), if resumes { Ok(vec![1]) } else { Err(ErrorCode::OffsetOutOfRange) });
    }
}

/// A column that is short, or has no text, is an error: wrappers trust a page's values.
#[test]
fn malformed_attributes_are_refused() {
    for column in [&[1, 0, 0, 0, 0][..], &[2, 2, 0, 0, 0, 2, 0xe9], &[4, 2, 0, 0, 0, 2, 7]] {
        let body = [&[1, 0, 0, 0, b'x'], column].concat();
        let draft = BlockDraft {
            tenant_id: 1,
            stream_id: 1,
            first_offset: 0,
            timestamp_ns: 5,
            count: 1,
            content: content_hash(&body),
            body_crc: crc32c::crc32c(&body),
        };
        let mut block = Vec::new();
        write_block(&mut block, &[0; 32], &draft, &body);
        let client = client_of(move |_| read(1, block.clone()));
        let refused = client.read(STREAM, 0, 1, 0, &NONE).expect_err("malformed");
        assert!(refused.code == ErrorCode::Protocol && refused.detail.contains("column"));
    }
}

/// A server of the last release places a hold without checking it. Its count still reveals a
/// subject without events, and the error's value says that the hold exists.
#[test]
fn an_unchecked_hold_without_events_is_reported() {
    let place = |created, counted: Option<u64>, in_advance| {
        let client = client_of(move |_| {
            let response = Response::PlaceHold(PlaceHoldResponse { created, position: 9 });
            let (flags, mut body, payload) = reply(&response);
            let mut tags = Tags::default();
            counted.into_iter().for_each(|events| tags.set(tag::HELD_EVENTS, events));
            body.extend_from_slice(tags.as_bytes());
            (flags, body, payload)
        });
        let options = PlaceHoldOptions::default().subject("p7").in_advance(in_advance);
        client.place_hold("case", &options, &NONE).map(|hold| (hold.events, hold.is_counted))
    };
    let error = place(true, Some(0), false).unwrap_err();
    assert_eq!((error.reason(), error.value), (ErrorReason::SubjectWithoutEvents, 1));
    assert_eq!(place(true, Some(2), false), Ok((2, true)));
    assert_eq!(place(true, Some(0), true), Ok((0, true)));
    assert_eq!(place(false, Some(0), false), Ok((0, true)));
    assert_eq!(place(true, None, false), Ok((0, false)));
}

/// A server of 0.1.1 sends a block with other subjects unasked, and the client withholds the proof.
#[test]
fn unrequested_disclosures_are_withheld() {
    let (previous, batch) = (genesis(1, 1, "s", DataClass::NonPhi), events(0..3));
    let draft = BlockDraft {
        tenant_id: 1,
        stream_id: 1,
        first_offset: 0,
        timestamp_ns: 5,
        count: 3,
        content: content_hash(batch.payload()),
        body_crc: batch.crc(),
    };
    let mut block = Vec::new();
    let chain = write_block(&mut block, &previous, &draft, batch.payload());
    let head = Head { stream_id: 1, genesis: previous, next_offset: 3, timestamp_ns: 5, chain };
    let record = LedgerEntry::Head(head).encode();
    let keys = Signer::parse_list(&Signer::key_file("db", &[1; 32]).unwrap()).unwrap();
    let root = tree::leaf_hash(&record);
    let (flags, body, _) = reply(&Response::Prove(ProveResponse {
        checkpoint: Checkpoint { origin: origin("db", &[7; 16], 1), size: 1, root }.sign(&keys),
        record,
        stream_name: "s".into(),
        data_class: DataClass::NonPhi.number(),
        previous,
        ..Default::default()
    }));
    let client = client_of(move |_| (flags, body.clone(), block.clone()));
    let error = client.prove(STREAM, 1, &NONE).unwrap_err();
    assert_eq!((error.reason(), error.value), (ErrorReason::OtherSubjects, 2), "{error}");
    let accepting = ProveOptions::default().allow_other_subjects(true);
    client.prove_with(STREAM, 1, &accepting, &NONE).unwrap();
}
