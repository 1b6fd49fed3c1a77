//! Reads the process's own resource usage and limits.

use std::path::Path;

/// The process's resource usage, as far as the system reports it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProcessStats {
    pub(crate) resident_bytes: Option<u64>,
    pub(crate) virtual_bytes: Option<u64>,
    pub(crate) open_files: Option<u64>,
    pub(crate) threads: Option<u64>,
}

impl ProcessStats {
    /// Reads it from `/proc`, which only Linux has.
    pub(crate) fn now() -> ProcessStats {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let number = |label| number_after(&status, label);
        let files = std::fs::read_dir("/proc/self/fd").ok();
        ProcessStats {
            resident_bytes: number("VmRSS:").map(|kib| kib << 10),
            virtual_bytes: number("VmSize:").map(|kib| kib << 10),
            // Reading the folder opens one more.
            open_files: files.map(|files| (files.count() as u64).saturating_sub(1)),
            threads: number("Threads:"),
        }
    }
}

/// The limit of open files, if there is one.
#[cfg(unix)]
pub(crate) fn descriptor_limit() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current
}

/// The limit of open files, if there is one.
#[cfg(not(unix))]
pub(crate) fn descriptor_limit() -> Option<u64> {
    None
}

/// The memory of the machine, or the limit of the process's cgroups if that is lower. Only Linux
/// reports it.
pub(crate) fn memory_limit() -> Option<u64> {
    memory_limit_under(Path::new("/"))
}

/// The files of a cgroup that limit its memory, each with the text that precedes the number. Above
/// `memory.high`, the kernel throttles the process. `memory.stat` also covers the ancestors that a
/// container cannot see.
const V2_LIMITS: [(&str, &str); 2] = [("memory.max", ""), ("memory.high", "")];
const V1_LIMITS: [(&str, &str); 2] =
    [("memory.limit_in_bytes", ""), ("memory.stat", "hierarchical_memory_limit ")];

fn memory_limit_under(root: &Path) -> Option<u64> {
    let read = |path: &Path| std::fs::read_to_string(root.join(path)).unwrap_or_default();
    let total = number_after(&read(Path::new("proc/meminfo")), "MemTotal:");
    let mut limits = Vec::from_iter(total.map(|kib| kib << 10));
    for line in read(Path::new("proc/self/cgroup")).lines() {
        let (mount, files, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("sys/fs/cgroup", V2_LIMITS, group),
            [_, controllers, group] if controllers.split(',').any(|name| name == "memory") => {
                ("sys/fs/cgroup/memory", V1_LIMITS, group)
            }
            _ => continue,
        };
        // Any ancestor may have the limit. In a container, the mount is the container's own group.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            for (file, label) in files {
                limits.extend(number_after(&read(&Path::new(mount).join(group).join(file)), label));
            }
        }
    }
    limits.into_iter().min()
}

/// The number that follows `label` in the first line that starts with it.
fn number_after(text: &str, label: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(label))?.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lowest limit counts, in either version of cgroups and at any level.
    #[test]
    fn the_lowest_memory_limit_counts() {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        assert_eq!(memory_limit_under(root.path()), None);
        write("proc/meminfo", "MemTotal:        4 kB\nMemFree: 1 kB\n");
        for (name, text) in [
            ("hard.slice/memory.max", "3000\n"),
            ("hard.slice/memory.high", "3500\n"),
            ("hard.slice/db/memory.max", "max\n"),
            ("hard.slice/db/memory.high", "max\n"),
            ("hard.slice/throttled/memory.high", "2800\n"),
            ("soft.slice/memory.high", "2500\n"),
            ("soft.slice/db/memory.max", "2600\n"),
            // A container without a limit of its own, under a limited parent that it cannot see.
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/memory.stat", "rss 1\nhierarchical_memory_limit 2000\ntotal_rss 1\n"),
            ("memory/db/memory.limit_in_bytes", "1500\n"),
        ] {
            write(&format!("sys/fs/cgroup/{name}"), text);
        }
        for (groups, expected) in [
            ("0::/\n", 4096),
            ("0::/hard.slice/db\n", 3000),
            ("0::/hard.slice/throttled\n", 2800),
            ("0::/soft.slice/db\n", 2500),
            ("5:cpu:/db\n4:blkio,memory:/docker/1\n0::/\n", 2000),
            ("4:memory:/db\n", 1500),
        ] {
            write("proc/self/cgroup", groups);
            assert_eq!(memory_limit_under(root.path()), Some(expected), "{groups}");
        }
    }
}
