//! Saved views.

use kimberlite_wire::{Error, ErrorCode, Request, Response, SetViewRequest};

use super::generated_types::{
    CreateViewOptions, CreateViewResult, DropViewResult, ViewInfo, ViewList,
};
use crate::client::Client;
use crate::config::{At, CallOptions};
use crate::types::unexpected_response;

pub(super) async fn create_view(
    client: &Client,
    name: &str,
    sql: &str,
    options: &CreateViewOptions,
    call: &CallOptions,
) -> Result<CreateViewResult, Error> {
    let request = SetViewRequest {
        name: name.to_string(),
        sql: sql.to_string(),
        columns: options.columns.clone().unwrap_or_default(),
        replace: options.replace,
    };
    match client.request(Request::SetView(request), call).await? {
        Response::SetView(body) => {
            Ok(CreateViewResult { changed: body.changed, position: body.position })
        }
        other => Err(unexpected_response(&other)),
    }
}

pub(super) async fn drop_view(
    client: &Client,
    name: &str,
    call: &CallOptions,
) -> Result<DropViewResult, Error> {
    let options = CreateViewOptions { columns: None, replace: true };
    let result = create_view(client, name, "", &options, call).await?;
    Ok(DropViewResult { dropped: result.changed, position: result.position })
}

pub(super) async fn list_views(client: &Client, call: &CallOptions) -> Result<ViewList, Error> {
    let sql = "SELECT name, sql, columns, version, created_by, created_ns FROM _views";
    let mut views = Vec::new();
    let result = client.query(sql, &[], At::Now, call).await?;
    for row in result.rows() {
        views.push(ViewInfo {
            name: row.str(0)?.to_string(),
            sql: row.str(1)?.to_string(),
            columns: row.str(2)?.to_string(),
            version: row.i64(3)?.cast_unsigned(),
            created_by: row.str(4)?.to_string(),
            created_ns: row.i64(5)?.cast_unsigned(),
        });
    }
    Ok(ViewList { views })
}
