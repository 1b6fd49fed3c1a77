//! The key options of `backup`, `restore` and `repair`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use kimberlite_backup::Encryption;
use kimberlite_crypto::{KeyRing, KeySource};
use tokio::sync::mpsc;

use crate::failure::{CliResult, Failure};
use crate::key_options::{load, parse_command};
use crate::output::{escape, note};

/// The longest pause between two reads of a key file.
const FILE_PAUSE: Duration = Duration::from_secs(1);
/// A key command runs this many times less often, because key services charge for each call.
const COMMAND_PAUSE_FACTOR: u32 = 300;

/// The keys of a backup.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Keys")]
pub(crate) struct BackupKeyOptions {
    /// Reads the backup's keys from this file, which `kimberlite key new` creates
    #[arg(long, value_name = "FILE", conflicts_with = "key_command")]
    key_file: Option<PathBuf>,

    /// Runs this command, without a shell, to print the backup's keys
    #[arg(long, value_name = "COMMAND", value_parser = parse_command)]
    key_command: Option<KeySource>,
}

impl BackupKeyOptions {
    /// A key file inside `destination` is rejected.
    pub(crate) fn backup_keys(&self, destination: Option<&Path>) -> CliResult<Option<KeyRing>> {
        load(self.source(), destination)
    }

    fn source(&self) -> Option<KeySource> {
        self.key_file.clone().map(KeySource::File).or(self.key_command.clone())
    }

    /// Reports each list that replaces `keys`. A thread reads them, because a command may hang. The
    /// channel is closed if there is nothing to read again: no keys, or a pipe.
    pub(crate) fn watch(
        &self,
        keys: Option<KeyRing>,
        interval: Duration,
    ) -> CliResult<mpsc::Receiver<KeyRing>> {
        let (changes, receiver) = mpsc::channel(1);
        let can_be_reread = self.key_file.as_ref().is_none_or(|file| file.is_file());
        if let Some((source, keys)) = self.source().zip(keys).filter(|_| can_be_reread) {
            let poll = move || poll_keys(&source, keys, interval.min(FILE_PAUSE), &changes);
            let thread = std::thread::Builder::new().name("kimberlite-keys".to_owned()).spawn(poll);
            thread.map_err(|e| Failure::failed(format!("cannot watch the keys: {e}")))?;
        }
        Ok(receiver)
    }
}

fn poll_keys(source: &KeySource, mut keys: KeyRing, pause: Duration, to: &mpsc::Sender<KeyRing>) {
    let factor = if matches!(source, KeySource::File(_)) { 1 } else { COMMAND_PAUSE_FACTOR };
    let mut is_failing = false;
    while !to.is_closed() {
        std::thread::sleep(pause * factor);
        let first = KeyRing::load(source);
        if first.as_ref() == Ok(&keys) {
            is_failing = false;
            continue;
        }
        // The file may be half written, so a change counts only if another read confirms it.
        std::thread::sleep(FILE_PAUSE);
        match (first, KeyRing::load(source)) {
            (Ok(first), Ok(second)) if first == second => {
                (keys, is_failing) = (second, false);
                // The receiver is gone only when the command ends.
                let _ = to.blocking_send(first);
            }
            (Err(_), Err(error)) if !is_failing => {
                is_failing = true;
                let (key, reason) = (keys.current(), escape::text(&error.detail));
                note(&format!("warning: the backup still uses the key {key}: {reason}"));
            }
            _ => {}
        }
    }
}

pub(crate) fn encryption(keys: Option<KeyRing>, plaintext: bool) -> Encryption {
    let without_keys = if plaintext { Encryption::Plaintext } else { Encryption::Unspecified };
    keys.map_or(without_keys, Encryption::Keys)
}
