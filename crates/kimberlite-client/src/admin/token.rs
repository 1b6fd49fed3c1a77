//! Token renewal.

use kimberlite_wire::{Error, limit};

use super::generated_types::TokenIdentity;
use crate::client::Client;
use crate::config::CallOptions;

pub(super) async fn set_token(
    client: &Client,
    token: &str,
    call: &CallOptions,
) -> Result<TokenIdentity, Error> {
    let bytes = token.len() as u64;
    if bytes > limit::TOKEN_BYTES {
        return Err(Error::limit("the length of token in bytes", bytes, limit::TOKEN_BYTES));
    }
    let (principal, role) = client.backend.set_token(token, call).await?;
    Ok(TokenIdentity { principal, role: role.name().to_string() })
}
