//! The addresses: which to dial next, when, and what became of each.

use super::member_names;
use super::util::Random;
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::generated_contract::{ErrorCode, limit};

/// Where an address comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    Configured,
    /// A server named it.
    Learned,
    /// It is no longer named. Connections know an address by its index, so it keeps its place until
    /// a new one takes it.
    Forgotten,
}

#[derive(Debug)]
struct Address {
    text: String,
    origin: Origin,
    /// It is how the cluster names a member, so no other such address reaches the same server.
    is_member: bool,
    /// A search for the leader leaves it out until this time, because it refused the client.
    rest_until_ms: u64,
    /// It was dialled in this round.
    tried: bool,
    /// Why it is not in use.
    error: Option<Error>,
}

impl Address {
    const fn new(text: String, origin: Origin) -> Address {
        Address { text, origin, is_member: false, rest_until_ms: 0, tried: false, error: None }
    }
}

/// The addresses of the database's members. They are dialled in rounds, each address once and the
/// preferred one first, with a pause between rounds.
#[derive(Debug)]
pub(super) struct AddressList {
    addresses: Vec<Address>,
    /// How many members the cluster has named; 0 for a single server.
    members: usize,
    /// The position of the member that named them.
    members_position: u64,
    /// The last leader that was named but may not be dialled, and why.
    ignored_leader: Option<String>,
    preferred: usize,
    /// Rounds in which no server was reached.
    pub(super) failed_rounds: u64,
    /// Failures in a row, by which the pause grows.
    failures: u32,
    /// Nothing is dialled before this time.
    pub(super) not_before_ms: u64,
    backoff_ms: u64,
    random: Random,
}

impl AddressList {
    pub(super) fn new(addresses: &[String], backoff_ms: u64, random: Random) -> AddressList {
        let untried = |text: &String| Address::new(text.clone(), Origin::Configured);
        AddressList {
            addresses: addresses.iter().map(untried).collect(),
            members: 0,
            members_position: 0,
            ignored_leader: None,
            preferred: 0,
            failed_rounds: 0,
            failures: 0,
            not_before_ms: 0,
            backoff_ms,
            random,
        }
    }

    pub(super) fn text(&self, index: usize) -> &str {
        self.addresses.get(index).map_or("", |address| &address.text)
    }

    pub(super) const fn len(&self) -> usize {
        self.addresses.len()
    }

    /// Whether the database has several members.
    pub(super) const fn is_cluster(&self) -> bool {
        self.members > 1
    }

    /// Whether the cluster names a member by this address.
    pub(super) fn is_member(&self, index: usize) -> bool {
        self.addresses[index].is_member
    }

    /// The addresses that are left to dial in this round, in order.
    pub(super) fn untried(&self) -> impl Iterator<Item = usize> {
        let count = self.addresses.len();
        let is_left = |address: &Address| !address.tried && address.origin != Origin::Forgotten;
        let round = (0..count).map(move |i| (self.preferred + i) % count);
        round.filter(move |i| is_left(&self.addresses[*i]))
    }

    /// The addresses to ask for the leader: all, or only those by which the cluster names its
    /// members.
    pub(super) fn to_search(&self, only_members: bool, now_ms: u64) -> Vec<usize> {
        let is_asked = |address: &Address| {
            address.origin != Origin::Forgotten
                && address.rest_until_ms <= now_ms
                && (address.is_member || !only_members)
        };
        (0..self.addresses.len()).filter(|i| is_asked(&self.addresses[*i])).collect()
    }

    /// Leaves an address out of searches until a time.
    pub(super) fn rest(&mut self, index: usize, until_ms: u64) {
        self.addresses[index].rest_until_ms = until_ms;
    }

    /// The error of the first address whose error matches.
    pub(super) fn find_error(&self, matches: impl Fn(&Error) -> bool) -> Option<Error> {
        self.current().filter_map(|address| address.error.as_ref()).find(|e| matches(e)).cloned()
    }

    fn current(&self) -> impl Iterator<Item = &Address> {
        self.addresses.iter().filter(|address| address.origin != Origin::Forgotten)
    }

    pub(super) fn set_tried(&mut self, index: usize) {
        self.addresses[index].tried = true;
    }

    pub(super) fn set_error(&mut self, index: usize, error: Error) {
        // A server throttles a client whose token it has rejected too often.
        let last = &mut self.addresses[index].error;
        let was_rejected = last.as_ref().is_some_and(|last| last.code == ErrorCode::AuthFailed);
        if !(was_rejected && error.code == ErrorCode::Overloaded) {
            *last = Some(error);
        }
    }

    /// Starts the next round at this address.
    pub(super) fn prefer(&mut self, index: usize) {
        self.preferred = index;
        self.addresses.iter_mut().for_each(|address| address.tried = false);
    }

    /// Notes that the handshake with a server at this address succeeded.
    pub(super) fn reached(&mut self, index: usize) {
        self.prefer(index);
        self.addresses.iter_mut().for_each(|address| address.error = None);
    }

    /// Notes that a server answered a request: the next failure is not a repeated one.
    pub(super) fn reset_failures(&mut self) {
        self.failures = 0;
    }

    /// Allows dialling every address at once, because the client has a new token.
    pub(super) fn forget_failures(&mut self) {
        self.reached(self.preferred);
        self.addresses.iter_mut().for_each(|address| address.rest_until_ms = 0);
        (self.failures, self.not_before_ms) = (0, 0);
    }

    /// Notes that this round reached no server. The next one begins after a pause.
    pub(super) fn round_failed(&mut self, now_ms: u64) {
        self.failed_rounds += 1;
        self.addresses.iter_mut().for_each(|address| address.tried = false);
        self.pause(now_ms);
    }

    /// Pauses, for longer after each failure in a row.
    pub(super) fn pause(&mut self, now_ms: u64) {
        self.failures = self.failures.saturating_add(1);
        let pause_ms = self.random.backoff_ms(self.backoff_ms, self.failures);
        self.not_before_ms = now_ms.saturating_add(pause_ms);
    }

    /// Pauses for as long as a server asked, if that is longer.
    pub(super) fn pause_at_least(&mut self, now_ms: u64, pause_ms: u64) {
        self.not_before_ms = self.not_before_ms.max(now_ms.saturating_add(pause_ms));
    }

    /// Notes that the connection in use was lost or is silent. All clients of the server notice
    /// that at the same moment, so a random pause spreads their reconnects. A connection that never
    /// answered a request counts as a failure.
    pub(super) fn lost(&mut self, index: usize, error: Error, answered: bool, now_ms: u64) {
        self.set_error(index, error);
        self.prefer(index);
        if answered {
            self.not_before_ms = now_ms.saturating_add(self.random.up_to(self.backoff_ms));
        } else {
            self.pause(now_ms);
        }
    }

    /// The pause before a refused call is sent again.
    pub(super) fn retry_pause_ms(&mut self, refusals: u32) -> u64 {
        self.random.backoff_ms(self.backoff_ms, refusals)
    }

    /// Learns the members that a server at `position` names, and forgets learned addresses that are
    /// not among them. A member that lags behind the last one may name an outdated list, so it only
    /// adds. `busy` has the addresses of all connections.
    pub(super) fn learn_members(
        &mut self,
        names: &[String],
        position: u64,
        named_by: usize,
        busy: &[usize],
    ) {
        let names = &names[..names.len().min(limit::ADDRESSES as usize)];
        if position >= self.members_position {
            (self.members, self.members_position) = (names.len(), position);
            for address in &mut self.addresses {
                address.is_member = false;
                if address.origin == Origin::Learned {
                    address.origin = Origin::Forgotten;
                }
            }
        }
        // Known ones come first, so that no new one takes the place of one that is still named.
        for may_add in [false, true] {
            for name in names {
                let found = match may_add {
                    false => self.find(name, named_by),
                    true => self.find_or_add(name, named_by, busy).ok(),
                };
                if let Some(index) = found {
                    self.addresses[index].is_member = true;
                }
            }
        }
    }

    /// The index of the leader that a server names; `None` if it may not be dialled.
    pub(super) fn learn_leader(
        &mut self,
        name: &str,
        named_by: usize,
        busy: &[usize],
    ) -> Option<usize> {
        let found = self.find_or_add(name, named_by, busy);
        self.ignored_leader = found.err().map(|why| {
            let shown: String = name.chars().take(100).collect();
            format!("The leader {shown:?} is not contacted, because {why}; add its address.")
        });
        found.ok()
    }

    /// The index of a known address that a server names.
    fn find(&mut self, name: &str, named_by: usize) -> Option<usize> {
        let naming = Endpoint::of(self.text(named_by));
        let serves =
            |known: &Address| member_names::serves_for(Endpoint::of(&known.text), name, naming);
        let index = self.addresses.iter().position(serves)?;
        let address = &mut self.addresses[index];
        if address.origin == Origin::Forgotten {
            address.origin = Origin::Learned;
        }
        Some(index)
    }

    /// The index of an address that a server names, which is added if it is new, or why it is not.
    fn find_or_add(
        &mut self,
        name: &str,
        named_by: usize,
        busy: &[usize],
    ) -> Result<usize, &'static str> {
        if let Some(index) = self.find(name, named_by) {
            return Ok(index);
        }
        let named = member_names::resolve(name, Endpoint::of(self.text(named_by)))?;
        let address = Address::new(named.to_string(), Origin::Learned);
        let is_free = |i: &usize| {
            self.addresses[*i].origin == Origin::Forgotten && !busy.contains(i) && *i != named_by
        };
        if let Some(index) = (0..self.addresses.len()).find(is_free) {
            self.addresses[index] = address;
            Ok(index)
        } else if (self.addresses.len() as u64) < 2 * limit::ADDRESSES {
            self.addresses.push(address);
            Ok(self.addresses.len() - 1)
        } else {
            Err("the list of addresses is full")
        }
    }

    /// CLUSTER_UNAVAILABLE for a call that found a member, but no leader. It names the addresses
    /// that failed.
    pub(super) fn no_leader(&self) -> Error {
        let mut detail = String::from(
            "No leader was reached: a majority of the members must run and reach each other, and \
             the leader must admit this client at its client_address.",
        );
        for address in self.current() {
            if let Some(error) = &address.error {
                detail.push_str(&format!(" {}.", describe(&address.text, Some(error))));
            }
        }
        if let Some(ignored) = &self.ignored_leader {
            detail.push_str(&format!(" {ignored}"));
        }
        Error::new(ErrorCode::ClusterUnavailable, detail)
    }

    /// The error of a call that found no server. It names each address with its error.
    /// CONNECTION_FAILED if none was ever reached, CLUSTER_UNAVAILABLE afterwards, and OVERLOADED
    /// if a server was reached that has no room, or that lets this client wait after wrong tokens.
    pub(super) fn unreachable(&self, ever_reached: bool) -> Error {
        let errors = self.current().filter_map(|address| address.error.as_ref());
        let overloaded = errors.filter(|error| error.code == ErrorCode::Overloaded);
        let retry_after_ms = overloaded.map(|error| error.retry_after_ms).min();
        let code = match retry_after_ms {
            Some(_) => ErrorCode::Overloaded,
            None if ever_reached => ErrorCode::ClusterUnavailable,
            None => ErrorCode::ConnectionFailed,
        };
        let tried = self.current().map(|address| describe(&address.text, address.error.as_ref()));
        let mut detail = format!("Tried {}", tried.collect::<Vec<String>>().join("; "));
        if self.addresses.is_empty() {
            detail = String::from("No address is configured.");
        }
        let mut error = Error::new(code, detail);
        error.retry_after_ms = retry_after_ms.unwrap_or(0);
        error
    }
}

/// An address, and why it is not in use.
fn describe(address: &str, error: Option<&Error>) -> String {
    let why = match error {
        Some(error) if error.detail.is_empty() => error.code.message(),
        Some(error) => &error.detail,
        None => "no response yet",
    };
    format!("{address}: {why}")
}
