//! Worker processes that are killed and paused, on a cluster that changes its leader.
//!
//! All workers append the offsets that they handle to one journal. A stale owner's commit would
//! normally go unnoticed, because it covers handled events. So the test also rewinds the group while
//! the workers are paused: if a commit from before the pause took effect, the journal has a gap.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use fastrand::Rng;
use kimberlite_client::blocking::Client;
use kimberlite_client::{Config, ErrorCode, GroupStatus, StreamId, SubscribeOptions};
use kimberlite_testbed::{seeds, send_signal, test_size, wait_for, wait_until};

use crate::common::cluster::Cluster;
use crate::common::*;
use crate::workers::{GROUP, SUBJECTS, append};

/// Makes the test's process a worker. Its lines are a seed, the journal's path and the addresses.
const WORKER_VARIABLE: &str = "KIMBERLITE_TEST_WORKER";
const WORKERS: usize = 3;
const HANDLER_TIME: Duration = Duration::from_millis(5);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Leave,
    Pause,
    Failover,
}

/// No event is lost, each subject's events are handled in order, and no stale owner commits.
#[test]
fn workers_survive_kills_pauses_and_failovers() {
    if let Ok(settings) = std::env::var(WORKER_VARIABLE) {
        return work(&Vec::from_iter(settings.lines()));
    }
    for seed in seeds(1, 4) {
        let mut run = Run::start(seed);
        let mut faults =
            [Fault::Kill, Fault::Leave, Fault::Pause, Fault::Failover].repeat(test_size(1, 2));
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

/// Handles events, some of which fail, until standard input is closed.
fn work(settings: &[&str]) {
    let mut random = Rng::with_seed(settings[0].parse().unwrap());
    let mut journal = File::options().append(true).open(settings[1]).unwrap();
    let config = Config::new(settings[2..].iter().copied()).token(TOKEN);
    let client = wait_for("a connection", || Client::connect(config.clone()).ok());
    let options = SubscribeOptions::group(GROUP).backoff_ms(5);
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
                if random.u32(..30) == 0 {
                    return worker.settle(Some("Failure"));
                }
                let line = format!("{} {}\n", std::process::id(), page.unwrap().first_offset());
                journal.write_all(line.as_bytes()).unwrap();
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
    random: Rng,
    is_rewound: bool,
}

impl Run {
    fn start(seed: u64) -> Run {
        let cluster = Cluster::start();
        let (client, journal) = (cluster.client(0), cluster.folder.path().join("journal"));
        File::create(&journal).unwrap();
        let (stream, random) = (stream(&client, "accounts"), Rng::with_seed(seed));
        // Groups are rejected until the leader knows that all members support them.
        let create = || client.subscribe_with(SubscribeOptions::group(GROUP), &NONE).ok();
        wait_for("a group", create).leave(&NONE).unwrap();
        let workers = Vec::new();
        let mut run = Run {
            workers,
            client,
            cluster,
            stream,
            journal,
            appended: 0,
            random,
            is_rewound: false,
        };
        run.workers = (0..WORKERS).map(|_| run.spawn()).collect();
        run.wait("a balanced group", |status| owners(status).len() == WORKERS);
        run
    }

    fn spawn(&mut self) -> Worker {
        let mut settings =
            vec![self.random.u64(..).to_string(), self.journal.display().to_string()];
        settings.extend(self.cluster.configs.iter().map(|config| config.listen[0].clone()));
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", std::thread::current().name().unwrap(), "--nocapture"]);
        command.env(WORKER_VARIABLE, settings.join("\n"));
        Worker(command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap())
    }

    fn wait(&mut self, what: &str, condition: impl Fn(&GroupStatus) -> bool) {
        wait_until(what, || {
            for worker in &mut self.workers {
                assert_eq!(worker.0.try_wait().unwrap(), None, "a worker has exited");
            }
            self.client.group_status(GROUP, &NONE).is_ok_and(|status| condition(&status))
        });
    }

    /// Appends events, and returns while the workers are handling them.
    fn make_busy(&mut self) {
        let wanted = self.handled() + self.random.u64(10..30);
        append(&self.client, self.stream, self.appended..self.appended + 120);
        self.appended += 120;
        wait_until("progress", || self.handled() >= wanted);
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
        self.wait("all commits", |status| status.lag_events == 0);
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
