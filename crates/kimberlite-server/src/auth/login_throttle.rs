//! Throttles logins against guessed tokens: every client address has a bucket of allowed failures
//! that refills slowly.
//!
//! Only a wrong token that is new from its address counts. A repeat tells a guesser nothing, and
//! usually comes from an outdated client that shares a proxy's address with valid ones.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use crate::config::LimitsConfig;

/// Number of remembered addresses; further ones share one bucket.
const MAX_ADDRESSES: usize = 4_096;
/// A wrong token is remembered until at least this many others have followed its last use.
const REMEMBERED_TOKENS: usize = 16_384;

/// The failures that an address may still cause.
#[derive(Clone, Copy, Debug)]
struct FailureBucket {
    /// Failures that are currently allowed.
    left: f64,
    updated: Instant,
}

impl FailureBucket {
    /// The failures allowed now, after refilling since the last update.
    fn refilled(&self, burst: f64, per_second: f64, now: Instant) -> f64 {
        let seconds = now.saturating_duration_since(self.updated).as_secs_f64();
        (self.left + seconds * per_second).min(burst)
    }
}

/// Counts distinct wrong tokens per client address, in bounded memory.
#[derive(Debug)]
pub(crate) struct LoginThrottle {
    burst: f64,
    per_second: f64,
    buckets: HashMap<ClientNetwork, FailureBucket>,
    overflow: Option<FailureBucket>,
    /// The secret key of the hashes in `recent` and `older`, so that no client can find collisions.
    hasher: RandomState,
    /// By the hash of a network and a wrong token, the generation of the tokens that rejected it.
    recent: HashMap<u64, u64>,
    /// The previous contents of `recent`, from when it was full.
    older: HashMap<u64, u64>,
}

/// An IPv4 address, or the network half of an IPv6 address: whoever has one address of it usually
/// has them all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct ClientNetwork(u64);

impl ClientNetwork {
    fn of(address: IpAddr) -> ClientNetwork {
        match address.to_canonical() {
            IpAddr::V4(v4) => ClientNetwork(u64::from(v4.to_bits())),
            IpAddr::V6(v6) => ClientNetwork((v6.to_bits() >> 64) as u64),
        }
    }
}

impl LoginThrottle {
    pub(crate) fn new(limits: &LimitsConfig) -> LoginThrottle {
        LoginThrottle {
            burst: f64::from(limits.auth_failures_burst),
            per_second: f64::from(limits.auth_failures_per_minute) / 60.0,
            buckets: HashMap::new(),
            overflow: None,
            hasher: RandomState::new(),
            recent: HashMap::new(),
            older: HashMap::new(),
        }
    }

    /// How long this address has to wait before its next token is checked; `None` if it need not
    /// wait.
    pub(crate) fn wait(&self, address: IpAddr, now: Instant) -> Option<Duration> {
        let known = self.buckets.get(&ClientNetwork::of(address));
        let full = self.buckets.len() >= MAX_ADDRESSES;
        let bucket = known.or(self.overflow.as_ref().filter(|_| full))?;
        let left = bucket.refilled(self.burst, self.per_second, now);
        (left < 1.0).then(|| Duration::from_secs_f64((1.0 - left) / self.per_second))
    }

    /// The generation of the server's tokens that last rejected this token from this address.
    pub(crate) fn rejected_by(&self, address: IpAddr, token: &str) -> Option<u64> {
        let hash = self.hasher.hash_one((ClientNetwork::of(address), token));
        self.recent.get(&hash).or(self.older.get(&hash)).copied()
    }

    /// Remembers a wrong token, and counts it unless it is a repeat.
    pub(crate) fn failed(&mut self, address: IpAddr, token: &str, generation: u64, now: Instant) {
        let network = ClientNetwork::of(address);
        if self.rejected_by(address, token).is_none() {
            self.charge(network, now);
        }
        self.recent.insert(self.hasher.hash_one((network, token)), generation);
        if self.recent.len() >= REMEMBERED_TOKENS {
            self.older = std::mem::take(&mut self.recent);
        }
    }

    fn charge(&mut self, network: ClientNetwork, now: Instant) {
        let (burst, per_second) = (self.burst, self.per_second);
        if self.buckets.len() >= MAX_ADDRESSES && !self.buckets.contains_key(&network) {
            self.buckets.retain(|_, bucket| bucket.refilled(burst, per_second, now) < burst);
        }
        let fresh = FailureBucket { left: burst, updated: now };
        let full = self.buckets.len() >= MAX_ADDRESSES && !self.buckets.contains_key(&network);
        let bucket = if full {
            self.overflow.get_or_insert(fresh)
        } else {
            self.buckets.entry(network).or_insert(fresh)
        };
        bucket.left = (bucket.refilled(burst, per_second, now) - 1.0).max(0.0);
        bucket.updated = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, Ipv6Addr};

    fn throttle(burst: u32, per_minute: u32) -> LoginThrottle {
        LoginThrottle::new(&LimitsConfig {
            auth_failures_burst: burst,
            auth_failures_per_minute: per_minute,
            ..LimitsConfig::default()
        })
    }

    /// After the burst the address has to wait; then it may try once more.
    #[test]
    fn slows_after_the_burst() {
        let mut throttle = throttle(3, 60);
        let (address, start) = (IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)), Instant::now());
        for guess in ["a", "b", "c"] {
            assert_eq!(throttle.wait(address, start), None);
            throttle.failed(address, guess, 0, start);
        }
        let wait = throttle.wait(address, start).unwrap();
        assert!(wait <= Duration::from_secs(1) && wait > Duration::from_millis(900), "{wait:?}");
        assert_eq!(throttle.wait(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2)), start), None);
        let later = start + Duration::from_millis(1_100);
        assert_eq!(throttle.wait(address, later), None);
        throttle.failed(address, "d", 0, later);
        assert!(throttle.wait(address, later).is_some());
    }

    /// A mapped IPv4 address is the same client, and so are all addresses of an IPv6 network.
    #[test]
    fn addresses_are_grouped_by_network() {
        let mut throttle = throttle(1, 1);
        let now = Instant::now();
        let v4 = Ipv4Addr::new(10, 0, 0, 1);
        throttle.failed(IpAddr::V4(v4), "a", 0, now);
        assert!(throttle.wait(IpAddr::V6(v4.to_ipv6_mapped()), now).is_some());
        throttle.failed(IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 1, 0, 0, 0, 1)), "a", 0, now);
        let neighbour = Ipv6Addr::new(0x2001, 0xdb8, 0, 1, 9, 9, 9, 9);
        assert!(throttle.wait(IpAddr::V6(neighbour), now).is_some());
    }

    /// A token that is repeated stays free of charge, however many guesses come from elsewhere, and
    /// those take bounded memory. A token that was forgotten counts again.
    #[test]
    fn repeats_outlast_other_guesses() {
        let mut throttle = throttle(3, 1);
        let [proxy, guesser] = [1, 2].map(|last| IpAddr::V4(Ipv4Addr::new(10, 0, 0, last)));
        let now = Instant::now();
        throttle.failed(proxy, "sent once", 0, now);
        for number in 0..3 * REMEMBERED_TOKENS {
            if number % (REMEMBERED_TOKENS - 1) == 0 {
                throttle.failed(proxy, "outdated", number as u64, now);
            }
            throttle.failed(guesser, &number.to_string(), 0, now);
        }
        assert!(throttle.recent.len() + throttle.older.len() < 2 * REMEMBERED_TOKENS);
        assert_eq!(throttle.wait(proxy, now), None);
        assert_eq!(throttle.rejected_by(guesser, "outdated"), None);
        throttle.failed(proxy, "sent once", 0, now);
        assert!(throttle.wait(proxy, now).is_some());
    }

    /// However many addresses guess, memory stays bounded; newcomers share one bucket until others
    /// have recovered.
    #[test] // slow
    fn memory_is_bounded() {
        let mut throttle = throttle(2, 60);
        let start = Instant::now();
        for number in 0..2 * MAX_ADDRESSES as u32 {
            throttle.failed(IpAddr::V4(Ipv4Addr::from_bits(number)), "a", 0, start);
        }
        assert_eq!(throttle.buckets.len(), MAX_ADDRESSES);
        let newcomer = IpAddr::V4(Ipv4Addr::new(200, 0, 0, 1));
        assert!(throttle.wait(newcomer, start).is_some());
        let later = start + Duration::from_secs(10);
        throttle.failed(newcomer, "a", 0, later);
        assert_eq!(throttle.buckets.len(), 1);
    }
}
