//! Maps with the session's own ids as keys, sorting, and jitter.

use std::collections::{BinaryHeap, HashMap};
use std::hash::{BuildHasherDefault, Hasher};

/// A map whose keys are ids that the session assigned in order. Nobody outside chooses a key, so a
/// multiplication is a sufficient hash.
pub(super) type IdMap<T> = HashMap<u64, T, BuildHasherDefault<IdHasher>>;

/// See [`IdMap`].
#[derive(Debug, Default)]
pub(super) struct IdHasher(u64);

impl Hasher for IdHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u64(&mut self, number: u64) {
        // The bits of the golden ratio. The rotation moves the well-mixed high bits down, from
        // which the map takes the bucket.
        self.0 = (self.0 ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(32);
    }
}

/// Sorts ids outside hot paths. Heapsort adds far less code to the WebAssembly module than
/// `sort_unstable`.
pub(super) fn sorted<T: Ord>(ids: Vec<T>) -> Vec<T> {
    BinaryHeap::from(ids).into_sorted_vec()
}

/// Jitter. The same seed gives the same session.
#[derive(Debug)]
pub(super) struct Random(u64);

impl Random {
    pub(super) const fn new(seed: u64) -> Random {
        Random(seed)
    }

    fn next(&mut self) -> u64 {
        // SplitMix64, which works with any seed.
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number from 0 to `max`, inclusive.
    pub(super) fn up_to(&mut self, max: u64) -> u64 {
        self.next() % max.saturating_add(1).max(1)
    }

    /// The pause after failed attempt `attempt`, counted from 1: `base_ms`, doubled each time up to
    /// 40 times its value. A random part of up to half is subtracted, so that clients do not return
    /// together.
    pub(super) fn backoff_ms(&mut self, base_ms: u64, attempt: u32) -> u64 {
        let factor = 1u64.checked_shl(attempt.saturating_sub(1)).unwrap_or(u64::MAX).min(40);
        let pause = base_ms.saturating_mul(factor);
        pause - self.up_to(pause / 2)
    }
}
