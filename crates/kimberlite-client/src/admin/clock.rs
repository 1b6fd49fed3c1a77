//! The database's clock.

use kimberlite_wire::{
    ClockStatusRequest, ClockStatusResponse, ConfirmClockRequest, ConfirmClockResponse, Error,
    Request, Response,
};

use super::generated_types::{ClockConfirmation, ClockStatus};
use crate::client::Client;
use crate::config::CallOptions;
use crate::types::unexpected_response;

pub(super) async fn clock_status(
    client: &Client,
    call: &CallOptions,
) -> Result<ClockStatus, Error> {
    match client.request(Request::ClockStatus(ClockStatusRequest {}), call).await? {
        Response::ClockStatus(ClockStatusResponse { clock_ns, log_ns, warning, suspension }) => {
            Ok(ClockStatus { clock_ns, log_ns, warning, suspension })
        }
        other => Err(unexpected_response(&other)),
    }
}

pub(super) async fn confirm_clock(
    client: &Client,
    date: &str,
    call: &CallOptions,
) -> Result<ClockConfirmation, Error> {
    let request = ConfirmClockRequest { date: date.to_string() };
    match client.request(Request::ConfirmClock(request), call).await? {
        Response::ConfirmClock(ConfirmClockResponse { accepted_jump, resumed }) => {
            Ok(ClockConfirmation { accepted_jump, resumed })
        }
        other => Err(unexpected_response(&other)),
    }
}
