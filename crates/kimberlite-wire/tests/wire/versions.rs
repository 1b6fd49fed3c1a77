//! Which servers a session accepts.

use kimberlite_wire::frame::{encode_frame_head, flag};
use kimberlite_wire::session::{Action, Session, SessionConfig};
use kimberlite_wire::*;

/// The result of connecting to a server of these versions, and the number of dials. No time passes.
fn connect(protocol_version: u16, server_version: &str) -> (Result<(), Error>, usize) {
    let config = SessionConfig {
        addresses: vec!["server:5432".into()],
        tenant_id: 1,
        auth_token: String::new(),
        client_version: String::new(),
        options: ClientOptions::default(),
        seed: 1,
    };
    let server_version = server_version.into();
    let mut body = Vec::new();
    HelloResponse { protocol_version, server_version, ..Default::default() }.encode(&mut body);
    let mut welcome = Vec::new();
    let hello = Operation::Hello.number();
    encode_frame_head(FrameKind::Response, flag::END, hello, 1, 0, &body, 0, &mut welcome);

    let mut session = Session::new(config, 0);
    session.connect(60_000, 0);
    let mut dials = 0;
    loop {
        match session.poll_action().expect("the call ends without waiting").body {
            Action::Dial { connection, .. } => {
                dials += 1;
                session.connected(connection, 0);
            }
            Action::Send { connection, .. } => session.received(connection, &welcome, 0),
            Action::Done { result, .. } => return (result.map(drop), dials),
            _ => {}
        }
    }
}

/// A server before release 0.1.1 fails the call at once, also if it speaks the current protocol.
#[test]
fn unsupported_servers_are_not_retried() {
    for (protocol_version, server_version, remedy) in [
        (1, "0.1.0", "upgrade the server to Kimberlite 0.1.1"),
        (4, "other", "upgrade the server to Kimberlite 0.1.1"),
        (5, "0.1.0", "upgrade the server to Kimberlite 0.1.1"),
        (PROTOCOL_VERSION + 1, "9.0.0", "upgrade the client"),
    ] {
        let (result, dials) = connect(protocol_version, server_version);
        let error = result.unwrap_err();
        assert_eq!((error.code, dials), (ErrorCode::VersionMismatch, 1));
        assert!(error.detail.contains(remedy) && !error.is_retryable(), "{error}");
    }
    for server_version in ["0.1.1", "0.2.0", "0.10.0"] {
        assert_eq!(connect(5, server_version), (Ok(()), 1));
    }
}
