//! Repairs damaged entries from other members.

use std::sync::Arc;

use kimberlite_wire::Error;

use super::state::Node;
use crate::link::reply;

pub(super) async fn run(_node: Arc<Node>) -> Error {
    std::future::pending().await
}

pub(super) async fn serve(node: &Node, _body: Vec<u8>) -> Vec<u8> {
    reply::encode::<bool>(Err(node.refusal()))
}
