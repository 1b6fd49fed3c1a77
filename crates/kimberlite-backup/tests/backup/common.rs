//! Databases with small segments, their backups, and ways to compare them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kimberlite::blocking::Client;
use kimberlite::{Config, DataClass, Error, ErrorCode, Role, StreamId};
use kimberlite_backup::*;
use kimberlite_crypto::KeyRing;
use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_log::{EntryDraft, EntryKind, FsDisk, LogEntry, LogOptions, MemberLog, ReadOnlyLog};
use kimberlite_testbed::with_decompressed;
use kimberlite_wire::block::content_hash;
use kimberlite_wire::constant::ANY_OFFSET;
use kimberlite_wire::{AppendRequest, CreateStreamRequest, EventBatch, Request, Response};
use tempfile::TempDir;

pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

/// Large objects of 50 KB.
pub fn small() -> BackupOptions {
    BackupOptions { object_bytes: 50_000, interval: std::time::Duration::from_millis(5) }
}

/// A folder for the database `db`, its backup `backup`, and whatever else a test needs.
pub struct Place(TempDir);

impl Place {
    pub fn new() -> Place {
        Place(tempfile::tempdir().unwrap())
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn store(&self) -> Store {
        Store::open(self.path("backup").to_str().unwrap(), &StoreOptions::default()).unwrap()
    }

    pub fn back_up(&self, database: &str) -> Result<BackupReport, Error> {
        self.back_up_with(database, small())
    }

    pub fn back_up_with(&self, database: &str, how: BackupOptions) -> Result<BackupReport, Error> {
        block_on(async {
            let mut source = Source::folder(&self.path(database)).await?;
            back_up(&mut source, &self.store(), how, &mut |_, _| {}).await
        })
    }

    /// Starts the backup of `db` as releases up to 0.1.1 did: with an uncompressed generation 0. It
    /// has the first entry, and later runs extend it.
    pub fn start_format_1(&self) {
        let log_id = block_on(Source::folder(&self.path("db"))).unwrap().log_id();
        let first = &entries(&self.path("db"))[0];
        let one = 1u64.to_le_bytes();
        let mut object = [&b"KMBB\x01\0\0\0"[..], &log_id, &one, &one, &[0; 32]].concat();
        object.extend(first.segment.to_le_bytes());
        first.encode(&mut object);
        object.extend(content_hash(&object));

        let id = format!("{:032x}", u128::from_be_bytes(log_id));
        let directory = self.path(&format!("backup/{id}/small/{:020}", 1));
        std::fs::create_dir_all(&directory).unwrap();
        std::fs::write(directory.join(format!("{0:020}-{0:020}", 1)), object).unwrap();
        let marker = format!("Kimberlite backup\nformat 1\nlog {id}\n");
        std::fs::write(self.path("backup/kimberlite-backup"), marker).unwrap();
    }

    /// The entries of a restored database, which is removed again.
    pub fn restored(&self, point: RestorePoint) -> Result<Vec<LogEntry>, Error> {
        self.restored_from(&self.store(), point)
    }

    pub fn restored_from(
        &self,
        store: &Store,
        point: RestorePoint,
    ) -> Result<Vec<LogEntry>, Error> {
        let report = self.restore_from(store, "restored", point, Encryption::Plaintext);
        let report = report.inspect_err(|_| {
            assert!(!self.path("restored").exists() && !self.path("restored.restoring").exists());
        })?;
        let entries = kept_entries(&self.path("restored"), None);
        assert_eq!(report.position, entries.len() as u64);
        std::fs::remove_dir_all(self.path("restored")).unwrap();
        Ok(entries)
    }

    pub fn restore(&self, folder: &str, point: RestorePoint) -> Result<RestoreReport, Error> {
        block_on(restore(&self.store(), &self.path(folder), point, &mut |_, _| {}))
    }

    pub fn restore_from(
        &self,
        store: &Store,
        folder: &str,
        point: RestorePoint,
        encryption: Encryption,
    ) -> Result<RestoreReport, Error> {
        let mut options = RestoreOptions::default();
        options.encryption = encryption;
        block_on(restore_with(store, &self.path(folder), point, &options, &mut |_, _| {}))
            .map(|outcome| outcome.report)
    }

    /// The store with these [`keys`].
    pub fn keyed(&self, list: &str) -> Store {
        self.store().with_encryption(Encryption::Keys(keys(list)))
    }

    pub fn back_up_to(&self, store: &Store) -> Result<BackupReport, Error> {
        block_on(async {
            let mut source = Source::folder(&self.path("db")).await?;
            back_up(&mut source, store, small(), &mut |_, _| {}).await
        })
    }

    /// A generation's files of one size, in order.
    pub fn generation(&self, number: u64, tier: &str) -> Vec<PathBuf> {
        let all = self.objects(&format!("{number:010}"));
        self.objects(tier).into_iter().filter(|object| all.contains(object)).collect()
    }

    pub fn states(&self) -> Vec<(u64, GenerationState)> {
        let listed = block_on(list_generations(&self.store())).unwrap();
        listed.iter().map(|generation| (generation.number, generation.state)).collect()
    }

    pub fn delete_old_generations(&self) {
        let listed = block_on(list_generations(&self.store())).unwrap();
        let old = listed.iter().filter(|old| old.state == GenerationState::Deletable);
        let existing = old.flat_map(|old| &old.directories).filter(|path| Path::new(path).exists());
        existing.for_each(|path| std::fs::remove_dir_all(path).unwrap());
    }

    pub fn verify(&self) -> Result<RestoreReport, Error> {
        block_on(verify(&self.store(), &mut |_, _| {}))
    }

    /// The backup's files of one size, in order.
    pub fn objects(&self, tier: &str) -> Vec<PathBuf> {
        let is_of_tier = |path: &PathBuf| path.iter().any(|part| part == tier);
        // The guard against old releases has no entries.
        let is_guard = |path: &PathBuf| path.ends_with(format!("{:020}-{}", 1, u64::MAX - 1));
        let all = files(&self.path("backup")).into_iter();
        all.filter(|path| is_of_tier(path) && !is_guard(path)).collect()
    }

    pub fn copy(&self, from: &str, to: &str) {
        let _ = std::fs::remove_dir_all(self.path(to));
        for file in files(&self.path(from)).iter().filter(|file| !file.ends_with("reserve")) {
            let copy = self.path(to).join(file.strip_prefix(self.path(from)).unwrap());
            std::fs::create_dir_all(copy.parent().unwrap()).unwrap();
            if let Err(error) = std::fs::copy(file, copy) {
                // A running database may have renamed a temporary file since the listing.
                assert_eq!(error.kind(), std::io::ErrorKind::NotFound, "{}", file.display());
            }
        }
    }
}

/// A key list with one key per digit, and the line `plaintext` for `p`.
pub fn keys(list: &str) -> KeyRing {
    let line = |c| match c {
        'p' => "plaintext\n".to_owned(),
        _ => format!("{c}f4e9a07c35b8d21").repeat(4) + "\n",
    };
    KeyRing::parse(&list.chars().map(line).collect::<String>()).unwrap()
}

pub fn renewing(store: Store) -> Store {
    store.with_renewal(std::time::Duration::ZERO)
}

/// Whether any file contains this text, also after decompression.
pub fn contains(folder: &Path, text: &str) -> bool {
    files(folder).iter().filter(|file| !file.ends_with("reserve")).any(|file| {
        // A running database may replace a file meanwhile.
        let bytes = std::fs::read(file).unwrap_or_default();
        let plain = zstd::decode_all(&bytes[..]).unwrap_or_else(|_| with_decompressed(&bytes));
        String::from_utf8_lossy(&plain).contains(text)
    })
}

/// All files below a folder, in order.
pub fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = folder.read_dir().into_iter().flatten().map(|entry| entry.unwrap().path());
    let below = |path: PathBuf| if path.is_dir() { files(&path) } else { vec![path] };
    let mut files: Vec<PathBuf> = paths.flat_map(below).collect();
    files.sort();
    files
}

pub fn contents(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    files(folder).into_iter().map(|file| (file.clone(), std::fs::read(file).unwrap())).collect()
}

pub fn change(file: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = std::fs::read(file).unwrap();
    change(&mut bytes);
    std::fs::write(file, bytes).unwrap();
}

/// An open database with segments of 64 KiB, and its stream `visits`.
pub struct Database(pub Engine, pub u64);

impl Database {
    pub fn open(folder: &Path) -> Database {
        Database::open_with(folder, None)
    }

    pub fn open_with(folder: &Path, keys: Option<&KeyRing>) -> Database {
        let options = EngineOptions { segment_bytes: 1 << 16, ..EngineOptions::folder(folder) };
        Database::with_options(options.with_keys(keys).unwrap())
    }

    pub fn with_options(options: EngineOptions) -> Database {
        let mut database = Database(Engine::open(options).unwrap(), 0);
        database.0.ensure_tenant(1).unwrap();
        let (name, data_class) = ("visits".to_owned(), DataClass::Phi.number());
        match database.call(Request::CreateStream(CreateStreamRequest { name, data_class }), &[]) {
            Response::CreateStream(created) => database.1 = created.stream_id,
            other => panic!("{other:?}"),
        }
        database
    }

    pub fn call(&self, request: Request, payload: &[u8]) -> Response {
        let caller = self.0.caller("local", 1, Role::Admin, true);
        let response =
            self.0.execute(&caller, request.into(), payload.to_vec().into(), None, false);
        kimberlite::core::block_on(response).unwrap().body
    }

    /// Appends events one by one.
    pub fn append(&self, count: usize, bytes: usize) -> &Database {
        for number in 0..count {
            let events = EventBatch::from_events([vec![b'a' + number as u8 % 26; bytes]]).unwrap();
            let (stream_id, expected_offset) = (self.1, ANY_OFFSET);
            let append = AppendRequest {
                stream_id,
                expected_offset,
                count: 1,
                payload_crc: events.crc(),
                ..Default::default()
            };
            self.call(Request::Append(append), events.payload());
        }
        self
    }
}

pub fn entries(folder: &Path) -> Vec<LogEntry> {
    entries_with(folder, None)
}

/// The entries before those with which a restore or repair has marked the audit trail, if it did.
pub fn kept_entries(folder: &Path, keys: Option<&KeyRing>) -> Vec<LogEntry> {
    let mut all = entries_with(folder, keys);
    let is_mark =
        |entry: &LogEntry| entry.draft.blocks.windows(13).any(|it| it == b"kept_position");
    if all.last().is_some_and(is_mark) {
        all.truncate(all.iter().rposition(|entry| entry.draft.kind == EntryKind::Begin).unwrap());
    }
    all
}

pub fn entries_with(folder: &Path, keys: Option<&KeyRing>) -> Vec<LogEntry> {
    let log = ReadOnlyLog::open(kimberlite_log::open_directory(folder, keys).unwrap()).unwrap();
    assert_eq!(log.reader.damage(), []);
    log.reader.entries(1..log.last_index + 1).unwrap().map(|entry| entry.unwrap().0).collect()
}

pub fn embedded(folder: &Path) -> Client {
    Client::connect(Config::new([format!("embedded:{}", folder.display())])).unwrap()
}

/// The count and head of the stream `visits`, after every block was read through the index.
pub fn verified(folder: &Path) -> (u64, [u8; 32]) {
    let client = embedded(folder);
    let found =
        client.verify(StreamId(client.stream_by_name("visits").unwrap().stream_id)).unwrap();
    client.close().unwrap();
    assert!(found.valid);
    (found.count, found.head)
}

/// Writes a member's log: these entries in term 3 and two segments later, a membership entry, and
/// one that is not committed. Returns the committed ones.
pub fn member(folder: &Path, mut entries: Vec<LogEntry>) -> Vec<LogEntry> {
    let options = LogOptions { segment_bytes: 1 << 16, ..LogOptions::default() };
    let opened = kimberlite_log::open(Arc::new(FsDisk::new(folder)), options, &mut |_, _| Ok(()));
    let mut log = MemberLog::adopt(opened.unwrap().0).unwrap();
    entries.iter_mut().for_each(|entry| (entry.term, entry.segment) = (3, entry.segment + 2));
    for (kind, command) in [(EntryKind::Membership, vec![1, 2, 3]), (EntryKind::Blank, vec![])] {
        let last = entries.last().unwrap();
        let (rows, blocks) = (Vec::new(), Vec::new());
        let draft =
            Arc::new(EntryDraft { kind, command, rows, blocks, block_count: 0, ..*last.draft });
        entries.push(LogEntry { term: 4, index: last.index + 1, segment: last.segment, draft });
    }
    log.append(&entries).unwrap();
    entries.pop();
    log.commit_upto(entries.len() as u64).unwrap();
    log.close(None).unwrap();
    entries
}

#[track_caller]
pub fn assert_refused<T>(result: Result<T, Error>, code: ErrorCode, words: &str) {
    let Err(error) = result else { panic!("accepted, instead of {code:?}: {words}") };
    assert!(error.code == code && error.detail.contains(words), "{error:?} lacks {words:?}");
}
