//! Messages: every body of every operation, decoded, encoded and decoded again.

mod reference;

use kimberlite_wire::codec::DecodeError;
use kimberlite_wire::{
    Actor, Column, CreditBody, ErrorBody, GoawayBody, Operation, Request, Response, StreamInfo,
    Tagged, Value,
};

use crate::INJECTED;

/// Reads a body and writes it again.
type Again = fn(Operation, &[u8]) -> Result<Vec<u8>, DecodeError>;

/// Every kind of body: those that belong to an operation, then those that stand alone.
const KINDS: [(&str, Again); 8] = [
    ("request", request),
    ("response", response),
    ("ErrorBody", error),
    ("CreditBody", credit),
    ("GoawayBody", goaway),
    ("Column", column),
    ("StreamInfo", stream_info),
    ("Actor", actor),
];

/// The input: which body, of which operation, then its bytes.
pub fn run(input: &[u8]) {
    let [choice, operation, body @ ..] = input else { return };
    let (kind, again) = KINDS[usize::from(*choice) % KINDS.len()];
    let operation = Operation::ALL[usize::from(*operation) % Operation::ALL.len()];
    tagged(operation, body);
    let Ok(written) = again(operation, body) else { return };
    let twice = again(operation, &written).expect("what was written can be read");
    assert_eq!(twice, written, "a message changes when it is read and written again");
    let mut longer = written.clone();
    longer.extend_from_slice(b"of a newer peer");
    let longer = again(operation, &longer).expect("bytes behind the fields are passed over");
    assert_eq!(longer, written, "bytes behind the fields change a message");
    let fields = match kind {
        "request" | "response" => reference::fields("operation", operation.name(), kind),
        name => reference::fields("struct", name, "fields"),
    };
    let expected = reference::canonical(fields, body).expect("a malformed body was accepted");
    assert_eq!(written, expected, "the codec and the specification disagree");
}

/// A request or response with tagged fields is encoded as it was decoded.
fn tagged(operation: Operation, body: &[u8]) {
    if let Ok(request) = Tagged::<Request>::decode(operation, body) {
        let bytes = written(|out| request.encode(out));
        let again = Tagged::<Request>::decode(operation, &bytes).expect("a valid request");
        assert_eq!(written(|out| again.encode(out)), bytes);
    }
    if let Ok(response) = Tagged::<Response>::decode(operation, body) {
        let bytes = written(|out| response.encode(out));
        assert_eq!(Tagged::<Response>::decode(operation, &bytes), Ok(response));
    }
}

fn request(operation: Operation, body: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let mut request = Request::decode(operation, body)?;
    assert_eq!(request.operation(), operation);
    if INJECTED
        && let Request::Query(query) = &mut request
        && query.at_kind == 1
        && let [_, _, Value::Float64(number), _, ..] = &mut query.params[..]
    {
        // The injected bug: the third parameter of a query of the past loses its sign.
        *number = number.abs();
    }
    Ok(written(|out| request.encode(out)))
}

fn response(operation: Operation, body: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let response = Response::decode(operation, body)?;
    assert_eq!(response.operation(), operation);
    Ok(written(|out| response.encode(out)))
}

fn error(_: Operation, body: &[u8]) -> Result<Vec<u8>, DecodeError> {
    kimberlite_wire::Error::decode(body)?;
    let body = ErrorBody::decode(body)?;
    let error = kimberlite_wire::Error::from_body(body.clone());
    // An error that calls itself a success becomes one of the protocol.
    assert!(body.code == 0 || error.to_body() == body, "an error loses something on its way");
    assert!(!error.to_string().is_empty());
    Ok(written(|out| body.encode(out)))
}

fn credit(_: Operation, body: &[u8]) -> Result<Vec<u8>, DecodeError> {
    CreditBody::decode(body).map(|body| written(|out| body.encode(out)))
}

fn goaway(_: Operation, body: &[u8]) -> Result<Vec<u8>, DecodeError> {
    GoawayBody::decode(body).map(|body| written(|out| body.encode(out)))
}

fn column(_: Operation, body: &[u8]) -> Result<Vec<u8>, DecodeError> {
    Column::decode(body).map(|body| written(|out| body.encode(out)))
}

fn stream_info(_: Operation, body: &[u8]) -> Result<Vec<u8>, DecodeError> {
    StreamInfo::decode(body).map(|body| written(|out| body.encode(out)))
}

fn actor(_: Operation, body: &[u8]) -> Result<Vec<u8>, DecodeError> {
    Actor::decode(body).map(|body| written(|out| body.encode(out)))
}

fn written(encode: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    encode(&mut out);
    out
}
