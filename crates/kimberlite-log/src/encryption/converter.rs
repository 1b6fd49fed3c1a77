//! Converts every file that does not use the current key. It stores no progress: the files' headers
//! say what remains.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io};

use kimberlite_crypto::KeyRing;
use kimberlite_wire::{Error, ErrorCode};

use super::directory::Directory;
use super::file::{FileFormat, lock};
use super::file_copy::FileCopy;
use super::probe::Layout;
use super::status::{Inventory, StoredFile};
use crate::errors::storage;
use crate::format::file_names::{self, CONVERSION};
use crate::maintenance::job::{JobKind, JobStep};
use crate::maintenance::scheduler::{Job, Scheduler};

pub(super) const DEFAULT_BYTES_PER_SECOND: u64 = 50_000_000;
const GATE_PAUSE: Duration = Duration::from_millis(100);

/// Decides when files may be copied.
pub(crate) trait ConversionGate: Send {
    fn admits(&self, name: &str) -> bool;

    /// Starts what the remaining files wait for, and describes it.
    fn request_opening(&self) -> Error;
}

impl fmt::Debug for dyn ConversionGate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ConversionGate")
    }
}

/// The size of the files that remain to be converted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PendingConversion {
    /// Files that are not encrypted.
    pub plaintext_bytes: u64,
    /// Files that are encrypted with another key than the first.
    pub old_key_bytes: u64,
}

impl PendingConversion {
    fn counter(&mut self, file: &StoredFile) -> &mut u64 {
        match file.layout {
            Layout::Plaintext => &mut self.plaintext_bytes,
            Layout::Encrypted(_) | Layout::Headerless => &mut self.old_key_bytes,
        }
    }
}

#[derive(Debug)]
pub(super) struct Converter {
    pub directory: Arc<Directory>,
    pub bytes_per_second: AtomicU64,
    pub pending: Mutex<PendingConversion>,
    pub gate: Mutex<Option<Box<dyn ConversionGate>>>,
    /// Held during a step, and while the keys change.
    pass: Mutex<Pass>,
    pub scheduler: Scheduler,
    job: Mutex<Option<Job>>,
}

/// What the background job remembers between its steps.
#[derive(Default)]
struct Attempts {
    last_wait: Option<Error>,
    failure: Option<Error>,
}

/// One attempt to convert each file.
#[derive(Debug, Default)]
struct Pass {
    /// Taken from the end, where the newest segments are.
    queue: Vec<StoredFile>,
    /// The conversion of the last file in the queue.
    copy: Option<FileCopy>,
    failure: Option<Error>,
    /// Whether the inventory found nothing to do.
    is_complete: bool,
    /// Whether the gate stopped the last step.
    is_waiting: bool,
}

impl Converter {
    /// Fails unless the keys permit reading every file.
    pub(super) fn new(directory: Arc<Directory>) -> Result<Converter, Error> {
        let inventory = directory.inventory()?;
        let (keys, place) = (directory.context.keys(), directory.context.inner.description());
        // Nothing reads the unfinished files of an earlier process.
        for file in inventory.files.iter().filter(|file| !file_names::is_temporary(&file.name)) {
            FileFormat::unlock(file.layout, &keys, &format!("{} in {place}", file.name))?;
        }
        let (pending, gate, pass, scheduler, job) = Default::default();
        let bytes_per_second = AtomicU64::new(DEFAULT_BYTES_PER_SECOND);
        let converter =
            Converter { directory, bytes_per_second, pending, gate, pass, scheduler, job };
        *lock(&converter.pass) = converter.plan(inventory);
        Ok(converter)
    }

    /// Fails unless `new` can replace the present keys. New files only get the first key, so the
    /// result stays valid until the keys change.
    pub(super) fn check_keys(&self, new: &KeyRing) -> Result<(), Error> {
        let old = self.directory.context.keys();
        let is_kept = |key| new.fingerprints().any(|listed| listed == key);
        if !is_kept(old.current()) {
            let detail = format!(
                "the new key list lacks key {}, which is in use; list it after the new key until \
                 the conversion is complete",
                old.current()
            );
            return Err(Error::new(ErrorCode::KeyUnavailable, detail));
        }
        if old.fingerprints().all(is_kept) && new.allows_plaintext() >= old.allows_plaintext() {
            return Ok(());
        }
        let inventory = self.directory.inventory()?;
        for file in inventory.files.iter().filter(|file| is_convertible(file, &old)) {
            FileFormat::unlock(file.layout, new, &file.name)?;
        }
        inventory.completeness
    }

    pub(super) fn set_keys(&self, keys: KeyRing) -> Result<(), Error> {
        let mut pass = lock(&self.pass);
        self.check_keys(&keys)?;
        *pass = Pass::default();
        *lock(&self.directory.context.keys) = keys;
        // If this fails, the next step tries again.
        if let Ok(inventory) = self.directory.inventory() {
            *pass = self.plan(inventory);
        }
        Ok(())
    }

    fn plan(&self, inventory: Inventory) -> Pass {
        let (keys, mut queue) = (self.directory.context.keys(), inventory.files);
        queue.retain(|file| is_convertible(file, &keys));
        let mut pending = PendingConversion::default();
        queue.iter().for_each(|file| *pending.counter(file) += file.bytes);
        let mut shown = lock(&self.pending);
        // Unreadable files must not make the conversion look complete.
        if inventory.completeness.is_ok() || !queue.is_empty() {
            *shown = pending;
        }
        let is_complete = queue.is_empty() && inventory.completeness.is_ok();
        Pass { queue, failure: inventory.completeness.err(), is_complete, ..Pass::default() }
    }

    fn replan(&self) -> Result<Pass, Error> {
        // A key may be destroyed only when no crash can bring back a file that needs it.
        let synced = self.directory.context.inner.sync_names();
        synced.map_err(|e| storage("sync the data directory", &e))?;
        Ok(self.plan(self.directory.inventory()?))
    }

    /// Returns the bytes copied, or `None` if nothing remains. A file that fails is skipped, and
    /// its error is returned at the end of the pass.
    pub(super) fn step(&self) -> Result<Option<u64>, Error> {
        let pass = &mut *lock(&self.pass);
        if !self.directory.context.is_locked() {
            return Err(Error::invalid("a conversion needs the lock of the data directory"));
        }
        if pass.queue.is_empty() && !pass.is_complete {
            let failure = pass.failure.take();
            *pass = self.replan()?;
            if let Some(error) = failure.filter(|_| !pass.is_complete) {
                pass.failure = None;
                return Err(error);
            }
        }
        self.select(pass)?;
        Ok((!pass.is_complete).then(|| self.advance(pass)))
    }

    fn admits(&self, file: &StoredFile) -> bool {
        lock(&self.gate).as_ref().is_none_or(|gate| gate.admits(&file.name))
    }

    /// Moves a file that the gate admits to the end of the queue. Fails if all have to wait. A
    /// waiting copy keeps its progress, unless its file is replaced.
    fn select(&self, pass: &mut Pass) -> Result<(), Error> {
        let was_waiting = std::mem::take(&mut pass.is_waiting);
        let find = |pass: &Pass| pass.queue.iter().rposition(|file| self.admits(file));
        // Files are renamed and replaced around a wait.
        let is_between_files = pass.copy.is_none() && !pass.queue.is_empty();
        if is_between_files && pass.failure.is_none() && find(pass).is_some() == was_waiting {
            *pass = self.replan()?;
        }
        match find(pass) {
            Some(next) if next + 1 < pass.queue.len() => {
                pass.copy = None;
                pass.queue[next..].rotate_left(1);
            }
            None if !pass.queue.is_empty() => {
                pass.is_waiting = true;
                return lock(&self.gate)
                    .as_ref()
                    .map_or(Ok(()), |gate| Err(gate.request_opening()));
            }
            _ => {}
        }
        Ok(())
    }

    fn advance(&self, pass: &mut Pass) -> u64 {
        let Some(file) = pass.queue.last() else { return 0 };
        let copy =
            pass.copy.take().map_or_else(|| FileCopy::begin(&self.directory, &file.name), Ok);
        match copy.and_then(FileCopy::step) {
            Ok(ControlFlow::Continue((copy, bytes))) => {
                pass.copy = Some(copy);
                return bytes;
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                pass.failure = Some(storage(format_args!("convert {}", file.name), &error));
            }
            // Only an inventory proves that nothing remains, because files can be renamed.
            _ => match lock(&self.pending).counter(file) {
                pending if *pending > file.bytes => *pending -= file.bytes,
                _ => {}
            },
        }
        pass.queue.pop();
        0
    }

    /// Converts the segments that the log is writing, so that new events get the current key.
    pub(super) fn convert_active_segments(&self) {
        let pass = &mut *lock(&self.pass);
        let is_active = |file: &StoredFile| {
            let open = lock(&self.directory.names).get(&file.name);
            open.is_some_and(|open| lock(&open.writes).locked_by.is_some()) && self.admits(file)
        };
        pass.copy = None;
        pass.queue.sort_by_cached_key(is_active);
        while self.directory.context.is_locked() && pass.queue.last().is_some_and(is_active) {
            self.advance(pass);
        }
    }

    /// Starts or restarts the background job.
    pub(super) fn start(self: &Arc<Converter>) {
        let mut running = lock(&self.job);
        *running = None;
        if lock(&self.pass).is_complete || !self.directory.context.is_locked() {
            return;
        }
        let PendingConversion { plaintext_bytes, old_key_bytes } = *lock(&self.pending);
        let key = self.directory.context.keys().current();
        tracing::info!(%key, plaintext_bytes, old_key_bytes, "converting files");
        let (converter, mut attempts) = (Arc::downgrade(self), Attempts::default());
        let step = move || {
            converter.upgrade().map_or(Ok(JobStep::IDLE), |it| it.background_step(&mut attempts))
        };
        let job = running.insert(self.scheduler.add(JobKind::Reencryption, Box::new(step)));
        if let Err(error) = job.wake() {
            tracing::error!(%error, "cannot start converting files to the current key");
        }
    }

    /// Ends all work before the directory is unlocked.
    pub(super) fn stop(&self) {
        let mut running = lock(&self.job);
        *running = None;
        let mut pass = lock(&self.pass);
        (pass.copy, *lock(&self.gate)) = (None, None);
        self.directory.context.is_locked.store(false, Ordering::SeqCst);
    }

    fn background_step(&self, attempts: &mut Attempts) -> Result<JobStep, Error> {
        let step = match self.step() {
            Ok(None) => {
                let key = self.directory.context.keys().current();
                tracing::info!(%key, "all files use the current key");
                return Ok(JobStep::IDLE);
            }
            Ok(Some(bytes)) => {
                JobStep::processed(bytes, self.bytes_per_second.load(Ordering::Relaxed))
            }
            Err(error) if lock(&self.pass).is_waiting => {
                if attempts.last_wait.replace(error.clone()).as_ref() != Some(&error) {
                    tracing::info!("{}", error.detail);
                }
                JobStep::again_after(GATE_PAUSE)
            }
            Err(error) => return Err(attempts.failure.insert(error).clone()),
        };
        let PendingConversion { plaintext_bytes, old_key_bytes } = *lock(&self.pending);
        let step = step.with_pending(plaintext_bytes + old_key_bytes);
        Ok(step.with_obstacle(attempts.failure.clone()))
    }
}

/// Whether a file is readable with these keys, but does not use the first.
fn is_convertible(file: &StoredFile, keys: &KeyRing) -> bool {
    match file.layout {
        _ if file.name == CONVERSION => false,
        Layout::Plaintext => keys.allows_plaintext(),
        Layout::Encrypted(header) => keys.fingerprints().skip(1).any(|key| key == header.key()),
        Layout::Headerless => false,
    }
}
