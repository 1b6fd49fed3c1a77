//! Upgrades a cluster of the last release, one member at a time.

use std::path::PathBuf;
use std::process::Command;

use kimberlite_client::{CallOptions, ClusterChange, DataClass, Error, EventBatch, ExpectedOffset};
use kimberlite_testbed::{Cluster, MEMBERS};

use super::load::Load;
use super::one_run::run_load;
use super::verdict;
use crate::callers::Programs;
use crate::history_client::connect;
use crate::random::Random;
use crate::server::{TOKEN, token_section};
use crate::workers::create;

/// How many calls of the history must complete under each leader.
const CALLS_PER_LEADER: u64 = 20;
/// Large enough to start a segment, and for the leader to ask the members for their space.
const LARGE_EVENT_BYTES: usize = 5 << 20;

/// The options of the upgrade test.
#[derive(clap::Args)]
pub struct UpgradeTest {
    #[command(flatten)]
    programs: Programs,
    /// The released `kimberlite-server`.
    #[arg(long)]
    from: PathBuf,
    /// The commands of reliability/clients/relayed.py, with the SDK of each release.
    #[arg(long = "relayed-client", required = true)]
    relayed_clients: Vec<String>,
    /// The directory for the members' data and the history.
    #[arg(long)]
    folder: PathBuf,
    /// Determines the load, and which member is upgraded first.
    #[arg(long)]
    seed: u64,
}

/// Upgrades one cluster whose followers relay writes, and one under load.
pub fn run(test: &UpgradeTest) -> Result<String, String> {
    Ok(format!("{}\n{}", with_relays(test)?, under_load(test)?))
}

/// At every stage of the upgrade, each member leads, and the next one relays every form of write.
fn with_relays(test: &UpgradeTest) -> Result<String, String> {
    let mut cluster = Cluster::new(&test.from, &test.folder.join("relays"))?;
    let token = token_section(&test.from).map_err(|e| format!("the token: {e}"))?;
    cluster.configuration = format!("[removal]\nenabled = true\n{token}");
    // Otherwise, a follower would redirect its clients to the leader.
    cluster.cluster_options = "behind_balancer = true".into();
    cluster.start_all()?;
    cluster.program = test.programs.server.clone();
    let mut runs = 0;
    for upgraded in 0..MEMBERS {
        cluster.members[upgraded].stop()?;
        cluster.start_all()?;
        for leader in 0..MEMBERS {
            let follower = (leader + 1) % MEMBERS;
            for command in &test.relayed_clients {
                runs += 1;
                transfer(&mut cluster, leader)?;
                let address = cluster.members[follower].clients.to_string();
                run_relayed(command, &address, runs).map_err(|error| {
                    format!("members 0 to {upgraded} are new, {follower} relays: {error}")
                })?;
            }
        }
    }
    verdict::check_processes(&mut cluster)?;
    Ok(format!("followers relayed every form of write in {runs} runs"))
}

fn run_relayed(command: &str, address: &str, run: usize) -> Result<(), String> {
    let mut words = command.split_whitespace();
    let mut client = Command::new(words.next().ok_or("a client's command is empty")?);
    let status = client.args(words).args([address, TOKEN, &format!("run-{run}")]).status();
    match status.map_err(|e| format!("{command}: {e}"))? {
        status if status.success() => Ok(()),
        status => Err(format!("{command} failed with {status}")),
    }
}

/// Makes a member the leader.
fn transfer(cluster: &mut Cluster, index: usize) -> Result<(), String> {
    let address = cluster.members[index].address.to_string();
    // A transfer is rejected until the member has caught up.
    cluster.wait_for(&format!("member {index} to lead"), |cluster| {
        let leader = cluster.leader()?;
        if leader != index {
            let client = connect(&cluster.members[leader].clients.to_string(), TOKEN, 60_000);
            let options = CallOptions::default();
            client.ok()?.change_cluster(ClusterChange::Transfer, &address, &options).ok()?;
        }
        (cluster.leader() == Some(index)).then_some(())
    })
}

/// Applies the checks of a fault run, and requires appends to succeed at every stage.
fn under_load(test: &UpgradeTest) -> Result<String, String> {
    let mut cluster = Cluster::new(&test.from, &test.folder)?;
    cluster.arguments = vec!["--dev-token".into(), TOKEN.into()];
    let leader = cluster.start_all()?;
    let addresses = cluster.members.each_ref().map(|member| member.clients.to_string());
    let load = connect(&addresses[leader], TOKEN, 60_000).and_then(Load::new);
    let load = load.map_err(|e| e.to_string())?;
    cluster.program = test.programs.server.clone();
    let first = leader + (test.seed % MEMBERS as u64) as usize;
    let upgraded = run_load(&test.programs, &addresses, &load, Random::new(test.seed), |_| {
        serve_from(&mut cluster, &load, leader)?;
        (first..first + MEMBERS).try_for_each(|at| upgrade(&mut cluster, &load, at % MEMBERS))
    });
    verdict::check_processes(&mut cluster).and(upgraded)?;
    let history =
        load.history.judge(&test.programs.judge, &test.folder, &load.client, load.small)?;
    verdict::check_times(&load.client, load.small)?;
    verdict::check_streams(&mut cluster, &load)?;
    Ok(format!(
        "upgraded {MEMBERS} members during {} batches; {history}",
        load.ledger.totals().appends
    ))
}

/// Restarts a member with the new binary. It then leads, and so does the next one to be upgraded,
/// so that each version replicates to the other.
fn upgrade(cluster: &mut Cluster, load: &Load, index: usize) -> Result<(), String> {
    cluster.members[index].stop()?;
    append_large(load).map_err(|e| format!("an append while member {index} is down: {e}"))?;
    cluster.start_all()?;
    serve_from(cluster, load, index)?;
    serve_from(cluster, load, (index + 1) % MEMBERS)
}

/// Transfers leadership to a member, and waits until it has served part of the load.
fn serve_from(cluster: &mut Cluster, load: &Load, index: usize) -> Result<(), String> {
    transfer(cluster, index)?;
    let calls = || load.history.answers().values().sum::<u64>();
    let wanted = calls() + CALLS_PER_LEADER;
    append_large(load).map_err(|e| format!("an append while member {index} leads: {e}"))?;
    cluster.wait_for("the clients' calls", |_| (calls() >= wanted).then_some(()))
}

fn append_large(load: &Load) -> Result<(), Error> {
    let stream = create(&load.client, "large", DataClass::NonPhi)?;
    let events = EventBatch::from_events([vec![7; LARGE_EVENT_BYTES]])?;
    load.client.append(stream, ExpectedOffset::Any, events, &CallOptions::default()).map(drop)
}
