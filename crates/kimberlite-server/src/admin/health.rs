//! Checks whether the server works and how full its disk is: on request, and never for long.

use std::path::{Path, PathBuf};
use std::time::Duration;

use kimberlite_engine::{BoxFuture, Engine, RemovalStats};
use kimberlite_wire::{Error, ErrorCode};

use crate::admin::reader_metrics::ReaderLister;
use crate::admin::single_flight::SingleFlight;
use crate::config::ServerConfig;
use crate::net::threads::IoThreads;
use crate::state::SharedState;

/// The longest that a healthy server takes to complete the check; a disk may be slow for a while.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// How long reading the disk's usage may take.
const DISK_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait before another attempt if the database is overloaded.
const BUSY_PAUSE: Duration = Duration::from_millis(50);

/// The checks in progress.
#[derive(Default)]
pub(crate) struct HealthChecks {
    work: SingleFlight<Result<(), Error>>,
    disk: SingleFlight<DiskUse>,
    pub(super) readers: ReaderLister,
    /// The data directory; `None` for a database in memory.
    folder: Option<PathBuf>,
}

/// Disk usage, as far as the system reports it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DiskUse {
    /// Bytes of the database's files.
    pub(crate) data_bytes: Option<u64>,
    /// Bytes that the process may still write, and the size of the whole file system.
    pub(crate) free_bytes: Option<u64>,
    pub(crate) total_bytes: Option<u64>,
}

impl HealthChecks {
    pub(crate) fn new(config: &ServerConfig) -> HealthChecks {
        let folder = (!config.memory).then(|| config.data_dir.clone());
        HealthChecks { folder, ..HealthChecks::default() }
    }

    /// Whether the server works. The error says why it needs a restart.
    pub(crate) async fn check(&self, shared: &SharedState) -> Result<(), &'static str> {
        if shared.is_shutting_down() {
            return Ok(());
        }
        if !shared.accepts_changes() {
            return Err(
                "the log has failed and accepts no changes until the server is restarted\n",
            );
        }
        let (io_threads, engine) = (shared.io_threads.clone(), shared.engine.clone());
        let work = || -> BoxFuture<'static, _> { Box::pin(probe_threads(io_threads, engine)) };
        match self.work.wait(CHECK_TIMEOUT, work).await {
            Some(Err(_)) if !shared.is_shutting_down() => Err("the database has stopped\n"),
            Some(_) => Ok(()),
            None => Err("the database or a server thread has not responded for 5 s\n"),
        }
    }

    /// Reads the disk usage; empty if the disk does not respond.
    pub(crate) async fn disk_use(&self) -> DiskUse {
        let Some(folder) = self.folder.clone() else { return DiskUse::default() };
        let measure = || -> BoxFuture<'static, DiskUse> {
            let measuring = tokio::task::spawn_blocking(move || DiskUse::of(&folder));
            Box::pin(async { measuring.await.unwrap_or_default() })
        };
        self.disk.wait(DISK_TIMEOUT, measure).await.unwrap_or_default()
    }
}

/// What needs an operator's attention, although a restart would not fix it.
pub(crate) fn warnings(shared: &SharedState) -> Vec<String> {
    let mut warnings = Vec::from_iter(shared.engine.clock_stats().warning);
    let failing = shared.reloads.failing_parts().join(", ");
    if !failing.is_empty() {
        warnings.push(format!(
            "a reload has failed ({failing}), so a revocation or rotation may not be in force and \
             a restart may fail; the log shows the cause"
        ));
    }
    let RemovalStats { suspended_tenants: suspended, stalled_tenants: stalled, .. } =
        shared.engine.removal_stats();
    if suspended > 0 {
        warnings.push(format!(
            "tenants whose expiry is suspended: {suspended}; `kimberlite clock` shows the cause"
        ));
    }
    if stalled > 0 {
        warnings.push(format!(
            "tenants whose expiry policies or erasure requests wait because removal is disabled: \
             {stalled}; set enabled = true in the [removal] section and restart the server"
        ));
    }
    warnings.extend(memory_warning(shared));
    let (frozen, released) = shared.engine.frozen_tenants();
    warnings.extend(frozen.iter().chain(&released).map(|id| {
        format!("the move of tenant {id} is not finished; run `kimberlite tenants status {id}`")
    }));
    let jobs = shared.engine.scheduler().status().into_iter();
    // The page needs no token, and errors can name streams and paths.
    warnings.extend(jobs.filter(|job| job.failure.is_some()).map(|job| {
        format!("{} has failed and will be retried; the log shows the cause", job.kind.name())
    }));
    let settings = shared.cluster.iter().flat_map(|cluster| cluster.member.differing_settings());
    warnings.extend(settings.filter(|(_, members)| *members > 0).map(|(setting, _)| {
        format!("members differ in the setting {setting}; `kimberlite cluster status` names them")
    }));
    warnings
}

/// Set if the streams alone exceed the memory budget. No limit bounds them.
pub(crate) fn memory_warning(shared: &SharedState) -> Option<String> {
    excess_of_streams(shared.engine.stream_memory_bytes(), shared.memory_bytes)
}

fn excess_of_streams(needed: u64, budget: u64) -> Option<String> {
    (budget > 0 && needed > budget).then(|| {
        format!(
            "the streams need about {} MiB of memory, but resources.memory_bytes is {} MiB; give \
             the server more memory and raise that budget, or delete streams",
            needed >> 20,
            budget >> 20
        )
    })
}

/// Runs something on every thread that requests depend on.
async fn probe_threads(io_threads: IoThreads, engine: Engine) -> Result<(), Error> {
    io_threads.probe().await;
    loop {
        match engine.probe().await {
            Err(error) if error.code == ErrorCode::Overloaded => {
                tokio::time::sleep(BUSY_PAUSE).await;
            }
            result => return result,
        }
    }
}

impl DiskUse {
    fn of(folder: &Path) -> DiskUse {
        let disk = kimberlite_log::os::disk_space(folder).ok();
        let (free_bytes, total_bytes) =
            disk.map(|disk| (disk.free_bytes, disk.total_bytes)).unzip();
        DiskUse { data_bytes: data_bytes(folder), free_bytes, total_bytes }
    }
}

/// Disk space used by the files of a folder.
fn data_bytes(folder: &Path) -> Option<u64> {
    let entries = std::fs::read_dir(folder).ok()?;
    // A file may disappear meanwhile. The file itself is asked, because the listing of a folder on
    // Windows has an outdated size for a file that is open.
    let files = entries.filter_map(|entry| entry.ok()?.path().symlink_metadata().ok());
    Some(files.map(|file| allocated(&file)).sum())
}

#[cfg(unix)]
fn allocated(file: &std::fs::Metadata) -> u64 {
    // The operating system counts in blocks of 512 bytes, whatever the file system uses.
    std::os::unix::fs::MetadataExt::blocks(file) * 512
}

#[cfg(not(unix))]
fn allocated(file: &std::fs::Metadata) -> u64 {
    file.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The warning names both sizes, and needs a budget.
    #[test]
    fn streams_beyond_the_budget_are_reported() {
        let warning = excess_of_streams(900 << 20, 512 << 20).unwrap();
        assert!(warning.contains("about 900 MiB") && warning.contains("is 512 MiB"), "{warning}");
        assert_eq!([excess_of_streams(512, 512), excess_of_streams(512, 0)], [None, None]);
    }

    /// A folder's files are measured, and so is the file system.
    #[test]
    fn disks_are_measured() {
        let folder = tempfile::tempdir().unwrap();
        let before = DiskUse::of(folder.path());
        std::fs::write(folder.path().join("segment"), vec![7; 1 << 20]).unwrap();
        let after = DiskUse::of(folder.path());
        assert!(after.data_bytes.unwrap() >= before.data_bytes.unwrap() + (1 << 20));
        assert!(after.free_bytes.unwrap() < after.total_bytes.unwrap());
        assert_eq!(DiskUse::of(&folder.path().join("gone")).data_bytes, None);
    }
}
