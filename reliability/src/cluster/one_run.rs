//! One run: a new cluster, load and faults for a while, and then every check.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::Ordering;
use std::thread::ScopedJoinHandle;
use std::time::Duration;

use kimberlite_client::CallOptions;
use kimberlite_testbed::{Cluster, MEMBERS};

use super::faults::{Fault, FaultyCluster, sleep_ms};
use super::load::Load;
use super::verdict;
use crate::callers::{Caller, Programs};
use crate::history_client::connect;
use crate::random::Random;
use crate::server::TOKEN;

/// What a run counted, by name.
pub type Counts = BTreeMap<String, u64>;

/// The plan of one run.
pub struct Run<'a> {
    /// The server, the clients and the judge.
    pub programs: &'a Programs,
    /// The compiled `faults.c`.
    pub library: &'a Path,
    /// Gets the members' folders, the history and the journal of faults.
    pub folder: &'a Path,
    /// The kinds to choose from.
    pub faults: &'a [Fault],
    /// For how long new faults begin.
    pub duration: Duration,
}

impl Run<'_> {
    /// Fails with what was found.
    pub fn run(&self, seed: u64) -> Result<Counts, String> {
        let mut cluster = Cluster::new(&self.programs.server, self.folder)?;
        cluster.arguments = vec!["--dev-token".into(), TOKEN.into()];
        let mut faulty = FaultyCluster::new(cluster, self.library)?;
        let counts = self.break_and_check(&mut faulty, Random::new(seed));
        let path = self.folder.join("faults.txt");
        std::fs::write(&path, faulty.journal.join("\n") + "\n")
            .map_err(|e| format!("{}: {e}", path.display()))?;
        verdict::check_processes(&mut faulty.cluster)?;
        counts
    }

    fn break_and_check(
        &self,
        faulty: &mut FaultyCluster,
        random: Random,
    ) -> Result<Counts, String> {
        let leader = faulty.cluster.start_all()?;
        let addresses = faulty.cluster.members.each_ref().map(|member| member.clients.to_string());
        let client = connect(&addresses[leader], TOKEN, 60_000).map_err(|e| e.to_string())?;
        let load = Load::new(client).map_err(|e| e.to_string())?;
        let inject = |random: &mut Random| self.inject(faulty, &load, random);
        run_load(self.programs, &addresses, &load, random, inject)?;

        load.history.judge(&self.programs.judge, self.folder, &load.client, load.small)?;
        verdict::check_times(&load.client, load.small)?;
        let terms = faulty.cluster.members.iter().filter_map(|member| member.metric("term")).max();
        verdict::check_streams(&mut faulty.cluster, &load)?;
        let mut counts = load.history.answers();
        let faults = faulty.journal.iter().filter(|line| !line.ends_with("healed")).count();
        let others = [
            ("batches", load.ledger.totals().appends),
            ("faults", faults as u64),
            ("terms", terms.unwrap_or(0)),
        ];
        let others = others.into_iter().chain(faulty.effects()?);
        counts.extend(others.map(|(name, count)| (name.to_string(), count)));
        Ok(counts)
    }

    /// Ends with a cluster that is ready and has carried load for a second.
    fn inject(
        &self,
        faulty: &mut FaultyCluster,
        load: &Load,
        random: &mut Random,
    ) -> Result<(), String> {
        let end = load.history.elapsed() + self.duration;
        while load.history.elapsed() < end {
            faulty.episode(self.faults, random, &load.history, &load.is_disk_full)?;
        }
        faulty.cluster.start_all()?;
        sleep_ms(1_000);
        Ok(())
    }
}

/// Runs all clients against the members at `addresses` until `disturb` returns.
pub fn run_load(
    programs: &Programs,
    addresses: &[String],
    load: &Load,
    mut random: Random,
    disturb: impl FnOnce(&mut Random) -> Result<(), String>,
) -> Result<(), String> {
    let mut callers = Vec::new();
    for command in &programs.clients {
        // Short deadlines leave outcomes unknown, and long ones outlast the faults.
        let (address, timeout_ms) = (random.pick(addresses), *random.pick(&[700, 20_000]));
        callers.push(Caller::start(command, address, load.small, timeout_ms)?);
    }
    let (first_probe, end) = (callers.len(), &OnceLock::new());
    std::thread::scope(|threads| {
        let follower = threads.spawn(|| load.follow(|| end.get().copied()));
        let mut workers = Vec::new();
        for (number, caller) in callers.into_iter().enumerate() {
            let (random, next) = (random.split(), |_, random: &mut Random| load.pace(200, random));
            workers.push(threads.spawn(move || caller.run(number, &load.history, random, next)));
        }
        for (number, address) in (first_probe..first_probe + MEMBERS).zip(addresses) {
            let random = random.split();
            workers.push(threads.spawn(move || load.probe(number, address, random)));
        }
        for random in [random.split(), random.split()] {
            workers.push(threads.spawn(|| load.append_batches(random)));
        }
        let injected = disturb(&mut random);
        load.stop.store(true, Ordering::SeqCst);
        let worked = workers.into_iter().map(join).fold(Ok(()), Result::and);
        let info = load.client.stream_info(load.batches, &CallOptions::default());
        end.get_or_init(|| info.as_ref().map_or(0, |info| info.next_offset));
        injected.and(worked).and(join(follower))?;
        info.map(drop).map_err(|e| format!("the healed cluster does not serve: {e}"))
    })
}

fn join(thread: ScopedJoinHandle<'_, Result<(), String>>) -> Result<(), String> {
    thread.join().map_err(|_| "a thread panicked")?
}
