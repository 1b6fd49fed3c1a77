//! What clients of each protocol version get when a message has more than its fixed fields.

use kimberlite_server::{Server, ServerConfig};
use kimberlite_wire::frame::{encode_frame_head, flag};
use kimberlite_wire::*;

use crate::common::{ANY, RawClient, assert_error, error_of};

const TOKEN: &str = "secret";

type Client = RawClient<std::net::TcpStream>;

/// Sends a request, and returns the body of the response.
fn call(client: &mut Client, request: Tagged<Request>, payload: &[u8]) -> Result<Vec<u8>, Error> {
    let (mut body, mut frame, id) = (Vec::new(), Vec::new(), 1_000);
    request.encode(&mut body);
    let (operation, len) = (request.body.operation().number(), payload.len() as u32);
    encode_frame_head(FrameKind::Request, 0, operation, id, 0, &body, len, &mut frame);
    client.send_bytes(&[&frame, payload].concat());
    let frame = client.receive().expect("a response");
    if frame.header.has(flag::ERROR) { Err(error_of(&frame)) } else { Ok(frame.body.to_vec()) }
}

fn hello(protocol_version: u16) -> Tagged<Request> {
    let (tenant_id, auth_token) = (1, TOKEN.into());
    Request::Hello(HelloRequest { protocol_version, tenant_id, auth_token, ..Default::default() })
        .into()
}

fn connect(server: &Server, protocol_version: u16) -> Client {
    let mut client = RawClient::connect(server.local_addr());
    call(&mut client, hello(protocol_version), &[]).unwrap();
    client
}

/// A later client's optional field is ignored. Its required field stops only that request, before
/// it has any effect.
#[test]
fn unknown_fields_are_ignored_unless_required() {
    let server = Server::start(ServerConfig::development(TOKEN)).unwrap();
    let mut client = connect(&server, PROTOCOL_VERSION + 1);
    let create = CreateStreamRequest { name: "visits".into(), data_class: 1 };
    let create = |is_required| {
        Tagged::from(Request::CreateStream(create.clone())).with(Tag::new(30_000, is_required), 1u8)
    };
    assert_error(call(&mut client, create(true), &[]), ErrorCode::VersionMismatch, "tag 30000");
    let created = call(&mut client, create(false), &[]).unwrap();
    assert!(CreateStreamResponse::decode(&created).unwrap().created);

    let hello = hello(PROTOCOL_VERSION).with(Tag::new(30_000, true), 1u8);
    let refused = call(&mut RawClient::connect(server.local_addr()), hello, &[]);
    assert_error(refused, ErrorCode::VersionMismatch, "tag 30000");
}

/// `repeated` is a trailer in protocol 4, and a tagged field since then.
#[test]
fn responses_have_the_form_of_the_connection() {
    let server = Server::start(ServerConfig::development(TOKEN)).unwrap();
    let stream_id = RawClient::open(server.local_addr(), 1, TOKEN).create_stream("visits");
    let events = EventBatch::from_events([NewEvent::new("x").event_id("e1")]).unwrap();
    let append = Request::AppendIf(AppendIfRequest {
        appends: vec![StreamAppend { stream_id, expected_offset: ANY, count: 1 }],
        idempotent: true,
        count: 1,
        payload_crc: events.crc(),
        ..AppendIfRequest::default()
    });
    for (version, expected) in [(4, &[0][..]), (4, &[1]), (5, &[14, 0, 1, 0, 0, 0, 1])] {
        let mut client = connect(&server, version);
        let body = call(&mut client, append.clone().into(), events.payload()).unwrap();
        let response = Response::decode(Operation::AppendIf, &body).unwrap();
        assert_eq!(response.trailer(&body).unwrap(), expected, "version {version}");
    }
}
