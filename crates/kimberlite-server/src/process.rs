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
        let number = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name))?;
            line.split_whitespace().next()?.parse::<u64>().ok()
        };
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
    memory_limit_from(&|path| std::fs::read_to_string(path).ok())
}

fn memory_limit_from(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let meminfo = read(Path::new("/proc/meminfo")).unwrap_or_default();
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let total = total.and_then(|kib| kib.split_whitespace().next()?.parse::<u64>().ok());
    let mut limits = Vec::from_iter(total.map(|kib| kib << 10));
    for line in read(Path::new("/proc/self/cgroup")).unwrap_or_default().lines() {
        let (mount, file, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
            [_, controllers, group] if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group)
            }
            _ => continue,
        };
        // Any ancestor may have the limit. In a container, the mount is the container's own group.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let limit = read(&Path::new(mount).join(group).join(file));
            limits.extend(limit.and_then(|limit| limit.trim().parse::<u64>().ok()));
        }
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lowest limit counts, in either version of cgroups and at any level.
    #[test]
    fn the_lowest_memory_limit_counts() {
        let files = [
            ("/proc/meminfo", "MemTotal:        4 kB\nMemFree: 1 kB\n"),
            ("/sys/fs/cgroup/system.slice/db.service/memory.max", "max\n"),
            ("/sys/fs/cgroup/system.slice/memory.max", "3000\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "2000\n"),
        ];
        for (groups, expected) in [
            ("0::/\n", 4096),
            ("0::/system.slice/db.service\n", 3000),
            ("5:cpu:/system.slice\n4:blkio,memory:/docker/1\n", 2000),
        ] {
            let all = || files.into_iter().chain([("/proc/self/cgroup", groups)]);
            let read = |path: &Path| Some(all().find(|file| Path::new(file.0) == path)?.1.into());
            assert_eq!(memory_limit_from(&read), Some(expected), "{groups}");
        }
    }
}
