//! The HTTP API: JSON over HTTP/1.1 on the client port.
//!
//! It only translates. Each request becomes a call of the client core, whose requests take the same
//! path to the database as those of a native connection. `schema` and `routes` declare all fields,
//! and both the parser and the OpenAPI document follow from them.

mod cloud_events;
mod connection;
mod fields;
mod handlers;
mod input;
mod json;
mod openapi;
mod output;
mod problem;
mod routes;
mod schema;
mod service;
mod session;
mod socket;
mod subscribe;
mod trace_context;

pub(crate) use connection::serve;
pub(crate) use service::{HttpApi, serves};
