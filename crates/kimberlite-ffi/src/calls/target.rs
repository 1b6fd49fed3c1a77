//! What an operation works on, and which client counts it.

use std::sync::Arc;

use kimberlite_client::Config;

use crate::objects::client::ClientState;
use crate::objects::cursor::CursorState;
use crate::objects::reader::ReaderState;
use crate::objects::subscription::SubscriptionState;

/// What an operation works on.
pub(crate) trait OperationTarget: Send + 'static {
    /// The client whose close waits for the operation.
    fn client(&self) -> Option<&Arc<ClientState>>;
}

impl OperationTarget for Arc<ClientState> {
    fn client(&self) -> Option<&Arc<ClientState>> {
        Some(self)
    }
}

impl OperationTarget for Arc<ReaderState> {
    fn client(&self) -> Option<&Arc<ClientState>> {
        Some(&self.client)
    }
}

impl OperationTarget for Arc<CursorState> {
    fn client(&self) -> Option<&Arc<ClientState>> {
        Some(&self.client)
    }
}

impl OperationTarget for Arc<SubscriptionState> {
    fn client(&self) -> Option<&Arc<ClientState>> {
        Some(&self.client)
    }
}

/// What a new client is made from.
impl OperationTarget for Config {
    fn client(&self) -> Option<&Arc<ClientState>> {
        None
    }
}

/// A client that is being closed, or `None` where that was done before.
impl OperationTarget for Option<Arc<ClientState>> {
    fn client(&self) -> Option<&Arc<ClientState>> {
        None
    }
}
