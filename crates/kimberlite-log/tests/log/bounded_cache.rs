//! The cache behind the index.

use kimberlite_log::BoundedCache;

/// A scan evicts only its own entries, and replaced or removed ones free their space.
#[test]
fn a_scan_keeps_used_entries_and_the_limit() {
    let mut cache = BoundedCache::new(1_005_000);
    for _ in 0..2 {
        for key in 0..1_000 {
            cache.insert(key, 0, 5_000);
            cache.insert(key, key, 10_000);
            assert!(key >= 30 || cache.get(&key) == Some(&key));
        }
        assert!((0..1_000).filter(|key| cache.get(key).is_some()).eq((0..30).chain(930..1_000)));
        cache.retain(|key| *key == 7);
        assert!((0..1_000).filter(|key| cache.get(key).is_some()).eq([7]));
    }
}
