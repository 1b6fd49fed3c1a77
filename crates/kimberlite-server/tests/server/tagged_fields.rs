//! Which clients a server accepts, and what it does with fields and operations that it lacks.

use kimberlite_server::{Server, ServerConfig};
use kimberlite_wire::frame::{encode_frame_head, flag};
use kimberlite_wire::*;

use crate::common::{RawClient, assert_error, error_of};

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

/// Clients before release 0.1.1 are told to upgrade, also if they speak the current protocol.
/// Other programs may have any version.
#[test]
fn unsupported_clients_are_told_to_upgrade() {
    let server = Server::start(ServerConfig::development(TOKEN)).unwrap();
    let greet = |protocol_version, name: &str, version: &str| {
        let hello = HelloRequest {
            protocol_version,
            tenant_id: 1,
            auth_token: TOKEN.into(),
            client_name: name.into(),
            client_version: version.into(),
        };
        call(&mut RawClient::connect(server.local_addr()), Request::Hello(hello).into(), &[])
    };
    for (protocol, name) in [(0, ""), (1, "kimberlite-go"), (4, "other"), (5, "kimberlite-cli")] {
        let error = greet(protocol, name, "0.1.0").unwrap_err();
        assert_eq!((error.code, error.is_retryable()), (ErrorCode::VersionMismatch, false));
        assert!(error.detail.contains("upgrade the client to Kimberlite 0.1.1"), "{error}");
    }
    for (protocol, name, version) in
        [(5, "kimberlite-cli", "0.1.1"), (5, "other", "0.1.0"), (5, "", ""), (9, "other", "v7")]
    {
        let welcome = HelloResponse::decode(&greet(protocol, name, version).unwrap()).unwrap();
        assert_eq!(welcome.protocol_version, PROTOCOL_VERSION);
    }
}

/// The forms that members of release 0.1.1 relay are rejected if a client sends them.
#[test]
fn retired_request_forms_are_rejected() {
    let server = Server::start(ServerConfig::development(TOKEN)).unwrap();
    let mut client = connect(&server, PROTOCOL_VERSION);
    for number in [36, 38, 45, 46, 47, 48, 81] {
        let mut frame = Vec::new();
        encode_frame_head(FrameKind::Request, 0, number, 7, 0, &[], 0, &mut frame);
        client.send_bytes(&frame);
        let error = error_of(&client.receive().expect("a response"));
        assert!(error.detail.contains(&format!("does not support operation {number}")), "{error}");
    }
    let expire = Request::Expire(ExpireRequest::default()).into();
    assert_error(call(&mut client, expire, &[0; 8]), ErrorCode::Protocol, "takes no payload");
}
