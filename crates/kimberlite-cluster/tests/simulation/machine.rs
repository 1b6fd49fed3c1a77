//! A machine: a disk, a clock, and a process with a member in it. Each process has a runtime of its
//! own with a paused clock, so that a crash ends all of its tasks and a pause stops them.

use std::io;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use kimberlite_cluster::{ClusterView, Connection, Environment, Member, MemberOptions};
use kimberlite_engine::{BoxFuture, Clock, EngineOptions, Storage};
use kimberlite_log::{Disk, FaultyDisk, UnsyncedWrites};
use kimberlite_wire::{Error, ErrorCode};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{Mutex, mpsc};
use tokio::time::sleep;
use tracing::info;

use crate::disk::{SEGMENT_BYTES, SimulatedDisk};
use crate::encryption;
use crate::network::{Network, Socket};
use crate::random::{number, one_in, pick, within};
use crate::trace::{self, count, now};

pub const ELECTION_MS: u64 = 200;
/// The true time at which a run begins.
const START_NS: u64 = 1_800_000_000_000_000_000;

pub fn true_time_ns() -> u64 {
    START_NS + now() * 1_000_000
}

pub fn address(machine: usize) -> String {
    format!("m{machine}:1")
}

/// The machine at an address for members or for clients.
pub fn machine_at(address: &str) -> usize {
    address[1..2].parse().expect("a machine's address")
}

pub fn paused_runtime() -> Runtime {
    Builder::new_current_thread().enable_time().start_paused(true).build().unwrap()
}

/// Runs a runtime's tasks for a millisecond of its time.
pub fn run_a_step(runtime: &Runtime) {
    runtime.block_on(async { sleep(Duration::from_millis(1)).await });
}

#[derive(Debug, Default)]
pub struct MachineClock {
    pub ahead_ms: AtomicI64,
}

impl Clock for MachineClock {
    fn wall_ns(&self) -> u64 {
        true_time_ns().wrapping_add_signed(self.ahead_ms.load(Ordering::Relaxed) * 1_000_000)
    }

    fn monotonic_ns(&self) -> u64 {
        now() * 1_000_000
    }
}

/// A member that runs, as clients reach it.
#[derive(Clone)]
pub struct Server {
    pub member: Arc<Member>,
    pub runtime: Handle,
    pub clock: Arc<MachineClock>,
}

pub struct Machine {
    pub number: usize,
    pub disk: SimulatedDisk,
    pub clock: Arc<MachineClock>,
    /// When a process is started, if none runs.
    pub starts_at: u64,
    pub pause: Option<Pause>,
    pub is_full: bool,
    /// If set, failures are collected here instead of failing the run, and the machine stays down.
    pub failures: Option<Vec<Error>>,
    /// Whether its next process may copy files, and how many have restarted with a copy.
    pub copies_files: bool,
    pub copies: u64,
    /// The member format of its next process.
    pub format: u16,
    /// The key that encrypts, once the machine has one.
    key: Option<u64>,
    cluster_size: usize,
    network: Network,
    process: Option<Process>,
}

#[derive(Clone, Copy, Debug)]
pub struct Pause {
    pub since: u64,
    /// Whether timers miss the pause, as those of a suspended virtual machine do.
    pub stops_timers: bool,
}

struct Process {
    runtime: Runtime,
    started: Arc<OnceLock<Result<Arc<Member>, Error>>>,
    /// Set once it is asked to stop.
    stopped: Option<Arc<OnceLock<Result<(), Error>>>>,
}

fn empty_disk() -> FaultyDisk {
    let disk = FaultyDisk::new(number());
    if one_in(4) { disk.with_copies() } else { disk }
}

impl Machine {
    pub fn new(number: usize, cluster_size: usize, network: Network) -> Machine {
        Machine {
            number,
            disk: SimulatedDisk::new(empty_disk(), pick(&[0, 1, 2, 6])),
            clock: Arc::default(),
            starts_at: within(0..=30),
            pause: None,
            is_full: false,
            failures: None,
            copies_files: false,
            copies: 0,
            format: 6,
            key: None,
            cluster_size,
            network,
            process: None,
        }
    }

    pub fn engine_options(&self) -> EngineOptions {
        EngineOptions {
            storage: Storage::Disk(Arc::new(self.disk.clone())),
            segment_bytes: SEGMENT_BYTES,
            clock: self.clock.clone(),
            // These two run on real time, which a busy machine must not use up.
            audit_window_ms: 3_600_000,
            query_timeout_ms: 3_600_000,
            ..EngineOptions::default()
        }
    }

    pub fn is_down(&self) -> bool {
        self.process.is_none()
    }

    pub fn member(&self) -> Option<&Arc<Member>> {
        self.process.as_ref()?.started.get()?.as_ref().ok()
    }

    /// Whether its member is ready, and how it sees the cluster.
    pub fn view(&self) -> Option<(bool, ClusterView)> {
        // Outside of its runtime, a member would compare its times with the real clock.
        let _entered = self.process.as_ref()?.runtime.enter();
        self.member().map(|member| (member.is_ready(), member.view()))
    }

    pub fn server(&self) -> Option<Server> {
        let (member, runtime) = (self.member()?.clone(), self.process.as_ref()?.runtime.handle());
        Some(Server { member, runtime: runtime.clone(), clock: self.clock.clone() })
    }

    pub fn step(&mut self) {
        trace::set_running(Some(self.number));
        match &self.process {
            None if now() >= self.starts_at => self.start(),
            Some(process) if self.pause.is_none() => {
                run_a_step(&process.runtime);
                self.convert();
                self.restart_after_copy();
                self.supervise();
            }
            _ => {}
        }
        trace::set_running(None);
    }

    fn start(&mut self) {
        info!("the process starts");
        self.disk.state().was_faulty = self.is_full;
        if encryption::is_enabled() && !one_in(4) {
            self.key = Some(within(1..=3));
        }
        let keys = self.key.map(encryption::keys);
        let options = MemberOptions {
            engine: self.engine_options().with_keys(keys.as_ref()).unwrap(),
            address: address(self.number),
            client_address: format!("m{}:2", self.number),
            members: (0..self.cluster_size).map(address).collect(),
            election_timeout: Duration::from_millis(ELECTION_MS),
            form_timeout: Duration::from_secs(60),
        };
        let environment = Arc::new(MachineEnvironment {
            number: self.number,
            network: self.network.clone(),
            accepted: Mutex::new(self.network.listen(self.number)),
            disk: self.disk.clone(),
            format: self.format,
        });
        let (runtime, started) = (paused_runtime(), Arc::new(OnceLock::new()));
        let (result, network) = (started.clone(), self.network.clone());
        let (copies_files, disk) = (self.copies_files, self.disk.clone());
        runtime.spawn(async move {
            let member = Member::start(options, environment).await;
            if let Ok(member) = &member {
                // With a signing key, an erasure would wait for real threads.
                match crate::removal::is_enabled() {
                    true => member.engine().enable_removal(),
                    false => member.engine().set_signing_keys(crate::signing::keys()),
                }
                crate::compression::configure(member.engine());
                if copies_files {
                    member.enable_file_copies();
                }
                if !member.engine().is_complete() {
                    count("restarts before a removal's record was applied");
                }
                let is_excused = disk.state().was_corrupted || disk.state().was_faulty;
                let rejected = member.engine().rejected_checkpoints();
                assert!(rejected == 0 || is_excused, "recovery rejects a checkpoint");
                let told = network.state().votes.last_term(member.id());
                let term = member.view().status.term;
                assert!(term >= told, "{member:?} has forgotten its vote of term {told}");
            }
            result.get_or_init(|| member.map(Arc::new));
        });
        self.process = Some(Process { runtime, started, stopped: None });
    }

    /// Does the work of the conversion thread, and sometimes that of an operator who rotates keys.
    fn convert(&self) {
        let Some(disk) = self.member().and_then(|m| m.engine().encrypted_disk()) else { return };
        if one_in(1000) {
            disk.set_keys(encryption::keys(within(1..=3))).unwrap();
        }
        if one_in(20) && matches!(disk.convert_step(), Ok(Some(_))) {
            count("conversion steps");
        }
    }

    fn restart_after_copy(&mut self) {
        let has_copied = |member: &Arc<Member>| member.has_copied_files().now_or_never().is_some();
        if !self.is_stopping() && self.member().is_some_and(has_copied) {
            count("restarts with copied files");
            self.copies += 1;
            self.stop(false);
        }
    }

    /// Whether it has files from another member that are not part of its log yet.
    pub fn is_receiving(&self) -> bool {
        self.disk.faulty.list().iter().flatten().any(|name| name.starts_with(".received-"))
    }

    /// Ends a process that has stopped or failed, as a service manager would.
    fn supervise(&mut self) {
        let Some(process) = &self.process else { return };
        if self.disk.faulty.crashed() {
            self.starts_at = now() + within(1..=300);
            return self.cut_power();
        }
        let result = match (process.started.get(), &process.stopped) {
            (Some(Err(error)), _) => Some(Err(error.clone())),
            (Some(Ok(_)), Some(stopped)) => stopped.get().cloned(),
            (Some(Ok(member)), None) => member.failure().map(Err),
            (None, _) => None,
        };
        let Some(result) = result else { return };
        if let (Err(error), Some(failures)) = (&result, &mut self.failures) {
            failures.push(error.clone());
            self.starts_at = u64::MAX;
        } else if let Err(error) = result {
            // A trap that a process springs as it ends hits the next one.
            let was_faulty =
                self.disk.state().was_faulty || error.detail.ends_with("a simulated error");
            let is_excused = was_faulty && error.code == ErrorCode::Storage;
            assert!(is_excused, "m{} has failed: {error}", self.number);
            count("members that their disk stopped");
            self.starts_at = now() + within(1..=200);
        }
        self.kill();
    }

    /// Stops it as a server does at SIGTERM.
    pub fn stop(&mut self, hands_over: bool) {
        let Some(Server { member, runtime, .. }) = self.server() else { return self.kill() };
        let Some(Process { stopped: stopped @ None, .. }) = &mut self.process else { return };
        let stopped = stopped.insert(Arc::default()).clone();
        runtime.spawn(async move {
            if hands_over {
                member.hand_over().await;
            }
            let result = member.stop().await;
            stopped.get_or_init(|| result);
        });
    }

    pub fn is_stopping(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.stopped.is_some())
    }

    pub fn kill(&mut self) {
        self.disk.faulty = self.disk.faulty.restart();
        self.end_process(true);
    }

    pub fn cut_power(&mut self) {
        use UnsyncedWrites::{Keep, Lose, Random};
        self.disk.faulty = self.disk.faulty.power_cycle(pick(&[Lose, Keep, Random, Random]));
        self.end_process(false);
    }

    pub fn replace_disk(&mut self) {
        self.cut_power();
        (self.disk.faulty, self.is_full) = (empty_disk(), false);
    }

    fn end_process(&mut self, has_power: bool) {
        info!("the process of m{} ends", self.number);
        self.network.state().stop_listening(self.number, has_power);
        (self.process, self.pause) = (None, None);
    }

    pub fn resume(&mut self) {
        if let (Some(pause), Some(process)) = (self.pause.take(), &self.process)
            && !pause.stops_timers
        {
            trace::set_running(Some(self.number));
            let missed = Duration::from_millis(now() - pause.since);
            process.runtime.block_on(tokio::time::advance(missed));
            trace::set_running(None);
        }
    }

    /// Leaves this many bytes free; `None` for plenty.
    pub fn set_free_bytes(&mut self, free: Option<u64>) {
        self.disk.faulty.set_capacity(free.map(|free| self.disk.faulty.used() + free));
        self.is_full = free.is_some();
        self.disk.state().was_faulty |= self.is_full;
    }
}

#[derive(Debug)]
struct MachineEnvironment {
    number: usize,
    network: Network,
    accepted: Mutex<mpsc::UnboundedReceiver<Socket>>,
    disk: SimulatedDisk,
    format: u16,
}

impl Environment for MachineEnvironment {
    fn member_format(&self) -> u16 {
        self.format
    }

    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        let socket = self.network.clone().connect(self.number, machine_at(address));
        Box::pin(async { Ok(Box::new(socket.await?) as Box<dyn Connection>) })
    }

    fn accept(&self) -> BoxFuture<'_, Option<Box<dyn Connection>>> {
        Box::pin(async {
            Some(Box::new(self.accepted.lock().await.recv().await?) as Box<dyn Connection>)
        })
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        let disk = self.disk.clone();
        tokio::spawn(async move {
            let longest_ms = disk.state().delay_ms;
            let longest_ms = longest_ms + disk.state().slow_ms;
            let added_ms = disk.state().added_ms;
            sleep(Duration::from_millis(added_ms + within(0..=longest_ms))).await;
            while disk.state().is_stalled {
                sleep(Duration::from_millis(5)).await;
            }
            disk.state().reads = 0;
            disk.state().writes = 0;
            work();
            let state = disk.state();
            // Opening a folder writes, and so does everything else except reading for a laggard.
            if state.reads > 0 && state.writes == 0 {
                count("reads of entries from disk");
            }
        });
    }
}
