//! The routes under a tenant.

use kimberlite_wire::{Error, Operation};

use super::fields::Fields;
use super::handlers::{self, Call};
use super::output::Work;
use super::schema::{self, ACTOR_HEADERS, APPEND_HEADERS, Groups, RESUME_HEADERS, Shape, TIMEOUT};
use super::subscribe::subscribe;

pub(super) const TENANTS: &str = "/v1/tenants/";
pub(super) const OPENAPI: &str = "/v1/openapi.json";

pub(super) struct Route {
    pub(super) method: &'static str,
    /// The path after the tenant.
    pub(super) path: &'static str,
    pub(super) id: &'static str,
    pub(super) summary: &'static str,
    /// The operation under which the metrics count an invalid request.
    pub(super) operation: Operation,
    pub(super) parameters: Groups,
    pub(super) headers: Groups,
    pub(super) body: Option<&'static Shape>,
    /// For a subscription, the data of each message.
    pub(super) response: &'static Shape,
    pub(super) handler: fn(Call, &mut Fields) -> Result<Work, Error>,
}

const READ: Route = Route {
    method: "POST",
    path: "read",
    id: "readByBody",
    summary: "Read a stream's events, without names or subjects in the URL",
    operation: Operation::ReadFiltered,
    parameters: &[],
    headers: &[ACTOR_HEADERS],
    body: Some(&schema::READ),
    response: &schema::EVENTS,
    handler: handlers::read,
};

const SUBSCRIBE: Route = Route {
    path: "subscribe",
    id: "subscribeByBody",
    summary: "Subscribe, without names or subjects in the URL",
    operation: Operation::Follow,
    headers: &[ACTOR_HEADERS, RESUME_HEADERS],
    body: Some(&schema::SUBSCRIBE),
    response: &schema::EVENT,
    handler: subscribe,
    ..READ
};

pub(super) static ROUTES: [Route; 8] = [
    Route {
        method: "GET",
        path: "streams",
        id: "listStreams",
        summary: "List the streams",
        operation: Operation::ListStreams,
        parameters: &[TIMEOUT],
        body: None,
        response: &schema::STREAMS,
        handler: handlers::list_streams,
        ..READ
    },
    Route {
        path: "streams",
        id: "createStream",
        summary: "Create a stream, or find the one with the same name and data class",
        operation: Operation::CreateStream,
        body: Some(&schema::NEW_STREAM),
        response: &schema::CREATED,
        handler: handlers::create_stream,
        ..READ
    },
    Route {
        path: "streams/{stream}/events",
        id: "append",
        summary: "Append one event or a batch atomically, as JSON or CloudEvents in any mode",
        operation: Operation::Append,
        parameters: &[schema::APPEND_OPTIONS, TIMEOUT],
        headers: &[ACTOR_HEADERS, APPEND_HEADERS],
        body: Some(&schema::APPEND),
        response: &schema::APPENDED,
        handler: handlers::append,
        ..READ
    },
    Route {
        method: "GET",
        path: "streams/{stream}/events",
        id: "read",
        summary: "Read a stream's events",
        parameters: schema::READ_OPTIONS,
        body: None,
        ..READ
    },
    READ,
    Route {
        path: "query",
        id: "query",
        summary: "Run a SQL statement",
        operation: Operation::Query,
        body: Some(&schema::QUERY),
        response: &schema::ROWS,
        handler: handlers::query,
        ..READ
    },
    Route {
        method: "GET",
        id: "subscribe",
        summary: "Subscribe to one stream or to all, as server-sent events",
        parameters: schema::SUBSCRIBE.groups,
        body: None,
        ..SUBSCRIBE
    },
    SUBSCRIBE,
];

impl Route {
    /// If the path is this route's, returns the part that is a stream's name, or an empty string.
    pub(super) fn matches<'a>(&self, path: &'a str) -> Option<&'a str> {
        let Some((before, after)) = self.path.split_once("{stream}") else {
            return (path == self.path).then_some("");
        };
        path.strip_prefix(before)?.strip_suffix(after).filter(|name| !name.is_empty())
    }

    pub(super) fn is_write(&self) -> bool {
        matches!(self.operation, Operation::Append | Operation::CreateStream)
    }
}
