//! Connects the tools to the official MCP SDK, on standard input and output.

use rmcp::model::{
    CallToolRequestParams, CallToolResponse, CallToolResult, ContentBlock, Implementation,
    ListToolsResult, PaginatedRequestParams, ServerCapabilities, ServerConfig,
};
use rmcp::service::{RequestContext, ServerInitializeError};
use rmcp::transport::async_rw::AsyncRwTransport;
use rmcp::{ErrorData, RoleServer, ServerHandler, ServiceExt};
use serde_json::Value as Json;
use tokio::sync::Semaphore;

use super::catalog;
use super::tools::Tools;
use crate::failure::{CliResult, Failure};

const MAX_MESSAGE_BYTES: usize = 1 << 20;
const MAX_RUNNING_CALLS: usize = 16;

struct Server {
    tools: Tools,
    running: Semaphore,
}

/// Serves until standard input closes.
pub(super) async fn serve(tools: Tools) -> CliResult<()> {
    let (input, output) = rmcp::transport::stdio();
    let transport =
        AsyncRwTransport::new_server(input, output).with_max_line_length(MAX_MESSAGE_BYTES);
    let server = Server { tools, running: Semaphore::new(MAX_RUNNING_CALLS) };
    let ended = match server.serve(transport).await {
        Ok(service) => service.waiting().await.map(drop).map_err(|e| e.to_string()),
        Err(ServerInitializeError::ConnectionClosed(_)) => Ok(()),
        Err(error) => Err(error.to_string()),
    };
    ended.map_err(|reason| Failure::failed(reason).during("serving MCP"))
}

impl ServerHandler for Server {
    fn get_info(&self) -> ServerConfig {
        ServerConfig::new(ServerCapabilities::builder().enable_tools().build())
            .with_server_info(Implementation::new("kimberlite", env!("CARGO_PKG_VERSION")))
            .with_instructions(catalog::notice(self.tools.allow_phi))
    }

    async fn list_tools(
        &self,
        _: Option<PaginatedRequestParams>,
        _: RequestContext<RoleServer>,
    ) -> Result<ListToolsResult, ErrorData> {
        Ok(ListToolsResult::with_all_items(catalog::tools(self.tools.allow_phi)))
    }

    async fn call_tool(
        &self,
        request: CallToolRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        if !catalog::tools(self.tools.allow_phi).iter().any(|tool| tool.name == request.name) {
            return Err(ErrorData::invalid_params("unknown tool; tools/list has the names", None));
        }
        let arguments = Json::Object(request.arguments.unwrap_or_default());
        let outcome = match self.running.try_acquire() {
            Ok(_permit) => tokio::select! {
                outcome = self.tools.call(&request.name, &arguments) => outcome,
                () = context.ct.cancelled() => Err("the call was cancelled".to_string()),
            },
            Err(_) => Err(format!("{MAX_RUNNING_CALLS} calls are running; retry later")),
        };
        // Unlike a protocol error, a tool's error reaches the model, which can correct its call.
        let result = match outcome {
            Ok(text) => CallToolResult::success(vec![ContentBlock::text(text)]),
            Err(text) => CallToolResult::error(vec![ContentBlock::text(text)]),
        };
        Ok(result.into())
    }
}
