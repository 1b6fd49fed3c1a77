//! Notices changes to the files that a reload reads.
//!
//! It compares contents, because Kubernetes replaces files by swapping a link to their directory,
//! and because modification times can be coarse or preserved.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kimberlite_log::os;
use kimberlite_server::ServerConfig;
use kimberlite_wire::block::content_hash;
use kimberlite_wire::{Error, ErrorCode};
use tokio::sync::{mpsc, watch};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How many polls in a row must agree. A file may be half written, or a certificate replaced
/// before its key.
const STABLE_POLLS: u32 = 3;
const MAX_FILE_BYTES: u64 = 16 << 20;
const MAX_RETRY_MINUTES: u64 = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FileState {
    Digest([u8; 32]),
    Unreadable,
    /// A pipe or a device. Reading it again could block.
    Special,
}

impl FileState {
    fn read(path: &Path) -> FileState {
        let read = || -> io::Result<FileState> {
            let kind = path.metadata()?;
            if !kind.is_file() && !kind.is_dir() {
                return Ok(FileState::Special);
            }
            let mut bytes = Vec::with_capacity(kind.len().min(MAX_FILE_BYTES) as usize);
            File::open(path)?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
            let digest = content_hash(&bytes);
            // Freed memory should not keep copies of keys.
            bytes.fill(0);
            std::hint::black_box(&bytes);
            Ok(FileState::Digest(digest))
        };
        read().unwrap_or(FileState::Unreadable)
    }
}

/// The watched files at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct FileSnapshot(BTreeMap<PathBuf, FileState>);

impl FileSnapshot {
    /// The same files now.
    pub(super) fn reread(&self) -> FileSnapshot {
        FileSnapshot(self.0.keys().map(|path| (path.clone(), FileState::read(path))).collect())
    }

    /// Whether a reload can read something new. A deleted file has nothing to load.
    fn supersedes(&self, loaded: &FileSnapshot) -> bool {
        let mut readable = self.0.iter().filter(|(_, state)| **state != FileState::Unreadable);
        readable.any(|(path, state)| loaded.0.get(path) != Some(state)) && self.can_be_reread()
    }

    fn can_be_reread(&self) -> bool {
        self.0.values().all(|state| *state != FileState::Special)
    }
}

/// The newest snapshot, and how many polls in a row have seen it.
#[derive(Default)]
struct PollHistory {
    newest: FileSnapshot,
    polls: u32,
}

impl PollHistory {
    /// Returns the files' state if it is stable and needs a reload.
    fn poll(&mut self, loaded: &FileSnapshot) -> Option<FileSnapshot> {
        let now = loaded.reread();
        self.polls = if now == self.newest { STABLE_POLLS.min(self.polls + 1) } else { 1 };
        self.newest = now;
        (self.polls == STABLE_POLLS && self.newest.supersedes(loaded)).then(|| self.newest.clone())
    }
}

pub(super) struct FileWatch {
    pub(super) config_file: Option<PathBuf>,
    /// The files as they were just before the last attempt to load them.
    loaded: watch::Sender<FileSnapshot>,
    changes: Option<mpsc::Receiver<FileSnapshot>>,
    /// Set if a part of the last reload has failed.
    pub(super) has_failed: Arc<AtomicBool>,
    failed_minutes: u64,
}

impl FileWatch {
    pub(super) fn new(config_file: Option<PathBuf>) -> FileWatch {
        let files = config_file.iter().map(|path| (path.clone(), FileState::Unreadable)).collect();
        FileWatch {
            config_file,
            loaded: watch::Sender::new(FileSnapshot(files)),
            changes: None,
            has_failed: Arc::default(),
            failed_minutes: 0,
        }
    }

    /// Polls on a separate thread, so that a hanging file system cannot prevent a shutdown.
    pub(super) fn start(&mut self) -> Result<(), Error> {
        if self.loaded.borrow().0.is_empty() {
            return Ok(());
        }
        let ((sender, changes), loaded) = (mpsc::channel(1), self.loaded.subscribe());
        self.changes = Some(changes);
        let poll = move || {
            let mut history = PollHistory::default();
            while !sender.is_closed() {
                std::thread::sleep(POLL_INTERVAL);
                let loaded = loaded.borrow().clone();
                if let Some(changed) = history.poll(&loaded) {
                    // If the channel is full, the next poll reports the change again.
                    let _ = sender.try_send(changed);
                }
            }
        };
        let thread = std::thread::Builder::new().name("kimberlite-poll".to_string()).spawn(poll);
        thread
            .map(drop)
            .map_err(|e| Error::new(ErrorCode::Internal, format!("cannot watch files: {e}")))
    }

    pub(super) fn snapshot(&self) -> FileSnapshot {
        self.loaded.borrow().reread()
    }

    /// Waits until the files have new, stable contents.
    pub(super) async fn changed(&mut self) -> FileSnapshot {
        while let Some(changes) = &mut self.changes
            && let Some(changed) = changes.recv().await
        {
            if changed.supersedes(&self.loaded.borrow()) {
                self.failed_minutes = 0;
                return changed;
            }
        }
        std::future::pending().await
    }

    /// Call it every minute. Returns the files of a failed reload when it is time to repeat it:
    /// a key service can recover, or a certificate become valid, without any file changing.
    pub(super) fn due_retry(&mut self) -> Option<FileSnapshot> {
        let has_failed = self.changes.is_some() && self.has_failed.load(Ordering::Relaxed);
        self.failed_minutes = if has_failed { self.failed_minutes + 1 } else { 0 };
        let (minutes, loaded) = (self.failed_minutes, self.loaded.borrow());
        let is_due = minutes.is_power_of_two() || minutes.is_multiple_of(MAX_RETRY_MINUTES);
        (has_failed && is_due && loaded.can_be_reread()).then(|| loaded.clone())
    }

    /// Call it after reading the configuration and before applying it, with a snapshot from
    /// `before` both, so that no change is missed. An invalid configuration names no new files.
    pub(super) fn mark_loaded(&self, before: FileSnapshot, config: Option<&ServerConfig>) {
        let loaded = config.map(|config| {
            let paths = named_files(config).chain(&self.config_file);
            let state =
                |path: &Path| before.0.get(path).copied().unwrap_or_else(|| FileState::read(path));
            FileSnapshot(paths.map(|path| (path.clone(), state(path))).collect())
        });
        self.has_failed.store(false, Ordering::Relaxed);
        self.loaded.send_replace(loaded.unwrap_or(before));
    }
}

fn named_files(config: &ServerConfig) -> impl Iterator<Item = &PathBuf> {
    let cluster = &config.cluster;
    let mut files = vec![&cluster.certificate_file, &cluster.key_file, &cluster.ca_file];
    files.extend([&config.encryption.key_file, &config.signing.key_file]);
    if let Some(tls) = &config.tls {
        files.extend([&tls.certificate_file, &tls.key_file].into_iter().chain(&tls.client_ca_file));
    }
    for oidc in config.oidc_providers.values().chain([&config.oidc]) {
        files.extend([&oidc.ca_file, &oidc.jwks_file]);
    }
    files.into_iter().filter(|path| !path.as_os_str().is_empty())
}

/// Data must not outlast its key in a power failure, and whoever wrote the key may not have synced
/// it yet. Errors are ignored, because read-only mounts may reject this.
pub(super) fn sync_key_file(path: &Path) {
    if let Some(path) = path.canonicalize().ok().filter(|path| path.is_file()) {
        let _ =
            File::options().read(true).write(cfg!(windows)).open(&path).map(|f| os::sync_all(&f));
        let _ = path.parent().map(os::sync_folder);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A failed reload is repeated ever less often, and only while files are watched.
    #[test]
    fn failed_reloads_are_retried() {
        let retries = |files: &mut FileWatch| -> Vec<u32> {
            (1..200).filter(|_| files.due_retry().is_some()).collect()
        };
        let mut files = FileWatch::new(None);
        files.has_failed.store(true, Ordering::Relaxed);
        assert!(retries(&mut files).is_empty());
        files.changes = Some(mpsc::channel(1).1);
        assert_eq!(retries(&mut files), [1, 2, 4, 8, 16, 32, 64, 128, 192]);
        files.mark_loaded(files.snapshot(), None);
        assert!(retries(&mut files).is_empty());
    }

    /// A reload waits until every file is stable, and happens once for each new content.
    #[test]
    fn only_stable_new_contents_are_reloaded() {
        let directory = tempfile::tempdir().unwrap();
        let (file, key) = (directory.path().join("k.toml"), directory.path().join("sign.key"));
        let (files, mut config) = (FileWatch::new(Some(file.clone())), ServerConfig::default());
        config.signing.key_file.clone_from(&key);
        files.mark_loaded(files.snapshot(), Some(&config));
        let mut history = PollHistory::default();
        for (path, text, polls, expected) in [
            (&file, Some("half"), 2, 0),
            (&file, Some("whole"), 2, 0),
            (&key, Some("one"), 2, 0),
            (&key, Some("one"), 1, 1),
            (&key, None, 9, 0),
            (&key, Some("one"), 9, 0),
            (&key, Some("two"), 9, 1),
        ] {
            text.map_or_else(|| std::fs::remove_file(path), |t| std::fs::write(path, t)).unwrap();
            let reloads = (0..polls).filter_map(|_| {
                let changed = history.poll(&files.loaded.borrow());
                changed.map(|changed| files.mark_loaded(changed, None))
            });
            assert_eq!(reloads.count(), expected, "{text:?}");
        }
        #[cfg(unix)]
        {
            config.encryption.key_file = "/dev/null".into();
            files.mark_loaded(files.snapshot(), Some(&config));
            std::fs::write(&key, "three").unwrap();
            assert!((0..9).all(|_| history.poll(&files.loaded.borrow()).is_none()));
        }
    }
}
