//! A cluster of our own for the scenarios and the quickstart. Clients reach each member through a
//! relay, so that it can be killed at an exact point of a call.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use kimberlite_testbed::{Cluster, Direction, Filter, MEMBERS, Relay};
use serde::Deserialize;

use crate::process::lock;
use crate::server::Setup;

/// Half the default. An election that a busy machine causes by mistake fails no test.
const ELECTION_TIMEOUT_MS: u64 = 500;

/// A request of this many bytes is large; hellos, pings and ordinary calls are far smaller.
const LARGE_BYTES: usize = 1_000;

/// What happens to the cluster; test-fixtures/README.md explains each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    KillLeader,
    KillMajority,
    KillBeforeRequest,
    KillBeforeAnswer,
    Restart,
}

/// A kill that waits for its moment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trigger {
    LargeRequest,
    AnswerToLargeRequest,
    /// When this many more answers have passed; the member is started again at once.
    Answers(usize),
}

struct State {
    cluster: Cluster,
    trigger: Option<Trigger>,
    /// What went wrong on the relays' threads.
    failures: Vec<String>,
}

type Shared = Arc<Mutex<State>>;

/// Three running servers; dropping it stops them.
pub struct TestCluster {
    state: Shared,
    fronts: Vec<Relay>,
    scheme: &'static str,
}

impl TestCluster {
    /// Starts three of `program` below `folder`, and waits until they are ready.
    pub fn start(program: &Path, folder: &Path, setup: &Setup) -> Result<TestCluster, String> {
        let mut cluster = Cluster::new(program, folder)?;
        cluster.configuration = setup.toml()?;
        cluster.cluster_options = format!("election_timeout_ms = {ELECTION_TIMEOUT_MS}");
        let state = Arc::new(Mutex::new(State { cluster, trigger: None, failures: Vec::new() }));
        let fronts = (0..MEMBERS).map(|index| front(&state, index)).collect::<Result<_, _>>()?;
        let scheme = if setup.certificate.is_some() { "tls://" } else { "" };
        let started = TestCluster { state, fronts, scheme };
        let mut state = lock(&started.state);
        for (member, address) in state.cluster.members.iter_mut().zip(started.addresses()) {
            member.client_address = address;
        }
        state.cluster.start_all()?;
        drop(state);
        Ok(started)
    }

    /// Where clients reach the members.
    pub fn addresses(&self) -> Vec<String> {
        self.fronts.iter().map(|relay| format!("{}{}", self.scheme, relay.address)).collect()
    }

    /// Waits for a leader, and returns its address or that of a follower.
    pub fn address_of(&self, is_leader: bool) -> Result<String, String> {
        let leader = lock(&self.state).cluster.wait_for("a leader", Cluster::leader)?;
        Ok(self.addresses().swap_remove((leader + usize::from(!is_leader)) % MEMBERS))
    }

    /// Performs an action, or arms the kill that it describes.
    pub fn act(&self, action: Action) -> Result<(), String> {
        lock(&self.state).act(action)
    }

    /// Waits for all members, and returns the leader's address. After `answers` answers from now
    /// on, the member that sends the next one is killed instead, and started again.
    pub fn restart_after(&self, answers: usize) -> Result<String, String> {
        let mut state = lock(&self.state);
        let leader = state.cluster.start_all()?;
        state.trigger = Some(Trigger::Answers(answers));
        Ok(self.addresses().swap_remove(leader))
    }

    /// Fails unless all that was planned has happened.
    pub fn check(&self) -> Result<(), String> {
        let mut state = lock(&self.state);
        let mut failures = std::mem::take(&mut state.failures);
        failures.extend(state.cluster.members.iter_mut().filter_map(|m| m.check().err()));
        if state.trigger.is_some() {
            failures.push("not every planned kill or restart took place".into());
        }
        if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        // The relays' threads hold the state too, and may outlive this program's main thread.
        for member in &mut lock(&self.state).cluster.members {
            // `check` reports a server that has ended by itself.
            let _ = member.kill();
        }
    }
}

/// The relay in front of a member.
fn front(state: &Shared, index: usize) -> Result<Relay, String> {
    let (target, state) = (lock(state).cluster.members[index].clients, state.clone());
    Relay::start(move |_| {
        let (state, is_awaited) = (state.clone(), AtomicBool::new(false));
        let filter = move |direction, bytes| {
            bytes == 0 || lock(&state).passes(index, direction, bytes, &is_awaited)
        };
        Some((target, Arc::new(filter) as Filter))
    })
}

impl State {
    fn act(&mut self, action: Action) -> Result<(), String> {
        let was_waiting = self.trigger.take().is_some();
        let were_up = self.cluster.members.iter().all(|member| member.is_up());
        let leader = self.cluster.start_all()?;
        match action {
            Action::Restart if was_waiting || were_up => {
                return Err("restart: no member was killed; a large request may be missing".into());
            }
            Action::Restart => {}
            Action::KillBeforeRequest => self.trigger = Some(Trigger::LargeRequest),
            Action::KillBeforeAnswer => self.trigger = Some(Trigger::AnswerToLargeRequest),
            Action::KillLeader => self.cluster.members[leader].kill()?,
            Action::KillMajority => {
                self.cluster.members[(leader + 1) % MEMBERS].kill()?;
                self.cluster.members[leader].kill()?;
                let last = (leader + 2) % MEMBERS;
                self.cluster.wait_for("the last member to miss its leader", |cluster| {
                    cluster.members[last].metric("has_leader").filter(|has| *has == 0)
                })?;
            }
        }
        Ok(())
    }

    /// Whether these bytes of a member's connection go on; if not, the member has been killed.
    /// `is_awaited` is whether the connection has carried the large request.
    fn passes(
        &mut self,
        index: usize,
        way: Direction,
        bytes: usize,
        is_awaited: &AtomicBool,
    ) -> bool {
        let is_due = match (&mut self.trigger, way) {
            (Some(Trigger::LargeRequest), Direction::Request) => bytes >= LARGE_BYTES,
            (Some(Trigger::AnswerToLargeRequest), Direction::Request) => {
                is_awaited.fetch_or(bytes >= LARGE_BYTES, Ordering::SeqCst);
                false
            }
            (Some(Trigger::AnswerToLargeRequest), _) => is_awaited.load(Ordering::SeqCst),
            (Some(Trigger::Answers(0)), Direction::Answer) => true,
            (Some(Trigger::Answers(left)), Direction::Answer) => {
                *left -= 1;
                false
            }
            _ => false,
        };
        if is_due && let Err(error) = self.fire(index) {
            self.failures.push(error);
        }
        !is_due
    }

    fn fire(&mut self, index: usize) -> Result<(), String> {
        let trigger = self.trigger.take();
        self.cluster.members[index].kill()?;
        if trigger == Some(Trigger::Answers(0)) {
            println!("(member {index} is killed and started again)");
            self.cluster.start(index)?;
        }
        Ok(())
    }
}
