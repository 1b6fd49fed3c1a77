//! The command `kimberlite quotas`: lists, sets and clears the storage quotas of tenants.

use clap::Subcommand;
use kimberlite::{Client, QueryResult, Value};

use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::CliResult;
use crate::output::{Output, note};
use crate::rows::{self, RowFormat, integer};
use crate::signals::Signals;

/// Lists the storage usage of tenants, or sets or clears a quota
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  kimberlite quotas set 7 50GB
  kimberlite quotas
  kimberlite quotas clear 7"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Option<Action>,

    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, clap::Args)]
struct ListArgs {
    /// The output format
    #[arg(short, long, value_enum, default_value_t = RowFormat::Table)]
    format: RowFormat,

    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists the usage and quota of each tenant on which the token is an admin; the default
    List(ListArgs),
    /// Sets a tenant's quota; needs an admin of all tenants
    Set {
        /// The tenant to limit
        tenant_id: u64,
        /// The quota in bytes, or with a unit as in 500MB or 2TiB
        #[arg(value_parser = parse_size)]
        size: u64,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
    /// Removes a tenant's quota; needs an admin of all tenants
    Clear {
        /// The tenant whose quota to remove
        tenant_id: u64,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
}

/// Runs the action.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let (tenant_id, size, connection) = match &args.action {
        None => return list(&args.list, signals).await,
        Some(Action::List(args)) => return list(args, signals).await,
        Some(Action::Set { tenant_id, size, connection }) => (*tenant_id, *size, connection),
        Some(Action::Clear { tenant_id, connection }) => (*tenant_id, 0, connection),
    };
    let work = async |client: Client| signals.interruptible(set(&client, tenant_id, size)).await;
    connection.with_client(DatabaseMode::MustExist, signals, work).await
}

async fn list(args: &ListArgs, signals: &Signals) -> CliResult<()> {
    rows::check_printable(args.format)?;
    let work = async |client: Client| signals.interruptible(usage_table(&client)).await;
    let table = args.connection.with_client(DatabaseMode::MustExist, signals, work).await?;
    rows::print(args.format, &table)
}

async fn usage_table(client: &Client) -> CliResult<QueryResult> {
    let mut rows = Vec::new();
    for tenant_id in client.list_tenants().await? {
        let usage = client.tenant_usage(tenant_id).await?;
        let quota = if usage.quota_bytes == 0 { Value::Null } else { integer(usage.quota_bytes) };
        rows.push(vec![integer(tenant_id), integer(usage.used_bytes), quota]);
    }
    Ok(QueryResult::from_rows(&["tenant", "used_bytes", "quota_bytes"], &rows)?)
}

async fn set(client: &Client, tenant_id: u64, size: u64) -> CliResult<()> {
    let (used, mut out) = (client.set_quota(tenant_id, size).await?.used_bytes, Output::stdout());
    out.line(&match size {
        0 => format!("tenant {tenant_id} uses {used} bytes and has no quota"),
        _ => format!("tenant {tenant_id} uses {used} of {size} bytes"),
    })?;
    if (1..=used).contains(&size) {
        note("warning: the tenant has reached its quota, so its appends are rejected");
    }
    out.flush()
}

/// Zero is rejected, because the call would remove the quota instead of blocking all writes.
fn parse_size(text: &str) -> Result<u64, String> {
    let (number, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let power = |units: [&str; 5], base: u64| {
        let at = units.iter().position(|name| name.eq_ignore_ascii_case(unit.trim_start()))?;
        Some(base.pow(at as u32))
    };
    power(["", "KB", "MB", "GB", "TB"], 1_000)
        .or_else(|| power(["B", "KiB", "MiB", "GiB", "TiB"], 1_024))
        .and_then(|factor| number.parse::<u64>().ok()?.checked_mul(factor))
        .filter(|bytes| *bytes > 0)
        .ok_or_else(|| {
            "use a whole number above 0 and an optional unit, as in 500MB or 2TiB".into()
        })
}
