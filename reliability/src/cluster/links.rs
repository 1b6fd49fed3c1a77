//! The network between members, in which each direction of each link can be cut.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kimberlite_testbed::{Direction, Filter, MEMBERS, Member, Relay};

#[derive(Default)]
struct State {
    /// By sender and receiver.
    is_cut: [[AtomicBool; MEMBERS]; MEMBERS],
    /// Counts the times that held bytes were lost with their connections.
    resets: AtomicU64,
    holds: AtomicU64,
}

/// A relay in front of each member, which knows the other end by its source address.
pub struct Links {
    state: Arc<State>,
    _relays: Vec<Relay>,
}

/// The address from which a member must connect.
pub fn source_of(index: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, 10 + index as u8)
}

impl Links {
    /// Puts the relays in front of members that have not been started.
    pub fn start(members: &mut [Member]) -> Result<Links, String> {
        let (state, mut relays) = (Arc::<State>::default(), Vec::new());
        for (callee, member) in members.iter_mut().enumerate() {
            let (state, target) = (state.clone(), member.links);
            let relay = Relay::start(move |origin: SocketAddr| {
                let caller = (0..MEMBERS).find(|at| IpAddr::V4(source_of(*at)) == origin.ip())?;
                let state = state.clone();
                let filter = move |direction, _| match direction {
                    Direction::Request => state.wait(caller, callee),
                    Direction::Answer => state.wait(callee, caller),
                };
                Some((target, Arc::new(filter) as Filter))
            })?;
            member.address = relay.address;
            relays.push(relay);
        }
        Ok(Links { state, _relays: relays })
    }

    /// Holds back all that one member sends to another, whichever of them has connected.
    pub fn cut(&self, sender: usize, receiver: usize) {
        self.state.is_cut[sender][receiver].store(true, Ordering::SeqCst);
    }

    /// Ends all cuts. What was held arrives late, as TCP repeats it, or with `reset` never.
    pub fn heal(&self, reset: bool) {
        self.state.resets.fetch_add(reset.into(), Ordering::SeqCst);
        self.state.is_cut.iter().flatten().for_each(|cut| cut.store(false, Ordering::SeqCst));
    }

    /// How often a cut has held bytes back.
    pub fn holds(&self) -> u64 {
        self.state.holds.load(Ordering::SeqCst)
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        // Otherwise the threads that hold bytes would never end.
        self.heal(true);
    }
}

impl State {
    /// Waits while this direction is cut; returns whether the connection goes on.
    fn wait(&self, sender: usize, receiver: usize) -> bool {
        let resets = self.resets.load(Ordering::SeqCst);
        let is_cut = || self.is_cut[sender][receiver].load(Ordering::SeqCst);
        if !is_cut() {
            return true;
        }
        self.holds.fetch_add(1, Ordering::SeqCst);
        while is_cut() {
            std::thread::sleep(Duration::from_millis(20));
        }
        resets == self.resets.load(Ordering::SeqCst)
    }
}
