//! Machines, network and clients, which take turns for a millisecond each.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::FutureExt;
use kimberlite_cluster::{ClusterView, Role};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use crate::clients::Clients;
use crate::machine::{Machine, paused_runtime, run_a_step};
use crate::network::Network;
use crate::random::pick;
use crate::trace::{self, now};

pub struct World {
    pub machines: Vec<Machine>,
    pub network: Network,
    pub clients: Arc<Clients>,
    /// The machines that an operator has tried to remove.
    pub removed: BTreeSet<usize>,
    /// The clients' runtime.
    runtime: Runtime,
    /// The machine and the member that led, by term.
    leaders: BTreeMap<u64, (usize, u64)>,
}

impl World {
    pub fn new(size: usize) -> World {
        let (network, clients) = (Network::default(), Arc::new(Clients::default()));
        network.state().delay_ms = pick(&[0, 1, 3, 8]);
        clients.state().servers = vec![None; size];
        let machines = (0..size).map(|n| Machine::new(n, size, network.clone())).collect();
        let (removed, leaders) = Default::default();
        World { machines, network, clients, removed, runtime: paused_runtime(), leaders }
    }

    pub fn step(&mut self) {
        trace::advance();
        self.network.state().step();
        for machine in &mut self.machines {
            machine.step();
            let member = machine.member();
            let listed = &mut self.clients.state().servers[machine.number];
            if listed.as_ref().map(|server| Arc::as_ptr(&server.member)) != member.map(Arc::as_ptr)
            {
                *listed = machine.server();
            }
            if let Some(member) = member
                && let Role::Leader { term } = *member.role().borrow()
            {
                let (_, first) = self.leaders.entry(term).or_insert((machine.number, member.id()));
                assert_eq!(*first, member.id(), "term {term} has two leaders");
            }
        }
        run_a_step(&self.runtime);
    }

    pub fn run_for(&mut self, ms: u64) {
        (0..ms).for_each(|_| self.step());
    }

    /// Runs until something holds, which must be by the deadline.
    pub fn run_until(&mut self, what: &str, deadline: u64, holds: impl Fn(&World) -> bool) {
        while !holds(self) {
            assert!(now() < deadline, "not in time: {what}\n{}", self.describe());
            self.run_for(5);
        }
    }

    pub fn describe(&self) -> String {
        let describe = |machine: &Machine| {
            let Some((member, (_, view))) = machine.member().zip(machine.view()) else {
                return "no member\n".to_string();
            };
            let (role, ClusterView { status, lag, may_lead, .. }) = (*member.role().borrow(), view);
            let named = status.members.iter().map(|m| (&m.address[..2], m.member_id, m.is_voter));
            format!(
                "m{} {member:?} {role:x?}, term {}, position {}, lag {lag:?}, may lead {may_lead}; \
                 members and whether they vote: {:x?}\n",
                machine.number,
                status.term,
                status.position,
                named.collect::<Vec<_>>()
            )
        };
        self.machines.iter().map(describe).collect()
    }

    /// Starts a client.
    pub fn spawn<T: Send + 'static>(
        &self,
        client: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.runtime.spawn(client)
    }

    /// Runs until a client has its answer.
    pub fn finish<T: Send + 'static>(
        &mut self,
        client: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let task = self.spawn(client);
        while !task.is_finished() {
            self.step();
        }
        task.now_or_never().unwrap().unwrap()
    }

    /// The machine that has led in the highest term.
    pub fn last_leader(&self) -> Option<usize> {
        self.leaders.last_key_value().map(|(_, (machine, _))| *machine)
    }

    pub fn terms_with_a_leader(&self) -> u64 {
        self.leaders.len() as u64
    }

    /// Whether every machine is ready, and names just the members on these machines, as voters.
    pub fn is_whole(&self) -> bool {
        let ids = || self.machines.iter().map(|machine| machine.member().map(|m| m.id()));
        self.machines.iter().all(|machine| {
            machine.view().is_some_and(|(is_ready, view)| {
                let named = view.status.members.iter();
                is_ready && named.map(|named| named.is_voter.then_some(named.member_id)).eq(ids())
            })
        })
    }
}
