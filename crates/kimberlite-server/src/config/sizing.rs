//! Derives the sizes of caches and limits from the budgets under `[resources]`.

use super::resources::{MIN_MEMORY_BYTES, MIN_OPEN_FILES, ResourcesConfig};
use super::settings::ServerConfig;
use crate::process::{descriptor_limit, memory_limit};

/// The page cache makes better use of any further memory.
const MAX_DEFAULT_MEMORY_BYTES: u64 = 4 << 30;
/// The budget on a system that does not report its memory.
const ASSUMED_MEMORY_BYTES: u64 = 2 << 30;
/// The limit of connections leaves this many descriptors to the database's files, and as many to
/// everything else.
pub(crate) const RESERVED_FILES: u64 = 128;
/// An open file takes about 2 KB, and files get a sixty-fourth of the memory.
const MEMORY_PER_FILE: u64 = 64 * (2 << 10);
/// How many files the largest default memory budget keeps open.
pub(crate) const MAX_DEFAULT_OPEN_FILES: u64 = MAX_DEFAULT_MEMORY_BYTES / MEMORY_PER_FILE;

/// An option that follows the memory budget unless it is set.
struct SizedOption {
    section: &'static str,
    key: &'static str,
    /// Its value for a budget and its default.
    size: fn(u64, u64) -> u64,
    get: fn(&ServerConfig) -> u64,
    set: fn(&mut ServerConfig, u64),
}

macro_rules! sized {
    ($section:ident.$key:ident, $size:expr) => {
        SizedOption {
            section: stringify!($section),
            key: stringify!($key),
            size: $size,
            get: |settings| settings.$section.$key.try_into().unwrap_or(u64::MAX),
            set: |settings, size| settings.$section.$key = size as _,
        }
    };
}

/// Caches grow with the budget. Limits only shrink, so that a statement or a request which succeeds
/// on a large machine does not depend on it. Four more caches follow `index_bytes`.
const SIZED: [SizedOption; 8] = [
    sized!(cache.index_bytes, |budget, _| budget / 12),
    sized!(cache.block_bytes, |budget, _| budget / 8),
    sized!(query.total_memory_bytes, |budget, default| default.min(budget / 4)),
    sized!(query.tenant_memory_bytes, |budget, default| default.min(budget / 16 * 3)),
    sized!(query.memory_bytes, |budget, default| default.min(budget / 8)),
    // The smallest sizes still admit the largest request.
    sized!(limits.total_queue_bytes, |budget, default| (budget / 16).clamp(36 << 20, default)),
    sized!(limits.tenant_queue_bytes, |budget, default| (budget / 32).clamp(18 << 20, default)),
    sized!(limits.total_buffer_bytes, |budget, default| default.min(budget / 32)),
];

impl ServerConfig {
    /// The settings with which the server runs on this machine.
    pub(crate) fn sized(&self) -> ServerConfig {
        self.sized_for(memory_limit(), descriptor_limit())
    }

    fn sized_for(&self, memory: Option<u64>, descriptors: Option<u64>) -> ServerConfig {
        let (mut sized, defaults) = (self.clone(), ServerConfig::default());
        let ResourcesConfig { memory_bytes: budget, open_files } = &mut sized.resources;
        if *budget == 0 {
            let half = memory.map_or(ASSUMED_MEMORY_BYTES, |bytes| bytes / 2);
            *budget = half.clamp(MIN_MEMORY_BYTES, MAX_DEFAULT_MEMORY_BYTES);
        }
        if *open_files == 0 {
            let sockets = (self.limits.max_connections + self.limits.max_handshakes) as u64;
            let free = descriptors.unwrap_or(u64::MAX).saturating_sub(sockets + RESERVED_FILES);
            let share = descriptors.unwrap_or(u64::MAX) / 4;
            let least = share.clamp(MIN_OPEN_FILES, RESERVED_FILES);
            *open_files = free.min(*budget / MEMORY_PER_FILE).max(least);
        }
        let budget = *budget;
        for option in &SIZED {
            let default = (option.get)(&defaults);
            if !self.stated.includes(option.section, option.key) && (option.get)(self) == default {
                (option.set)(&mut sized, (option.size)(budget, default));
            }
        }
        // A limit that was set must remain reachable.
        let query = &mut sized.query;
        if self.query.tenant_memory_bytes != query.tenant_memory_bytes {
            let wanted = query.memory_bytes.min(self.query.tenant_memory_bytes);
            query.tenant_memory_bytes = query.tenant_memory_bytes.max(wanted);
        }
        if self.query.total_memory_bytes != query.total_memory_bytes {
            let wanted = query.tenant_memory_bytes.min(self.query.total_memory_bytes);
            query.total_memory_bytes = query.total_memory_bytes.max(wanted);
        }
        sized
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sized(toml: &str, memory_mib: u64, descriptors: u64) -> ServerConfig {
        let settings = ServerConfig::from_toml(toml).unwrap();
        settings.sized_for(Some(memory_mib << 20), Some(descriptors))
    }

    /// Every budget gives valid settings, whose caches and limits together stay below it.
    #[test]
    fn the_parts_fit_the_budget() {
        for (memory_mib, budget_mib) in [(128, 256), (1024, 512), (4096, 2048), (1 << 20, 4096)] {
            let mut settings = sized("memory = true", memory_mib, 1 << 20);
            let ServerConfig { limits, query, cache, resources, .. } = &settings;
            assert_eq!(resources.memory_bytes, budget_mib << 20);
            let buffers = limits.total_queue_bytes + limits.total_buffer_bytes;
            let caches = cache.index_bytes * 7 / 2 + cache.block_bytes;
            let files = resources.open_files * (2 << 10);
            let sum = caches + files + query.total_memory_bytes + buffers as u64;
            assert!(sum < resources.memory_bytes / 10 * 9, "{sum} bytes of {budget_mib} MiB");
            settings.tokens = crate::ServerConfig::development("secret").tokens;
            settings.check().unwrap();
        }
    }

    /// An option that is set keeps its value, even if that is the default, and stays reachable.
    #[test]
    fn stated_options_override_the_budget() {
        let toml = "[resources]\nmemory_bytes = 536870912\n[query]\nmemory_bytes = 268435456\n\
                    [cache]\nblock_bytes = 0";
        let ServerConfig { query, cache, .. } = sized(toml, 1 << 20, 1024);
        assert_eq!((cache.block_bytes, cache.index_bytes), (0, (512 << 20) / 12));
        let limits = [query.memory_bytes, query.tenant_memory_bytes, query.total_memory_bytes];
        assert_eq!(limits, [256 << 20; 3]);
    }

    /// On any machine, the systemd unit's limit leaves as many files open as no limit would, even
    /// with many more connections than the default.
    #[test]
    fn the_units_limit_does_not_restrict_files() {
        let unit = include_str!("../../../../packaging/server/kimberlite.service");
        let limit = unit.lines().find_map(|line| line.strip_prefix("LimitNOFILE=")).unwrap();
        for toml in ["", "[limits]\nmax_connections = 100000"] {
            let files = sized(toml, 1 << 20, limit.parse().unwrap()).resources.open_files;
            assert_eq!(
                [files, MAX_DEFAULT_OPEN_FILES],
                [sized(toml, 1 << 20, u64::MAX).resources.open_files; 2]
            );
        }
    }

    /// Files get the descriptors that connections leave, as far as the memory allows.
    #[test]
    fn files_follow_the_descriptor_limit() {
        let files =
            [100, 1024, 6000, 1 << 20].map(|limit| sized("", 1024, limit).resources.open_files);
        assert_eq!(files, [25, 128, 752, 4096]);
        assert_eq!(sized("[resources]\nopen_files = 20", 1024, 6000).resources.open_files, 20);
    }
}
