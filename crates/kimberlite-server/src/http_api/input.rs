//! Receives an authenticated request's body, and gathers its fields from the URL, headers and body.

use std::time::{Duration, Instant};

use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::http::request::Parts;
use hyper::{HeaderMap, StatusCode, header};
use kimberlite_wire::{Error, ErrorCode, NewEvent, Operation, limit};
use percent_encoding::percent_decode;

use super::cloud_events::{self, unquoted};
use super::fields::Fields;
use super::output::JSON;
use super::problem::Problem;
use super::routes::Route;
use super::schema::{Kind, fields};
use super::session::Session;
use super::trace_context::{TRACEPARENT, traceparent};
use crate::budget::RequestReservation;
use crate::connection::execution::memory_exhausted;
use crate::connection::stall_detection::MIN_BYTES_PER_SECOND;
use crate::metrics::ServerLimit;

/// Receives the body, and reserves memory for it before it arrives.
pub(super) async fn receive(
    session: &Session,
    mut incoming: Incoming,
) -> Result<(Vec<u8>, Option<RequestReservation>), Problem> {
    let (shared, started) = (&session.shared, Instant::now());
    let (mut body, mut reservation) = (Vec::new(), None);
    let mut reserve = |body: &mut Vec<u8>, bytes: u64| {
        if bytes > limit::REQUEST_FRAME_BYTES {
            let error =
                Error::limit("the body's length in bytes", bytes, limit::REQUEST_FRAME_BYTES);
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, error));
        }
        if bytes as usize > body.capacity() {
            let doubled = (2 * body.capacity()).min(limit::REQUEST_FRAME_BYTES as usize);
            let capacity = doubled.max(bytes as usize);
            drop(reservation.take());
            let reserved = session.budget.frame(capacity);
            reservation = Some(reserved.map_err(|refused| memory_exhausted(shared, refused))?);
            body.reserve_exact(capacity - body.len());
        }
        Ok(())
    };
    reserve(&mut body, incoming.size_hint().lower())?;
    while !incoming.is_end_stream() {
        let stall_ms = shared.limits.stall_timeout_ms;
        let allowed_ms = stall_ms + body.len() as u64 * 1_000 / MIN_BYTES_PER_SECOND;
        let deadline = started + Duration::from_millis(allowed_ms);
        let Ok(frame) = tokio::time::timeout_at(deadline.into(), incoming.frame()).await else {
            shared.metrics.reached(ServerLimit::StallTimeout);
            let detail = format!(
                "the body did not arrive within {stall_ms} ms plus a second per 64 KiB \
                 (limits.stall_timeout_ms)"
            );
            let error = Error::new(ErrorCode::Timeout, detail);
            return Err(Problem::new(StatusCode::REQUEST_TIMEOUT, error));
        };
        let Some(frame) = frame else { break };
        let chunk = frame.ok().and_then(|frame| frame.into_data().ok());
        let chunk =
            chunk.ok_or_else(|| Error::invalid("the body is incomplete or has trailers"))?;
        let bytes = body.len() + chunk.len();
        reserve(&mut body, bytes as u64)?;
        body.extend_from_slice(&chunk);
    }
    Ok((body, reservation))
}

/// The fields of a request, and its events if they are CloudEvents. `stream` is from the path.
pub(super) fn parse(
    route: &Route,
    stream: &str,
    head: &Parts,
    body: &[u8],
) -> Result<(Fields, Option<Vec<NewEvent>>), Problem> {
    let mut found = Fields::default();
    if !stream.is_empty() {
        found.add_text(
            &("stream", Kind::Text, ""),
            decoded("the stream's name", stream.as_bytes())?,
        )?;
    }
    for pair in head.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let decode = |text: &str| decoded("the URL", text.replace('+', " ").as_bytes());
        found.add_parameter(route.parameters, &decode(name)?, decode(value)?)?;
    }
    add_headers(&mut found, route, &head.headers)?;
    let Some(shape) = route.body else {
        let error = || Error::invalid("a GET request has no body; use POST").into();
        return if body.is_empty() { Ok((found, None)) } else { Err(error()) };
    };
    let unsupported =
        |detail| Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, Error::invalid(detail));
    if head.headers.get(header::CONTENT_ENCODING).is_some_and(|coding| coding != "identity") {
        return Err(unsupported("the body must not be compressed; remove Content-Encoding"));
    }
    let content_type = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type = content_type.and_then(|value| value.split(';').next()).unwrap_or_default();
    let media_type = media_type.trim().to_ascii_lowercase();
    let text = || std::str::from_utf8(body).map_err(|_| not_utf8("the body"));
    let is_append = route.operation == Operation::Append;
    let is_binary = is_append
        && !media_type.starts_with("application/cloudevents")
        && cloud_events::is_binary(&head.headers);
    let events = match media_type.as_str() {
        _ if is_binary => vec![cloud_events::binary(&head.headers, body)?],
        cloud_events::STRUCTURED if is_append => {
            vec![cloud_events::structured("the CloudEvent", text()?)?]
        }
        cloud_events::BATCH if is_append => cloud_events::batch(text()?)?,
        JSON => {
            found.add_object("the body", shape, text()?)?;
            return Ok((found, None));
        }
        _ => return Err(unsupported("Content-Type must be application/json, as curl --json sets")),
    };
    Ok((found, Some(events)))
}

fn add_headers(found: &mut Fields, route: &Route, headers: &HeaderMap) -> Result<(), Error> {
    for (name, value) in headers {
        let (name, value) = (name.as_str(), value.as_bytes());
        let is_own = name.starts_with("kimberlite-");
        let Some(field) = fields(route.headers).find(|f| f.0.eq_ignore_ascii_case(name)) else {
            // A misspelled header or a precondition must not go unnoticed.
            if is_own || route.is_write() && name.starts_with("if-") {
                return Err(Error::invalid(format!(
                    "this route does not support the header {name}"
                )));
            }
            continue;
        };
        let text = match field.1 {
            _ if name == TRACEPARENT => match traceparent(headers) {
                Some(valid) => valid,
                None => continue,
            },
            Kind::Text if is_own => decoded(field.0, value)?,
            _ => String::from_utf8(unquoted(value)).map_err(|_| not_utf8(field.0))?,
        };
        found.add_text(field, text)?;
    }
    Ok(())
}

fn decoded(what: &str, text: &[u8]) -> Result<String, Error> {
    percent_decode(text).decode_utf8().map(String::from).map_err(|_| not_utf8(what))
}

fn not_utf8(what: &str) -> Error {
    Error::new(ErrorCode::InvalidUtf8, format!("{what} is not valid UTF-8"))
}
