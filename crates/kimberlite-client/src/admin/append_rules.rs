//! Rules that reject appends without valid JSON or without a subject.

use kimberlite_wire::{Error, Request, Response, SetAppendRuleRequest};

use super::generated_types::{AppendRuleChange, SetAppendRuleOptions};
use crate::client::Client;
use crate::config::CallOptions;
use crate::types::unexpected_response;

pub(super) async fn set_append_rule(
    client: &Client,
    streams: &str,
    options: &SetAppendRuleOptions,
    call: &CallOptions,
) -> Result<AppendRuleChange, Error> {
    let request = SetAppendRuleRequest {
        streams: streams.into(),
        require_json: options.require_json,
        require_subject: options.require_subject,
    };
    match client.request(Request::SetAppendRule(request), call).await? {
        Response::SetAppendRule(body) => {
            Ok(AppendRuleChange { changed: body.changed, position: body.position })
        }
        other => Err(unexpected_response(&other)),
    }
}
