//! Replaces members under load, and disturbs each step of their copy of the files.

use std::path::{Path, PathBuf};

use kimberlite_client::{
    CallOptions, DataClass, EraseOffsetsOptions, Error, EventBatch, ExpectedOffset,
    RemovalStatusOptions, StreamId,
};
use kimberlite_testbed::{Cluster, MEMBERS, with_decompressed};

use super::load::Load;
use super::one_run::run_load;
use super::verdict;
use crate::callers::Programs;
use crate::history_client::connect;
use crate::random::Random;
use crate::server::{TOKEN, token_section};
use crate::workers::create;

/// What a member logs at each step of a copy.
const STEPS: [&str; 3] =
    ["copies another one's files", "has copied the files", "the log now has the files"];
const DISTURBANCES: [Disturbance; 4] =
    [Disturbance::KillNew, Disturbance::KillSource, Disturbance::KillLeader, Disturbance::Erase];
const SEGMENT_BYTES: usize = 32 << 20;
const LARGE_EVENT_BYTES: usize = 4 << 20;

#[derive(Clone, Copy, Debug)]
enum Disturbance {
    KillNew,
    KillSource,
    KillLeader,
    Erase,
}

/// The options of the join test.
#[derive(clap::Args)]
pub struct JoinTest {
    #[command(flatten)]
    programs: Programs,
    /// The directory for the members' data and the history.
    #[arg(long)]
    folder: PathBuf,
    /// Determines the load.
    #[arg(long)]
    seed: u64,
}

/// Applies the checks of a fault run, and searches the members' files for erased events.
pub fn run(test: &JoinTest) -> Result<String, String> {
    let mut cluster = Cluster::new(&test.programs.server, &test.folder)?;
    let token = token_section(&test.programs.server).map_err(|e| format!("the token: {e}"))?;
    cluster.configuration =
        format!("[storage]\nsegment_bytes = {SEGMENT_BYTES}\n[removal]\nenabled = true\n{token}");
    let leader = cluster.start_all()?;
    let addresses = cluster.members.each_ref().map(|member| member.clients.to_string());
    let load = connect(&addresses[leader], TOKEN, 60_000).and_then(Load::new);
    let load = load.map_err(|e| e.to_string())?;
    let rounds = Vec::from_iter(STEPS.iter().flat_map(|step| DISTURBANCES.map(|it| (*step, it))));
    let secrets = fill(&load, rounds.len()).map_err(|e| e.to_string())?;
    let replaced = run_load(&test.programs, &addresses, &load, Random::new(test.seed), |_| {
        rounds.iter().zip(0..).try_for_each(|((step, disturbance), offset)| {
            replace(&mut cluster, &load, step, *disturbance, (secrets, offset))
                .map_err(|e| format!("{disturbance:?} after {step:?}: {e}"))
        })
    });
    verdict::check_processes(&mut cluster).and(replaced)?;
    let history =
        load.history.judge(&test.programs.judge, &test.folder, &load.client, load.small)?;
    verdict::check_streams(&mut cluster, &load)?;
    let batches = load.ledger.totals().appends;
    Ok(format!("replaced {} members during {batches} batches; {history}", rounds.len()))
}

fn secret(offset: u64) -> String {
    format!("the diagnosis at offset {offset}.")
}

/// Appends an event for each round to erase, and then enough for a copy. Returns their stream.
fn fill(load: &Load, rounds: usize) -> Result<StreamId, Error> {
    let append = |stream, event: Vec<u8>| {
        let events = EventBatch::from_events([event])?;
        load.client.append(stream, ExpectedOffset::Any, events, &CallOptions::default()).map(drop)
    };
    let secrets = create(&load.client, "secrets", DataClass::NonPhi)?;
    (0..rounds as u64).try_for_each(|offset| append(secrets, secret(offset).into_bytes()))?;
    let large = create(&load.client, "large", DataClass::NonPhi)?;
    for _ in 0..3 * SEGMENT_BYTES / LARGE_EVENT_BYTES {
        append(large, vec![7; LARGE_EVENT_BYTES])?;
    }
    Ok(secrets)
}

/// Empties a follower, and disturbs the cluster when that member has logged `step`.
fn replace(
    cluster: &mut Cluster,
    load: &Load,
    step: &str,
    disturbance: Disturbance,
    (secrets, offset): (StreamId, u64),
) -> Result<(), String> {
    let leader = cluster.start_all()?;
    let (new, source) = ((leader + 1) % MEMBERS, (leader + 2) % MEMBERS);
    cluster.members[new].kill()?;
    let (logged, data) =
        (cluster.members[new].log().len(), cluster.members[new].folder.join("data"));
    std::fs::remove_dir_all(&data).map_err(|e| format!("{}: {e}", data.display()))?;
    cluster.start(new)?;
    let has_reached = |it: &Cluster| it.members[new].log()[logged..].contains(step).then_some(());
    cluster.wait_for("the step", has_reached)?;
    let (call, reference) = (CallOptions::timeout_ms(60_000), format!("request-{offset}"));
    match disturbance {
        Disturbance::KillNew => cluster.members[new].kill()?,
        Disturbance::KillSource => cluster.members[source].kill()?,
        Disturbance::KillLeader => cluster.members[leader].kill()?,
        Disturbance::Erase => {
            let options = EraseOffsetsOptions::default();
            let erased = load.client.erase_offsets(&reference, secrets, &[offset], &options, &call);
            erased.map_err(|e| format!("the erasure: {e}"))?;
            let options = RemovalStatusOptions::default().reference(reference).compact(true);
            cluster.wait_for("the erasure to complete", |_| {
                load.client.removal_status(&options, &call).ok().filter(|it| it.is_removed)
            })?;
            check_residue(&data, &secret(offset))?;
            cluster.start_all()?;
            check_residue(&data, &secret(offset))?;
        }
    }
    cluster.start_all().map(drop)
}

fn check_residue(directory: &Path, text: &str) -> Result<(), String> {
    let files = directory.read_dir().map_err(|e| format!("{}: {e}", directory.display()))?;
    for path in files.flatten().map(|file| file.path()) {
        // The member may have deleted the file meanwhile.
        let bytes = with_decompressed(&std::fs::read(&path).unwrap_or_default());
        if String::from_utf8_lossy(&bytes).contains(text) {
            return Err(format!("{} contains an erased event", path.display()));
        }
    }
    Ok(())
}
