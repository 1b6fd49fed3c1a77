//! Worker processes that are killed and paused, on a cluster that changes its leader.
//!
//! Events fail, are parked and replayed, the filter changes, and streams are deleted meanwhile.
//!
//! All workers append the offsets that they handle to one journal. A stale owner's commit would
//! normally go unnoticed, because it covers handled events. So the test also rewinds the group while
//! the workers are paused: if a commit from before the pause took effect, the journal has a gap.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use fastrand::Rng;
use kimberlite_client::blocking::Client;
use kimberlite_client::{
    Config, ErrorCode, EventFilter, GroupStatus, Role, StreamId, SubscribeOptions,
};
use kimberlite_server::{Tenants, TokenConfig};
use kimberlite_testbed::{seeds, send_signal, test_size, wait_for, wait_until};

use crate::common::cluster::{Cluster, OFFICER};
use crate::common::*;
use crate::workers::{GROUP, SUBJECTS, append};

/// Makes the test's process a worker. Its lines are a seed, the journal's path, the stream prefix
/// and the addresses.
const WORKER_VARIABLE: &str = "KIMBERLITE_TEST_WORKER";
const WORKERS: usize = 3;
/// The exit code of a worker that an event has killed.
const KILLED: i32 = 9;
const HANDLER_TIME: Duration = Duration::from_millis(5);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Leave,
    Pause,
    Failover,
    /// One event always fails until it has been parked, and is then replayed.
    Poison,
    /// One event kills every worker that gets it, until it has been parked.
    Killer,
    /// A rolling deploy widens the filter.
    Widen,
    /// A stream of the group is erased and deleted.
    Delete,
}

/// No event is lost, each subject's events are handled in order, and no stale owner commits.
#[test] // slow
fn workers_survive_kills_pauses_and_failovers() {
    if let Ok(settings) = std::env::var(WORKER_VARIABLE) {
        return work(&Vec::from_iter(settings.lines()));
    }
    for seed in seeds(1, 4) {
        let mut run = Run::start(seed);
        let processes = [Fault::Kill, Fault::Leave, Fault::Pause, Fault::Failover];
        let events = [Fault::Poison, Fault::Killer, Fault::Widen, Fault::Delete];
        let mut faults = [processes, events].concat().repeat(test_size(1, 2));
        run.random.shuffle(&mut faults);
        println!("seed {seed}: {faults:?}");
        for fault in faults {
            run.make_busy();
            run.inject(fault);
        }
        run.drain();
        run.rewind_while_paused();
        run.drain();
    }
}

/// The file whose existence makes an event fail in some way.
fn marker(journal: &Path, kind: &str, offset: u64) -> PathBuf {
    journal.with_file_name(format!("{kind}-{offset}"))
}

/// Handles events, some of which fail, until standard input is closed.
fn work(settings: &[&str]) {
    let mut random = Rng::with_seed(settings[0].parse().unwrap());
    let mut journal = File::options().append(true).open(settings[1]).unwrap();
    let config = Config::new(settings[3..].iter().copied()).token(TOKEN);
    let client = wait_for("a connection", || Client::connect(config.clone()).ok());
    let filter = match settings[2] {
        "" => EventFilter::default(),
        prefix => EventFilter::default().stream_prefix(prefix),
    };
    let options = SubscribeOptions::group(GROUP).filter(filter).backoff_ms(5).max_attempts(2);
    let worker = client.subscribe_with(options, &NO_DEADLINE).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let _ = std::io::stdin().read_to_end(&mut Vec::new());
            // After a timeout, the lease expires.
            let _ = worker.leave(&NONE);
        });
        let error = loop {
            let handled = worker.next(None).and_then(|page| {
                std::thread::sleep(HANDLER_TIME);
                let page = page.unwrap();
                let is_marked =
                    |kind| marker(settings[1].as_ref(), kind, page.first_offset()).exists();
                if is_marked("Killer") {
                    std::process::exit(KILLED);
                }
                if is_marked("Poison") || random.u32(..30) == 0 {
                    return worker.settle(Some("Failure"));
                }
                if page.source(0).unwrap().stream == "accounts" {
                    let line = format!("{} {}\n", std::process::id(), page.first_offset());
                    journal.write_all(line.as_bytes()).unwrap();
                }
                worker.settle(None)
            });
            if let Err(error) = handled {
                break error;
            }
        };
        if error.code != ErrorCode::Closed {
            eprintln!("{error}");
            std::process::exit(1);
        }
    });
}

/// Dropping it kills the process.
struct Worker(Child);

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

struct Run {
    workers: Vec<Worker>,
    client: Client,
    cluster: Cluster,
    stream: StreamId,
    journal: PathBuf,
    appended: u64,
    /// The filter of new workers.
    prefix: String,
    random: Rng,
    is_rewound: bool,
}

impl Run {
    fn start(seed: u64) -> Run {
        let mut cluster = Cluster::prepare();
        let officer = TokenConfig::new(OFFICER, Role::Admin, Tenants::All, OFFICER).unwrap();
        cluster.configs.iter_mut().for_each(|config| config.tokens.push(officer.clone()));
        cluster.allows_removal = true;
        cluster.start_all();
        let (client, journal) = (cluster.client(0), cluster.folder.path().join("journal"));
        File::create(&journal).unwrap();
        let (stream, random) = (stream(&client, "accounts"), Rng::with_seed(seed));
        // Groups are rejected until the leader knows that all members support them.
        let options =
            SubscribeOptions::group(GROUP).filter(EventFilter::default().stream_prefix("account"));
        let create = || client.subscribe_with(options.clone(), &NONE).ok();
        wait_for("a group", create).leave(&NONE).unwrap();
        let workers = Vec::new();
        let mut run = Run {
            workers,
            client,
            cluster,
            stream,
            journal,
            appended: 0,
            prefix: "account".into(),
            random,
            is_rewound: false,
        };
        run.workers = (0..WORKERS).map(|_| run.spawn()).collect();
        run.wait("a balanced group", |status| owners(status).len() == WORKERS);
        run
    }

    fn spawn(&mut self) -> Worker {
        let mut settings = vec![
            self.random.u64(..).to_string(),
            self.journal.display().to_string(),
            self.prefix.clone(),
        ];
        settings.extend(self.cluster.configs.iter().map(|config| config.listen[0].clone()));
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", std::thread::current().name().unwrap(), "--nocapture"]);
        command.env(WORKER_VARIABLE, settings.join("\n"));
        Worker(command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap())
    }

    fn wait(&mut self, what: &str, condition: impl Fn(&GroupStatus) -> bool) {
        wait_until(what, || {
            for at in 0..self.workers.len() {
                if let Some(status) = self.workers[at].0.try_wait().unwrap() {
                    assert_eq!(status.code(), Some(KILLED), "a worker has exited");
                    self.workers[at] = self.spawn();
                }
            }
            self.client.group_status(GROUP, &NONE).is_ok_and(|status| condition(&status))
        });
    }

    fn replay(client: &Client) {
        // During a failover, the next call does it.
        let _ = client.replay_parked(GROUP, &Default::default(), &NONE);
    }

    /// Makes the next event fail until it is parked, and other subjects have passed it.
    fn park_next(&mut self, kind: Fault) {
        self.drain();
        let (offset, first) = (self.appended, self.handled());
        let marker = marker(&self.journal, &format!("{kind:?}"), offset);
        File::create(&marker).unwrap();
        append(&self.client, self.stream, offset..offset + 3 * SUBJECTS);
        self.appended += 3 * SUBJECTS;
        let client = self.client.clone();
        self.wait("a parked subject", |status| {
            let others =
                Vec::from_iter(status.parked.iter().map(|e| e.offset).filter(|at| *at != offset));
            let options = kimberlite_client::ReplayParkedOptions::default()
                .stream(status.parked.first().map_or(StreamId(1), |e| e.stream));
            if !others.is_empty() {
                client.replay_parked(GROUP, &options.offsets(others), &NONE).unwrap();
            }
            status.lag_events == 2
                && status.parked.iter().map(|e| (e.offset, e.replaying)).eq([(offset, false)])
        });
        assert_eq!(self.handled(), first + 3 * (SUBJECTS - 1));
        std::fs::remove_file(marker).unwrap();
    }

    /// Appends events, and returns while the workers are handling them.
    fn make_busy(&mut self) {
        let wanted = self.handled() + self.random.u64(10..30);
        append(&self.client, self.stream, self.appended..self.appended + 120);
        self.appended += 120;
        wait_until("progress", || {
            Run::replay(&self.client);
            self.handled() >= wanted
        });
    }

    fn inject(&mut self, fault: Fault) {
        let victim = self.random.usize(..WORKERS);
        match fault {
            Fault::Kill => self.workers[victim] = self.spawn(),
            Fault::Leave => {
                // Waiting closes its standard input.
                assert!(self.workers[victim].0.wait().unwrap().success());
                self.workers[victim] = self.spawn();
            }
            Fault::Pause => {
                send_signal(&self.workers[victim].0, "STOP").unwrap();
                self.drain();
                self.make_busy();
                send_signal(&self.workers[victim].0, "CONT").unwrap();
            }
            Fault::Failover => {
                let leader = self.cluster.leader();
                self.cluster.servers[leader] = None;
                self.make_busy();
                self.cluster.start_all();
            }
            Fault::Poison | Fault::Killer => self.park_next(fault),
            Fault::Widen => {
                self.prefix.pop();
                for at in 0..WORKERS {
                    let new = self.spawn();
                    self.make_busy();
                    assert!(
                        std::mem::replace(&mut self.workers[at], new).0.wait().unwrap().success()
                    );
                }
            }
            Fault::Delete => {
                let closed = stream(&self.client, "account-closed");
                append(&self.client, closed, 0..SUBJECTS);
                let reference = format!("stream-{}", closed.0);
                let addresses = self.cluster.configs.iter().map(|config| &config.listen[0]);
                let officer = Client::connect(Config::new(addresses).token(OFFICER)).unwrap();
                officer.erase_stream(&reference, closed, &Default::default(), &NONE).unwrap();
                officer.delete_stream(closed, &Default::default(), &NONE).unwrap();
            }
        }
    }

    fn rewind_while_paused(&mut self) {
        self.make_busy();
        self.workers.iter().for_each(|worker| send_signal(&worker.0, "STOP").unwrap());
        self.wait("expired leases", |status| status.workers == 0);
        self.client.rewind_reader(GROUP, &Default::default(), &NONE).unwrap();
        File::create(&self.journal).unwrap();
        self.is_rewound = true;
        self.workers.iter().for_each(|worker| send_signal(&worker.0, "CONT").unwrap());
    }

    /// Once the group has committed everything, the journal must have everything.
    fn drain(&mut self) {
        let client = self.client.clone();
        self.wait("all commits", |status| {
            Run::replay(&client);
            status.lag_events == 0 && status.parked.is_empty()
        });
        assert_eq!(self.handled(), self.appended);
    }

    /// Counts the distinct events in the journal, and checks that none precedes its predecessor.
    fn handled(&self) -> u64 {
        let journal = std::fs::read_to_string(&self.journal).unwrap();
        let (mut counts, mut processes) = ([0; SUBJECTS as usize], BTreeSet::new());
        for line in journal.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
            let (process, offset) = line.split_once(' ').unwrap();
            let offset: u64 = offset.parse().unwrap();
            let (count, number) = (&mut counts[(offset % SUBJECTS) as usize], offset / SUBJECTS);
            // A resumed worker finishes the one event that it had, but must not start another.
            let may_be_stale = processes.insert(process) && self.is_rewound;
            assert!(number <= *count || may_be_stale, "offset {offset} is out of order");
            *count += u64::from(number == *count);
        }
        counts.iter().sum()
    }
}

fn owners(status: &GroupStatus) -> BTreeSet<&str> {
    status.partitions.iter().map(|p| p.worker.as_str()).filter(|id| !id.is_empty()).collect()
}
