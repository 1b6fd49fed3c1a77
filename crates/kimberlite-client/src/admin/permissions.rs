//! Asks what the caller may read, because finding out by trial leaves denials in the audit trail.

use kimberlite_wire::{
    DescribePermissionsRequest, DescribePermissionsResponse, Error, ErrorCode, Request, Response,
};

use crate::client::Client;
use crate::config::CallOptions;
use crate::types::unexpected_response;

impl Client {
    /// What this client may read, for the CLI.
    #[doc(hidden)]
    pub async fn describe_permissions(&self) -> Result<DescribePermissionsResponse, Error> {
        describe(self, &CallOptions::default()).await
    }
}

pub(super) async fn describe(
    client: &Client,
    call: &CallOptions,
) -> Result<DescribePermissionsResponse, Error> {
    match client.request(Request::DescribePermissions(DescribePermissionsRequest {}), call).await? {
        Response::DescribePermissions(body) => Ok(body),
        other => Err(unexpected_response(&other)),
    }
}
