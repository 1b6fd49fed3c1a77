//! The rules of aggregates, which all SDKs share.

use std::time::Duration;

use kimberlite_client::aggregate::{Progress, Scope, step};
use kimberlite_client::blocking::Client;
use kimberlite_client::constant::*;
use kimberlite_client::*;
use kimberlite_testbed::wait_until;

use crate::common::NONE;
use crate::rollback::copy_directory;

const STRICT: u32 = 0;
const LENIENT: u32 = AGGREGATE_SKIP_REMOVED;

/// An aggregate on the stream `S`, which it creates.
struct Account {
    client: Client,
    subject: Option<&'static str>,
}

fn accounts() -> [Account; 2] {
    [None, Some("a")].map(|subject| Account { client: connect("memory:"), subject })
}

fn connect(address: &str) -> Client {
    Client::connect(Config::new([format!("{address}?allow_removal=true")])).unwrap()
}

/// Returns the progress with which a new command starts from a snapshot.
fn saved(progress: Progress, flags: u32) -> Progress {
    Progress { flags, conflicts: 0, ..progress }
}

impl Account {
    /// Takes a step with an event for each letter.
    fn step(&self, stop: &Stop, from: Progress, letters: &str) -> Result<(Page, Progress), Error> {
        let append = AppendOptions::default().create_stream(DataClass::NonPhi);
        let scope = Scope { stream: &"s".into(), subject: self.subject, append: &append };
        let events = EventBatch::from_events(letters.as_bytes().chunks(1)).ok();
        block_on(step(&self.client.to_async(), stop, scope, from, events, &NONE))
    }

    /// Loads until the state is current. Returns the letters read, after a `!` for each reset.
    fn load(&self, mut progress: Progress) -> Result<(String, Progress), Error> {
        let mut letters = String::new();
        loop {
            let page;
            (page, progress) = self.step(&Stop::default(), progress, "")?;
            letters += if progress.flags & AGGREGATE_RESET == 0 { "" } else { "!" };
            letters += std::str::from_utf8(page.data()).unwrap();
            if progress.flags & AGGREGATE_DECIDE != 0 {
                return Ok((letters, progress));
            }
        }
    }

    fn read(&self, progress: Progress) -> Result<String, ErrorCode> {
        self.load(progress).map(|(letters, _)| letters).map_err(|error| error.code)
    }

    fn append(&self, loaded: Progress, letters: &str) -> Result<Progress, ErrorCode> {
        self.step(&Stop::default(), loaded, letters).map(|(_, next)| next).map_err(|e| e.code)
    }

    fn execute(&self, letters: &str) -> Progress {
        let (_, loaded) = self.load(saved(Progress::default(), LENIENT)).unwrap();
        let committed = self.append(loaded, letters).unwrap();
        assert_ne!(committed.flags & AGGREGATE_COMMITTED, 0);
        committed
    }

    fn id(&self) -> StreamId {
        StreamId(self.client.stream_by_name("s", &NONE).unwrap().stream_id)
    }

    fn erase(&self, offset: u64) {
        let options = EraseOffsetsOptions::default();
        self.client.erase_offsets("request", self.id(), &[offset], &options, &NONE).unwrap();
    }
}

/// A snapshot reads only later events. An erasure between two pages invalidates it.
#[test]
fn a_snapshot_continues_until_an_erasure() {
    for account in accounts() {
        let first = account.execute("ab");
        let whole = account.execute(&"c".repeat(1_000));
        assert_eq!(account.read(saved(first, STRICT)), Ok("c".repeat(1_000)));
        let (_, half) = account.step(&Stop::default(), Progress::default(), "").unwrap();
        account.erase(0);
        assert_eq!(account.read(half), Err(ErrorCode::Removed));
        for snapshot in [first, whole] {
            assert_eq!(account.read(saved(snapshot, STRICT)), Err(ErrorCode::Removed));
            assert!(account.read(saved(snapshot, LENIENT)).unwrap().starts_with("!bc"));
        }
    }
}

/// Only a number at the top level of the metadata counts, and the newest such number decides.
#[test]
fn foreign_metadata_neither_hides_nor_invents_a_gap() {
    let [_, account] = accounts();
    account.execute("ab");
    let foreign = [r#"{"inner":{"subjectsequence":0}}"#, r#"{"subjectsequence":"9"}"#]
        .map(|json| NewEvent::new("x").subject("a").metadata(json));
    let batch = EventBatch::from_events(foreign).unwrap();
    account.client.append(account.id(), ExpectedOffset::Any, batch, &NONE).unwrap();
    assert_eq!(account.read(Progress::default()).unwrap(), "!abxx");
    account.erase(0);
    assert_eq!(account.read(Progress::default()), Err(ErrorCode::Removed));
}

/// A command that skips removed events does not hide them from one that does not.
#[test]
fn skipping_a_gap_does_not_hide_it() {
    for has_plain_event in [false, true] {
        let [_, account] = accounts();
        account.execute("ab");
        if has_plain_event {
            let plain = EventBatch::from_events([NewEvent::new("x").subject("a")]).unwrap();
            account.client.append(account.id(), ExpectedOffset::Any, plain, &NONE).unwrap();
        }
        account.erase(0);
        for letters in ["c", "d"] {
            account.execute(letters);
            assert_eq!(account.read(Progress::default()), Err(ErrorCode::Removed));
        }
    }
}

/// Metadata that a program copies to another stream or subject reports no erasure, even where
/// other events were erased. A number from an earlier release counts only there.
#[test]
fn copied_metadata_invents_no_gap() {
    for has_erasure in [false, true] {
        let [_, account] = accounts();
        Account { client: account.client.clone(), subject: Some("other") }.execute("xyz");
        let page = account.client.read(account.id(), 2, 1, 0, &NONE).unwrap();
        if has_erasure {
            account.erase(0);
        }
        for (json, is_gap) in [
            (page.attributes(0).unwrap().metadata.unwrap(), false),
            (r#"{"subjectsequence":7}"#, has_erasure),
        ] {
            let batch =
                EventBatch::from_events([NewEvent::new("z").subject("a").metadata(json)]).unwrap();
            account.client.append(account.id(), ExpectedOffset::Any, batch, &NONE).unwrap();
            assert_eq!(
                account.read(Progress::default()).err(),
                is_gap.then_some(ErrorCode::Removed)
            );
        }
    }
}

/// A client's offsets from a deleted stream do not apply to its successor until it starts over.
#[test]
fn saved_offsets_stay_with_their_stream() {
    let [account, _] = accounts();
    let (client, old) = (&account.client, account.execute("ab"));
    assert_eq!(account.read(Progress::default()).unwrap(), "!ab");
    client.erase_stream("r", account.id(), &Default::default(), &NONE).unwrap();
    client.delete_stream(account.id(), &Default::default(), &NONE).unwrap();
    let id = client.create_stream("s", DataClass::NonPhi, &NONE).unwrap();
    let events = EventBatch::from_events(["c", "d", "e"].map(NewEvent::new)).unwrap();
    client.append(id, ExpectedOffset::Any, events, &NONE).unwrap();
    let read =
        |options| client.read_named("s", &options, &NONE).map(|p| p.count()).map_err(|e| e.code);
    let subscribed = client.subscribe_with(SubscribeOptions::stream_named("s", 2u64), &NONE);
    assert_eq!(subscribed.unwrap_err().code, ErrorCode::StreamNotFound);
    assert_eq!(read(ReadOptions::default().filter(Default::default())), Ok(3));
    for _ in ["first", "retry"] {
        assert_eq!(read(ReadOptions::from_offset(2u64)), Err(ErrorCode::StreamNotFound));
    }
    assert_eq!([0u64, 2].map(|offset| read(ReadOptions::from_offset(offset))), [Ok(3), Ok(1)]);
    let saved = ReadOptions::from_offset(2u64).last_timestamp_ns(old.last_timestamp_ns);
    assert_eq!(read(saved), Err(ErrorCode::OffsetOutOfRange));
}

/// A conflict reads only the new events, and an erasure restarts. Both count as attempts.
#[test]
fn conflicts_are_retried_until_no_attempt_remains() {
    for account in accounts() {
        let start = Progress { flags: LENIENT, max_attempts: 3, ..Progress::default() };
        let (_, missing) = account.load(start).unwrap();
        account.execute("ab");
        let (letters, second) = account.load(account.append(missing, "x").unwrap()).unwrap();
        assert_eq!(letters, "ab");
        account.erase(0);
        let (letters, third) = account.load(account.append(second, "x").unwrap()).unwrap();
        assert_eq!((&*letters, third.conflicts), ("!b", 2));
        account.execute("c");
        assert_eq!(account.append(third, "x"), Err(ErrorCode::OffsetMismatch));
        let stop = Stop::default();
        stop.request();
        for letters in ["", "x"] {
            let stopped = account.step(&stop, second, letters);
            assert_eq!(stopped.unwrap_err().code, ErrorCode::Cancelled);
        }
        block_on(account.client.to_async().close(60_000)).unwrap();
        assert_eq!(account.append(second, "x"), Err(ErrorCode::Closed));
    }
}

/// Expiry invalidates a snapshot, and so does a new stream with the name of a deleted one.
#[test]
fn a_snapshot_does_not_survive_expiry_or_its_stream() {
    for account in accounts() {
        let snapshot = account.execute("ab");
        let policy = SetPolicyOptions::default().expire_after(Duration::from_millis(1));
        account.client.set_policy(&policy.stream(account.id()), &NONE).unwrap();
        wait_until("the events have expired", || {
            account.client.expire(&ExpireOptions::default(), &NONE).unwrap().expired > 0
        });
        // Without a snapshot, a subject whose events are all gone looks like a new one.
        let fresh = account.subject.map(|_| "!".to_string()).ok_or(ErrorCode::Removed);
        assert_eq!(account.read(Progress::default()), fresh);
        assert_eq!(account.read(saved(snapshot, STRICT)), Err(ErrorCode::Removed));
        assert_eq!(account.read(saved(snapshot, LENIENT)).unwrap(), "!");
        account.client.delete_stream(account.id(), &Default::default(), &NONE).unwrap();
        assert_eq!(account.read(saved(snapshot, STRICT)).unwrap(), "!");
        account.execute("cde");
        assert_eq!(account.read(saved(snapshot, STRICT)).unwrap(), "!cde");
    }
}

/// After a restore, only a snapshot of the surviving history is used, however far the copy grows.
#[test]
fn a_snapshot_does_not_hide_a_restore() {
    for subject in [None, Some("a")] {
        let (original, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let open = |directory: &tempfile::TempDir| Account {
            client: connect(&format!("embedded:{}", directory.path().display())),
            subject,
        };
        let account = open(&original);
        let kept = saved(account.execute("ab"), LENIENT);
        block_on(account.client.to_async().close(60_000)).unwrap();
        copy_directory(original.path(), copy.path());
        let lost = saved(open(&original).execute("xy"), LENIENT);
        let restored = open(&copy);
        assert_eq!(restored.read(lost).unwrap(), "!ab");
        restored.execute("cde");
        assert_eq!(restored.read(lost).unwrap(), "!abcde");
        assert_eq!(restored.read(kept).unwrap(), "cde");
        // Positions repeat after a restore, so only its time reveals this erasure.
        restored.erase(0);
        assert_eq!(restored.read(Progress { position: 1 << 40, ..kept }).unwrap(), "!bcde");
    }
}

/// A relayed step accepts a complete record, and no truncated or damaged one makes it panic.
#[test]
fn relayed_records_are_validated() {
    use kimberlite_client::record::FieldValue::{Bytes, Number};
    use kimberlite_client::record::{put_field, take_field};
    use kimberlite_wire::constant::AGGREGATE_RELAY_CALL;

    let row = ["0", "5", "noted", "a", "", r#"{"subjectsequence":0}"#, "3", "s", "1", "2", ""];
    let row = row.join("\0");
    let scope = [Number(1), Bytes(b"s"), Number(0), Number(1), Bytes(b"a"), Bytes(b"")];
    let options = [Number(0), Number(0), Number(0), Bytes(b""), Number(0)];
    let page = [Number(0), Number(3), Number(1), Number(1), Bytes(row.as_bytes()), Bytes(b"{}")];
    let mut record = Vec::new();
    for value in [Number(0); 10].into_iter().chain(scope).chain(options).chain(page) {
        put_field(&mut record, "", value).unwrap();
    }
    let step = |record: &[u8]| kimberlite_client::invoke_offline(AGGREGATE_RELAY_CALL, record);
    let is_done = |response: Vec<u8>| take_field(&mut &*response).unwrap().1 == Bytes(b"done");
    assert!(step(&record).is_ok_and(is_done));
    for at in 0..record.len() {
        assert!(!step(&record[..at]).is_ok_and(is_done), "{at} bytes");
        for byte in [0, b'9', 255] {
            let mut damaged = record.clone();
            damaged[at] = byte;
            if let Err(error) = step(&damaged) {
                assert_ne!(error.code, ErrorCode::Internal, "{error}");
            }
        }
    }
}
