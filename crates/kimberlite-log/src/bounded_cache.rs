//! A cache with a size limit, in which a scan cannot displace what is used repeatedly.
//!
//! New entries are on probation. When the cache is full, the oldest of them is evicted, or becomes
//! protected if it has been used since. Protected entries are evicted only while they take more
//! than half of the cache.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasherDefault, Hash, Hasher};

/// Hashes numbers that the database assigns. Unlike the default, it does not resist chosen keys.
#[derive(Default)]
pub(crate) struct NumberHasher(u64);

pub(crate) type NumberMap<K, V> = HashMap<K, V, BuildHasherDefault<NumberHasher>>;

impl Hasher for NumberHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            let product = u128::from(self.0 ^ u64::from_le_bytes(word)) * 0x9e37_79b9_7f4a_7c15;
            self.0 = product as u64 ^ (product >> 64) as u64;
        }
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}

/// A scan-resistant cache with a size limit. Its keys must not be chosen by clients.
#[derive(Debug)]
pub struct BoundedCache<K, V> {
    max_bytes: usize,
    slots: NumberMap<K, CacheSlot<V>>,
    /// The keys on probation and the protected ones, oldest first.
    queues: [VecDeque<K>; 2],
    queue_bytes: [usize; 2],
}

#[derive(Debug)]
struct CacheSlot<V> {
    value: V,
    bytes: u32,
    is_protected: bool,
    is_used: bool,
}

impl<K: Copy + Eq + Hash, V> BoundedCache<K, V> {
    /// An empty cache.
    pub fn new(max_bytes: usize) -> Self {
        let (slots, queues, queue_bytes) = Default::default();
        BoundedCache { max_bytes, slots, queues, queue_bytes }
    }

    /// Finds a value, and marks it as used.
    pub fn get(&mut self, key: &K) -> Option<&V> {
        let slot = self.slots.get_mut(key)?;
        slot.is_used = true;
        Some(&slot.value)
    }

    /// Adds or replaces a value that owns `bytes` of memory, unless it exceeds the whole cache.
    pub fn insert(&mut self, key: K, value: V, bytes: usize) {
        // The table and the queues have spare capacity.
        let bytes = bytes.saturating_add(size_of::<(K, K, CacheSlot<V>)>() * 3 / 2);
        let Some(bytes) = u32::try_from(bytes).ok().filter(|_| bytes <= self.max_bytes) else {
            return;
        };
        if let Some(slot) = self.slots.get_mut(&key) {
            let total = &mut self.queue_bytes[usize::from(slot.is_protected)];
            *total = *total - slot.bytes as usize + bytes as usize;
            (slot.value, slot.bytes) = (value, bytes);
        } else {
            self.slots.insert(key, CacheSlot { value, bytes, is_protected: false, is_used: false });
            self.queues[0].push_back(key);
            self.queue_bytes[0] += bytes as usize;
        }
        while self.queue_bytes[0] + self.queue_bytes[1] > self.max_bytes && self.age().is_some() {}
    }

    /// Whether new entries are about to evict others.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.queue_bytes[0] + self.queue_bytes[1] > self.max_bytes - self.max_bytes / 16
    }

    /// Evicts or protects the oldest entry of the larger queue.
    fn age(&mut self) -> Option<()> {
        let queue = usize::from(self.queue_bytes[1] > self.queue_bytes[0]);
        let key = self.queues[queue].pop_front()?;
        let slot = self.slots.get_mut(&key)?;
        self.queue_bytes[queue] -= slot.bytes as usize;
        if slot.is_used {
            (slot.is_protected, slot.is_used) = (true, false);
            self.queue_bytes[1] += slot.bytes as usize;
            self.queues[1].push_back(key);
        } else {
            self.slots.remove(&key);
        }
        Some(())
    }

    /// Drops the entries whose keys fail a test.
    pub fn retain(&mut self, keep: impl Fn(&K) -> bool) {
        for (queue, total) in self.queues.iter_mut().zip(&mut self.queue_bytes) {
            queue.retain(|key| {
                let removed = if keep(key) { None } else { self.slots.remove(key) };
                removed.map(|slot| *total -= slot.bytes as usize).is_none()
            });
        }
    }
}
