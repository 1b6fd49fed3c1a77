//! Three real members with simulated disks, linked by pipes in memory. Their databases follow the
//! simulated clock, while elections and heartbeats take real time.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kimberlite::blocking::Client;
use kimberlite::core::{Execution, Executor, block_on};
use kimberlite_cluster::{Connection, Environment, Member, MemberOptions, Role};
use kimberlite_engine::{BoxFuture, TaggedResponse};
use kimberlite_log::{FaultyDisk, UnsyncedWrites};
use kimberlite_testbed::{TIMEOUT, wait_for, wait_until};
use kimberlite_wire::{Error, ErrorCode, Request, Tagged};
use tokio::io::DuplexStream;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::mpsc;

use super::engine::{
    SimulatedClock, configure, direct_client, engine_options, officer, with_chunks,
};

const SIZE: usize = 3;
const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The listening members, by address.
type Network = Arc<Mutex<BTreeMap<String, mpsc::UnboundedSender<DuplexStream>>>>;

pub struct Cluster {
    clock: Arc<SimulatedClock>,
    network: Network,
    disks: [FaultyDisk; SIZE],
    /// Each member has its own runtime, so that a crash ends all of its tasks.
    runtimes: BTreeMap<usize, Runtime>,
    router: Arc<Router>,
    /// Runs the client's requests.
    _calls: Runtime,
}

fn address(number: usize) -> String {
    format!("m{number}:1")
}

fn new_runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_time().build().unwrap()
}

impl Cluster {
    /// Forms a cluster from a closed database and two empty disks.
    pub fn found(disk: FaultyDisk, clock: &Arc<SimulatedClock>) -> Cluster {
        let calls = new_runtime();
        let router = Router { members: Mutex::default(), runtime: calls.handle().clone() };
        let mut cluster = Cluster {
            clock: clock.clone(),
            network: Network::default(),
            disks: [disk, FaultyDisk::new(1), FaultyDisk::new(2)],
            runtimes: BTreeMap::new(),
            router: Arc::new(router),
            _calls: calls,
        };
        cluster.start_missing();
        cluster
    }

    pub fn client(&self) -> Client {
        let (_, leader) = wait_for("a leader", || self.router.leader());
        direct_client(self.router.clone(), leader.engine().log_id())
    }

    /// Starts the members that do not run, and waits until all vote and have caught up.
    pub fn start_missing(&mut self) {
        // A new member's start returns only after it has heard from the others.
        let mut starting = Vec::new();
        for number in 0..SIZE {
            if !self.runtimes.contains_key(&number) {
                let runtime = new_runtime();
                let start = Member::start(self.options(number), self.listen(number));
                starting.push((number, runtime.spawn(start)));
                self.runtimes.insert(number, runtime);
            }
        }
        for (number, task) in starting {
            let member = block_on(task).unwrap().unwrap();
            configure(member.engine());
            self.router.members.lock().unwrap().insert(number, Arc::new(member));
        }
        wait_until("all members are ready", || {
            self.router.members.lock().unwrap().values().all(|member| member.is_ready())
        });
    }

    pub fn crash_leader(&mut self) {
        let (number, _) = wait_for("a leader", || self.router.leader());
        self.crash(number);
    }

    fn crash(&mut self, number: usize) {
        self.disks[number] = self.disks[number].power_cycle(UnsyncedWrites::Random);
        self.network.lock().unwrap().remove(&address(number));
        let member = self.router.members.lock().unwrap().remove(&number);
        self.runtimes.remove(&number);
        drop(member);
    }

    fn options(&self, number: usize) -> MemberOptions {
        MemberOptions {
            engine: engine_options(&self.disks[number], &self.clock),
            address: address(number),
            client_address: format!("m{number}:2"),
            members: (0..SIZE).map(address).collect(),
            election_timeout: ELECTION_TIMEOUT,
            form_timeout: TIMEOUT,
        }
    }

    fn listen(&self, number: usize) -> Arc<dyn Environment> {
        let (sender, accepted) = mpsc::unbounded_channel();
        self.network.lock().unwrap().insert(address(number), sender);
        let accepted = tokio::sync::Mutex::new(accepted);
        Arc::new(PipeEnvironment { network: self.network.clone(), accepted })
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        (0..SIZE).for_each(|number| self.crash(number));
    }
}

/// Sends each request to the leader, and repeats it after a change of leaders, as a session does.
struct Router {
    members: Mutex<BTreeMap<usize, Arc<Member>>>,
    runtime: Handle,
}

impl Router {
    fn leader(&self) -> Option<(usize, Arc<Member>)> {
        let members = self.members.lock().unwrap();
        for (number, member) in members.iter() {
            let role = *member.role().borrow();
            if matches!(role, Role::Leader { .. }) {
                return Some((*number, member.clone()));
            }
        }
        None
    }

    async fn send(
        &self,
        request: Tagged<Request>,
        payload: Bytes,
    ) -> Result<TaggedResponse, Error> {
        use ErrorCode::{Closed, ClusterUnavailable, Overloaded};
        let started = Instant::now();
        let mut failure = Error::new(ClusterUnavailable, "no member leads");
        while started.elapsed() < TIMEOUT {
            if let Some((_, leader)) = self.leader() {
                // A caller's appends are rejected after one has failed in this way.
                let caller = officer(leader.engine());
                let sent = leader.execute(&caller, request.clone(), payload.clone(), Some(TIMEOUT));
                match sent.await {
                    Err(error)
                        if matches!(error.code, Closed | ClusterUnavailable | Overloaded) =>
                    {
                        failure = error;
                    }
                    result => return result,
                }
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Err(failure)
    }
}

impl Executor for Router {
    fn execute(
        self: Arc<Self>,
        request: Tagged<Request>,
        payload: Bytes,
        _: Duration,
    ) -> Execution {
        let runtime = self.runtime.clone();
        let task = runtime.spawn(async move { self.send(request, payload).await });
        Box::pin(async move { task.await.unwrap().map(with_chunks) })
    }
}

#[derive(Debug)]
struct PipeEnvironment {
    network: Network,
    accepted: tokio::sync::Mutex<mpsc::UnboundedReceiver<DuplexStream>>,
}

impl Environment for PipeEnvironment {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        let (near, far) = tokio::io::duplex(1 << 18);
        let listener = self.network.lock().unwrap().get(address).cloned();
        let connected = if listener.is_some_and(|listener| listener.send(far).is_ok()) {
            Ok(Box::new(near) as Box<dyn Connection>)
        } else {
            Err(io::Error::from(io::ErrorKind::ConnectionRefused))
        };
        Box::pin(std::future::ready(connected))
    }

    fn accept(&self) -> BoxFuture<'_, Option<Box<dyn Connection>>> {
        Box::pin(async {
            Some(Box::new(self.accepted.lock().await.recv().await?) as Box<dyn Connection>)
        })
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        tokio::task::spawn_blocking(work);
    }
}
