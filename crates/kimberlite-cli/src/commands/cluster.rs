//! The command `kimberlite cluster`: shows a cluster, and changes its members and its leader.

use clap::Subcommand;
use kimberlite::{Client, ClusterChange, ClusterStatusResponse, MemberStatus, QueryResult, Value};

use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, escape, note};
use crate::rows::{self, RowFormat, integer};
use crate::signals::Signals;

/// A larger difference between clocks is reported, because events get their times from the leader.
const MAX_CLOCK_OFFSET_MS: u64 = 1000;

/// Shows cluster status and changes membership or leadership
///
/// Requires the admin role on all tenants. Set --address to the client address of any member.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite cluster status
  kimberlite cluster add db4.internal:5433
  kimberlite cluster remove db1.internal:5433
  kimberlite cluster transfer")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists the members; fails if there is no leader
    Status {
        /// The output format
        #[arg(short, long, value_enum, default_value_t = RowFormat::Table)]
        format: RowFormat,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
    /// Adds a running server with an empty data directory to the cluster
    Add {
        /// The server's cluster address (cluster.address in its configuration)
        #[arg(value_name = "ADDRESS", value_parser = member_name)]
        member: String,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
    /// Removes a member permanently
    Remove {
        /// The member's cluster address or id
        #[arg(value_parser = member_name)]
        member: String,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
    /// Transfers leadership to another member
    Transfer {
        /// The new leader's cluster address or id [default: any other voter]
        #[arg(value_parser = member_name)]
        member: Option<String>,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
    /// Elects a leader although acknowledged appends may be lost
    ///
    /// After a storage fault, a member waits until it has compared logs with all voters. Use this
    /// command only if `cluster status` suggests it and the missing members cannot be started. Appends
    /// that only they have are lost, and their offsets are reused. The decision is audited.
    AcceptLoss {
        #[command(flatten)]
        connection: ConnectionOptions,
    },
}

/// Refuses an empty name, for example from an unset shell variable.
fn member_name(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" => Err("it is empty; `kimberlite cluster status` lists the members"),
        name => Ok(name.to_string()),
    }
}

/// Runs the action.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let (action, member, connection) = match &args.action {
        Action::Status { format, connection } => {
            rows::check_printable(*format)?;
            let work = async |client: Client| signals.interruptible(status(&client, *format)).await;
            return connection.with_client(DatabaseMode::MustExist, signals, work).await;
        }
        Action::AcceptLoss { connection } => {
            let work = async |client: Client| signals.interruptible(accept_loss(&client)).await;
            return connection.with_client(DatabaseMode::MustExist, signals, work).await;
        }
        Action::Add { member, connection } => (ClusterChange::Add, Some(member), connection),
        Action::Remove { member, connection } => (ClusterChange::Remove, Some(member), connection),
        Action::Transfer { member, connection } => {
            (ClusterChange::Transfer, member.as_ref(), connection)
        }
    };
    let member = member.map_or("", String::as_str);
    let work = async |client: Client| signals.interruptible(change(&client, action, member)).await;
    connection.with_client(DatabaseMode::MustExist, signals, work).await
}

async fn change(client: &Client, action: ClusterChange, member: &str) -> CliResult<()> {
    // The cluster takes an unknown member for one that an earlier copy of the request removed.
    if action == ClusterChange::Remove {
        check_is_member(&client.cluster_status().await?, member)?;
    }
    let position = client.change_cluster(action, member).await.map_err(|error| {
        let is_open = !error.is_refusal();
        let failure = Failure::from(error);
        match is_open {
            true => failure.hint("`kimberlite cluster status` shows whether it has happened"),
            false => failure,
        }
    })?;
    let name = escape::text(member);
    let done = match action {
        ClusterChange::Add => format!("{name} is a member, and votes once it has caught up"),
        ClusterChange::Remove => format!("{name} is no longer a member"),
        ClusterChange::Transfer if member.is_empty() => "another member is the leader".to_string(),
        ClusterChange::Transfer => format!("{name} leads"),
    };
    let mut out = Output::stdout();
    out.line(&format!("{done} (position {position})"))?;
    out.flush()
}

async fn accept_loss(client: &Client) -> CliResult<()> {
    let position = client.accept_cluster_loss().await?;
    let mut out = Output::stdout();
    out.line(&format!("the possible loss is accepted; there is a leader (position {position})"))?;
    out.flush()
}

fn check_is_member(status: &ClusterStatusResponse, name: &str) -> CliResult<()> {
    let has_name = |member: &MemberStatus| {
        member.address == name || name.eq_ignore_ascii_case(&format!("{:016x}", member.member_id))
    };
    if status.members.iter().any(has_name) {
        return Ok(());
    }
    Err(Failure::new(exit::NOT_FOUND, format!("{name:?} is not a member of this cluster"))
        .hint("use the id or the address that `kimberlite cluster status` shows"))
}

async fn status(client: &Client, format: RowFormat) -> CliResult<()> {
    let mut status = client.cluster_status().await?;
    status.members.sort_by(|one, other| one.address.cmp(&other.address));
    rows::print(format, &table(&status, format)?)?;
    warnings(&status).iter().for_each(|warning| note(warning));
    if status.leader_id == 0 {
        return Err(Failure::new(exit::UNAVAILABLE, "the responding member has no leader").hint(
            "resolve any problems above; a majority of the voters must run and reach each other",
        ));
    }
    Ok(())
}

/// The columns. A table for people has only the first few, so that it fits a terminal.
const COLUMNS: [&str; 11] = [
    "member",
    "address",
    "role",
    "reachable",
    "position",
    "version",
    "client_address",
    "config_digest",
    "clock_offset_ms",
    "term",
    "problem",
];
const TABLE_COLUMNS: usize = 6;

fn table(status: &ClusterStatusResponse, format: RowFormat) -> CliResult<QueryResult> {
    let width = if format == RowFormat::Table { TABLE_COLUMNS } else { COLUMNS.len() };
    let row = |member| cells(status, member)[..width].to_vec();
    let rows: Vec<Vec<Value>> = status.members.iter().map(row).collect();
    Ok(QueryResult::from_rows(&COLUMNS[..width], &rows)?)
}

fn cells(status: &ClusterStatusResponse, member: &MemberStatus) -> [Value; COLUMNS.len()] {
    let known = |is_known: bool, value| if is_known { value } else { Value::Null };
    let role = match member.is_voter {
        _ if member.member_id == status.leader_id => "leader",
        true => "follower",
        false => "learner",
    };
    [
        Value::String(format!("{:016x}", member.member_id)),
        Value::String(member.address.clone()),
        Value::String(role.to_string()),
        Value::Bool(member.is_reachable),
        known(member.position != 0, integer(member.position)),
        known(!member.version.is_empty(), Value::String(member.version.clone())),
        Value::String(member.client_address.clone()),
        known(member.config_digest != 0, Value::String(format!("{:016x}", member.config_digest))),
        known(member.is_reachable, Value::Int64(member.clock_offset_ms)),
        integer(status.term),
        known(!member.problem.is_empty(), Value::String(member.problem.clone())),
    ]
}

/// What an operator should look into, compared with the answering member.
fn warnings(status: &ClusterStatusResponse) -> Vec<String> {
    let Some(own) = status.members.iter().find(|member| member.member_id == status.member_id)
    else {
        return vec!["the responding server is not a member of this cluster".to_string()];
    };
    let own_name = escape::text(&own.address);
    let reference = median_clock(status).unwrap_or(own);
    let mut warnings = Vec::new();
    for member in &status.members {
        let name = escape::text(&member.address);
        let shares = |other: &&MemberStatus| {
            other.address < member.address && other.client_address == member.client_address
        };
        if let Some(other) = status.members.iter().find(shares) {
            let other = escape::text(&other.address);
            warnings.push(format!("{name} has the same cluster.client_address as {other}"));
        }
        if !member.problem.is_empty() {
            warnings.push(format!("{name} has a problem: {}", escape::text(&member.problem)));
        }
        if !member.is_reachable {
            warnings.push(format!("{own_name} cannot reach {name}"));
            continue;
        }
        if member.config_digest != 0 && member.config_digest != own.config_digest {
            warnings.push(format!("{name} has other tokens or tenants configured than {own_name}, or other signing keys"));
        }
        let offset_ms = member.clock_offset_ms.saturating_sub(reference.clock_offset_ms);
        if offset_ms.unsigned_abs() > MAX_CLOCK_OFFSET_MS {
            let way = if offset_ms > 0 { "ahead of" } else { "behind" };
            let (ms, other) = (offset_ms.unsigned_abs(), escape::text(&reference.address));
            warnings.push(format!("the clock of {name} is {ms} ms {way} that of {other}"));
        }
    }
    warnings
}

/// The member whose clock the others are compared with, because the responding member's may be the
/// wrong one. Of two medians, one without a problem is preferred.
fn median_clock(status: &ClusterStatusResponse) -> Option<&MemberStatus> {
    let mut members = Vec::from_iter(status.members.iter().filter(|member| member.is_reachable));
    members.sort_by_key(|member| member.clock_offset_ms);
    let medians = members.get(members.len().checked_sub(1)? / 2..=members.len() / 2)?;
    medians.iter().copied().min_by_key(|member| !member.problem.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If the responding member has the wrong clock, it is named and the others are not.
    #[test]
    fn only_the_outlying_clock_is_named() {
        let member = |(member_id, clock_offset_ms)| MemberStatus {
            member_id,
            address: format!("db{member_id}:1"),
            client_address: format!("db{member_id}:2"),
            is_reachable: true,
            clock_offset_ms,
            ..MemberStatus::default()
        };
        let members = [(1, 0), (2, -5000), (3, -5002)].map(member).into();
        let status = ClusterStatusResponse { member_id: 1, members, ..Default::default() };
        assert_eq!(warnings(&status), ["the clock of db1:1 is 5000 ms ahead of that of db2:1"]);
    }

    /// Members that are away, unwell, configured differently or have another time are named, and
    /// others are not.
    #[test]
    fn differences_are_named() {
        let member = |member_id, config_digest, clock_offset_ms| MemberStatus {
            member_id,
            address: format!("db{member_id}:1"),
            client_address: format!("db{}:2", member_id.min(3)),
            is_reachable: config_digest != 0,
            config_digest,
            clock_offset_ms,
            problem: if member_id == 2 { "its disk is full".into() } else { String::new() },
            ..MemberStatus::default()
        };
        let members =
            vec![member(1, 7, 0), member(2, 7, 900), member(3, 8, -1500), member(4, 0, 0)];
        let status = ClusterStatusResponse { member_id: 1, members, ..Default::default() };
        let expected = [
            "db2:1 has a problem: its disk is full",
            "db3:1 has other tokens or tenants configured than db1:1, or other signing keys",
            "the clock of db3:1 is 1500 ms behind that of db1:1",
            "db4:1 has the same cluster.client_address as db3:1",
            "db1:1 cannot reach db4:1",
        ];
        assert_eq!(warnings(&status), expected);
    }
}
