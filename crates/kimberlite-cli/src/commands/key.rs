//! The command `kimberlite key`: creates keys, shows which keys a data directory needs, and
//! converts a closed directory to the first key.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Subcommand;
use kimberlite::{QueryResult, Value};
use kimberlite_crypto::{KeyRing, PLAINTEXT_LINE};
use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_log::{
    Disk, DiskLock, EncryptedDisk, FolderKind, FsDisk, KeyStatus, KeyUsage, LogOptions,
    PendingConversion, os,
};
use kimberlite_proof::Signer;

use crate::failure::{CliResult, Failure, exit};
use crate::key_options::DataDirectory;
use crate::output::{Output, escape, note, progress};
use crate::rows::{self, RowFormat, integer};
use crate::signals::Signals;

/// Creates keys, and shows or changes the keys of a data directory
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite key new data.keys
  kimberlite key new --signing clinic.example/db sign.key > sign.pub
  kimberlite key status ./clinic --data-key-file data.keys
  kimberlite key convert ./clinic --data-key-file data.keys")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Writes a random encryption or signing key to a new file that only you can read
    New {
        /// The file to create, or - for standard output
        file: PathBuf,
        /// Creates a key that signs checkpoints, and prints its public key. The name identifies you
        /// to verifiers, for example clinic.example/db
        #[arg(long, value_name = "NAME")]
        signing: Option<String>,
    },
    /// Shows the files and bytes that use each key; the database may be open
    ///
    /// It needs no key. With a key list, it also shows the state of each key.
    Status {
        #[command(flatten)]
        target: DataDirectory,
        /// The output format
        #[arg(short, long, value_enum, default_value_t = RowFormat::Table)]
        format: RowFormat,
    },
    /// Encrypts all files of a closed database with the first key
    ///
    /// An open database does this in the background. If the command is interrupted, run it again.
    Convert(DataDirectory),
}

fn status_of(target: &DataDirectory) -> CliResult<KeyStatus> {
    target.directory.metadata().map_err(|error| Failure::file(&target.directory, &error))?;
    let status = KeyStatus::read(&FsDisk::new(&target.directory))?;
    for name in &status.foreign {
        note(&format!("warning: {name:?} is not a database file and will not be encrypted"));
    }
    Ok(status)
}

/// Runs the action.
pub(crate) fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    match &args.action {
        Action::New { file, signing: None } => create(file),
        Action::New { file, signing: Some(name) } => create_signing(file, name),
        Action::Status { target, format } => show_status(target, *format),
        Action::Convert(target) => convert(target, signals),
    }
}

fn create(file: &Path) -> CliResult<()> {
    let key = KeyRing::generate_key()?;
    let fingerprint = KeyRing::parse(&key)?.current();
    let line = format!("{}  # key {fingerprint}\n", key.as_str());
    let mut out = Output::stdout();
    if file == Path::new("-") {
        out.text(&line)?;
    } else {
        write_key_file(file, &line)?;
        let name = escape::text(&file.display().to_string());
        out.line(&format!("created key {fingerprint} in {name}"))?;
        out.line("keep a copy in a safe place: without the key, the data cannot be recovered")?;
    }
    out.finish()
}

/// Prints nothing but the public key, so that the output can be saved for verifiers.
fn create_signing(file: &Path, name: &str) -> CliResult<()> {
    let mut seed = [0; 32];
    kimberlite_crypto::fill_random(&mut seed)?;
    let text = Signer::key_file(name, &seed)?;
    let mut out = Output::stdout();
    if file == Path::new("-") {
        out.text(&text)?;
    } else {
        write_key_file(file, &text)?;
        out.line(&Signer::parse_list(&text)?[0].public_key().to_string())?;
    }
    out.finish()
}

/// Creates a private file durably, because the data must not outlast its key.
fn write_key_file(path: &Path, text: &str) -> CliResult<()> {
    let mut file = os::create_private_file(path).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => {
            Failure::new(exit::CONFLICT, format!("{} already exists", path.display()))
                .hint("to rotate keys, create another file and append the old keys to it")
        }
        _ => Failure::file(path, &error),
    })?;
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let written = file.write_all(text.as_bytes()).and_then(|()| os::sync_all(&file));
    written.and_then(|()| os::sync_folder(parent.unwrap_or(Path::new(".")))).map_err(|error| {
        // An incomplete file would only block the next attempt.
        let _ = std::fs::remove_file(path);
        Failure::file(path, &error)
    })
}

fn show_status(target: &DataDirectory, format: RowFormat) -> CliResult<()> {
    rows::check_printable(format)?;
    let (keys, mut status) = (target.keys()?, status_of(target)?);
    let state = |is_listed: bool, usage: KeyUsage| match (&keys, is_listed) {
        _ if usage.files == 0 => "unused",
        (Some(_), false) => "missing",
        (None, _) | (_, true) => "in use",
    };
    let row = |key: String, state: &str, KeyUsage { files, bytes, .. }: KeyUsage| {
        vec![Value::String(key), Value::String(state.to_owned()), integer(files), integer(bytes)]
    };
    let mut rows = Vec::new();
    for key in keys.iter().flat_map(KeyRing::fingerprints) {
        let usage = status.keys.remove(&key).unwrap_or_default();
        let state = if rows.is_empty() { "current" } else { state(true, usage) };
        rows.push(row(key.to_string(), state, usage));
    }
    for (key, usage) in status.keys {
        rows.push(row(key.to_string(), state(false, usage), usage));
    }
    let is_allowed = keys.as_ref().is_some_and(KeyRing::allows_plaintext);
    rows.push(row(PLAINTEXT_LINE.into(), state(is_allowed, status.plaintext), status.plaintext));
    rows::print(format, &QueryResult::from_rows(&["key", "state", "files", "bytes"], &rows)?)
}

/// Locks the directory once it has no removed events that a conversion would copy.
fn lock_compacted(
    directory: &Path,
    keys: &KeyRing,
) -> CliResult<(EncryptedDisk, Box<dyn DiskLock>)> {
    let open = |read_only| {
        let options = EngineOptions { read_only, ..EngineOptions::folder(directory) };
        Engine::open(options.with_keys(Some(keys))?)
    };
    let is_compacted = |engine: Engine| engine.compacted_through() >= engine.last_removal();
    loop {
        let disk = EncryptedDisk::new(Arc::new(FsDisk::new(directory)), keys.clone())?;
        let lock = disk.lock().map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => Failure::failed(format!("the database is open, {error}"))
                .hint("an open database converts its files itself once it has the new key list"),
            _ => Failure::file(directory, &error),
        })?;
        if disk.pending() == PendingConversion::default() || is_compacted(open(true)?) {
            return Ok((disk, lock));
        }
        drop(lock);
        if FolderKind::of(&disk, &LogOptions::DEFAULT)? == FolderKind::Member {
            return Err(Failure::failed("this member's files still contain removed events")
                .hint("start it with the new key list; it then compacts and converts its files"));
        }
        open(false)?.compact_now()?;
    }
}

fn convert(target: &DataDirectory, signals: &Signals) -> CliResult<()> {
    let keys = target.keys()?.ok_or_else(|| {
        Failure::usage("a conversion needs --data-key-file or --data-key-command")
    })?;
    // Locking would create a directory that has no database.
    status_of(target)?;
    let (disk, _lock) = lock_compacted(&target.directory, &keys)?;
    let pending = disk.pending();
    let bar =
        progress::bytes_bar("converting", Some(pending.plaintext_bytes + pending.old_key_bytes));
    let result = loop {
        match (disk.convert_step(), signals.received()) {
            (Ok(None), _) => break Ok(()),
            (Ok(Some(bytes)), None) => bar.inc(bytes),
            (Ok(Some(_)), Some(signal)) => break Err(Failure::Signal(signal)),
            (Err(error), _) => break Err(error.into()),
        }
    };
    progress::end(&bar);
    result?;
    let mut out = Output::stdout();
    out.line(&format!("all files are encrypted with key {}", disk.keys().current()))?;
    out.finish()
}
