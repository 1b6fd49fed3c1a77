//! The rules of aggregates, which all SDKs share.

use std::time::Duration;

use kimberlite_client::aggregate::{Command, Part, step};
use kimberlite_client::blocking::Client;
use kimberlite_client::constant::*;
use kimberlite_client::*;
use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::wait_until;

use crate::common::{NONE, TOKEN};
use crate::rollback::copy_directory;

const STRICT: u32 = 0;
const LENIENT: u32 = PART_SKIP_REMOVED;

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

/// Returns a new command that starts from the snapshot that another one has left.
fn saved(earlier: &Command, flags: u32) -> Command {
    let part = earlier.parts[0].clone();
    let part = Part { flags: flags | part.flags & PART_WHOLE, ..part };
    Command { flags: COMMAND_CONFIRM, parts: vec![part], ..Command::default() }
}

impl Account {
    fn command(&self, flags: u32) -> Command {
        let part = Part::new("s".into(), self.subject.map(String::from));
        let part = Part { flags, create_stream: Some(DataClass::NonPhi), ..part };
        Command { parts: vec![part], ..Command::default() }
    }

    /// Takes a step with an event for each letter.
    fn step(&self, stop: &Stop, command: &mut Command, letters: &str) -> Result<Page, Error> {
        let events = EventBatch::from_events(letters.as_bytes().chunks(1)).ok();
        command.parts[0].new_events = letters.len() as u64;
        block_on(step(&self.client.to_async(), stop, command, events, &NONE))
    }

    /// Steps until a decision is due. Returns the letters read, after a `!` for each reset.
    fn load(&self, mut command: Command) -> Result<(String, Command), Error> {
        let mut letters = String::new();
        loop {
            let page = self.step(&Stop::default(), &mut command, "")?;
            letters += if command.parts[0].flags & PART_RESET == 0 { "" } else { "!" };
            letters += std::str::from_utf8(page.data()).unwrap();
            if command.has(COMMAND_DECIDE | COMMAND_DONE) {
                return Ok((letters, command));
            }
        }
    }

    fn read(&self, command: Command) -> Result<String, ErrorCode> {
        self.load(command).map(|(letters, _)| letters).map_err(|error| error.code)
    }

    fn append(&self, loaded: &Command, letters: &str) -> Result<Command, ErrorCode> {
        let mut command = loaded.clone();
        self.step(&Stop::default(), &mut command, letters).map_err(|error| error.code)?;
        Ok(command)
    }

    fn execute(&self, letters: &str) -> Command {
        let (_, loaded) = self.load(self.command(LENIENT)).unwrap();
        let committed = self.append(&loaded, letters).unwrap();
        assert!(committed.has(COMMAND_COMMITTED));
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

/// A snapshot reads only later events, until one of its own is erased.
#[test]
fn a_snapshot_continues_until_an_erasure() {
    for account in accounts() {
        let first = account.execute("ab");
        let whole = account.execute(&"c".repeat(1_000));
        assert_eq!(account.read(saved(&first, STRICT)), Ok("c".repeat(1_000)));
        account.erase(0);
        for snapshot in [first, whole] {
            assert_eq!(account.read(saved(&snapshot, STRICT)), Err(ErrorCode::Removed));
            assert!(account.read(saved(&snapshot, LENIENT)).unwrap().starts_with("!bc"));
        }
    }
}

/// A long history takes several pages, and an erasure between two of them is noticed.
#[test]
fn an_erasure_between_pages_restarts_the_load() {
    let server = erasing_server();
    let mut config = Config::new([server.local_addr().to_string()]).token(TOKEN);
    config.options.max_response_bytes = 4 << 20;
    let account = Account { client: Client::connect(config).unwrap(), subject: Some("a") };
    account.execute("ab");
    for _ in 0..8 {
        let event = NewEvent::new("c".repeat(400_000)).subject("a");
        let batch = EventBatch::from_events([event]).unwrap();
        account.client.append(account.id(), ExpectedOffset::Any, batch, &NONE).unwrap();
    }
    let [strict, lenient] = [STRICT, LENIENT].map(|flags| {
        let mut command = account.command(flags);
        let first = account.step(&Stop::default(), &mut command, "").unwrap().data().len();
        assert!(!command.has(COMMAND_DECIDE));
        assert_eq!(first + account.read(command.clone()).unwrap().len(), 3_200_002);
        command
    });
    account.erase(0);
    assert_eq!(account.read(strict), Err(ErrorCode::Removed));
    assert!(account.read(lenient).unwrap().starts_with("!bc"));
}

fn erasing_server() -> Server {
    let mut config = ServerConfig::development(TOKEN);
    config.removal.enabled = true;
    config.tokens.iter_mut().for_each(|token| token.allow_removal = true);
    Server::start(config).unwrap()
}

/// Returns a command that has decided on a snapshot, without a read.
fn deciding_first(account: &Account, earlier: &Command, flags: u32) -> Command {
    let (letters, command) = account.load(Command { flags: 0, ..saved(earlier, flags) }).unwrap();
    assert_eq!((letters.as_str(), command.flags), ("", COMMAND_DECIDE));
    command
}

/// A decision without events stands on a current snapshot, and is made again on a stale one.
#[test]
fn a_declined_decision_is_confirmed() {
    for account in accounts() {
        let snapshot = account.execute("ab");
        let (letters, done) = account.load(deciding_first(&account, &snapshot, STRICT)).unwrap();
        assert!(letters.is_empty() && done.has(COMMAND_DECLINED));
        assert!(done.commit_position >= snapshot.commit_position);
        account.execute("c");
        for (modified, expected) in [(0, "c"), (PART_MODIFIED, "!abc")] {
            let mut command = deciding_first(&account, &snapshot, STRICT);
            command.parts[0].flags |= modified;
            let (letters, again) = account.load(command).unwrap();
            assert_eq!(letters, expected);
            assert!(again.has(COMMAND_DECIDE) && again.has(COMMAND_CURRENT));
            assert!(account.load(again).unwrap().1.has(COMMAND_DECLINED));
        }
    }
}

/// A stale snapshot uses up no attempt, and a modified state is loaded from the start.
#[test]
fn a_stale_snapshot_decides_again() {
    for account in accounts() {
        let snapshot = account.execute("ab");
        account.execute("c");
        for (modified, expected) in [(0, "c"), (PART_MODIFIED, "!abc")] {
            let mut command = deciding_first(&account, &snapshot, STRICT);
            command.parts[0].flags |= modified;
            command.parts[0].max_attempts = 1;
            let (letters, again) = account.load(account.append(&command, "x").unwrap()).unwrap();
            assert_eq!((letters.as_str(), again.conflicts), (expected, 0));
        }
    }
}

/// Only a command that skips removed events decides on a snapshot that has skipped some.
#[test]
fn a_snapshot_with_a_gap_validates_no_strict_command() {
    for account in accounts() {
        account.execute("ab");
        account.erase(0);
        let snapshot = account.execute("c");
        let strict = Command { flags: 0, ..saved(&snapshot, STRICT) };
        assert_eq!(account.read(strict), Err(ErrorCode::Removed));
        let lenient = deciding_first(&account, &snapshot, LENIENT);
        assert!(account.append(&lenient, "d").unwrap().has(COMMAND_COMMITTED));
    }
}

/// Other programs' metadata has no effect on whether a history is whole.
#[test]
fn foreign_metadata_neither_hides_nor_invents_a_gap() {
    let [_, account] = accounts();
    account.execute("ab");
    let foreign = [r#"{"inner":{"subjectsequence":0}}"#, r#"{"subjectsequence":"9"}"#]
        .map(|json| NewEvent::new("x").subject("a").metadata(json));
    let batch = EventBatch::from_events(foreign).unwrap();
    account.client.append(account.id(), ExpectedOffset::Any, batch, &NONE).unwrap();
    assert_eq!(account.read(account.command(STRICT)).unwrap(), "!abxx");
    account.erase(0);
    assert_eq!(account.read(account.command(STRICT)), Err(ErrorCode::Removed));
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
            assert_eq!(account.read(account.command(STRICT)), Err(ErrorCode::Removed));
        }
    }
}

/// Metadata that a program copies to another subject reports no erasure, even where other events
/// were erased.
#[test]
fn copied_metadata_invents_no_gap() {
    let [_, account] = accounts();
    Account { client: account.client.clone(), subject: Some("other") }.execute("xyz");
    let page = account.client.read(account.id(), 2, 1, 0, &NONE).unwrap();
    account.erase(0);
    for json in [page.attributes(0).unwrap().metadata.unwrap(), r#"{"subjectsequence":7}"#] {
        let event = NewEvent::new("z").subject("a").metadata(json);
        let batch = EventBatch::from_events([event]).unwrap();
        account.client.append(account.id(), ExpectedOffset::Any, batch, &NONE).unwrap();
        assert_eq!(account.read(account.command(STRICT)).err(), None);
    }
}

/// A client's offsets from a deleted stream do not apply to its successor until it starts over.
#[test]
fn saved_offsets_stay_with_their_stream() {
    let [account, _] = accounts();
    let (client, old) = (&account.client, account.execute("ab"));
    assert_eq!(account.read(account.command(STRICT)).unwrap(), "!ab");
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
    let saved =
        ReadOptions::from_offset(2u64).last_timestamp_ns(old.parts[0].progress.last_timestamp_ns);
    assert_eq!(read(saved), Err(ErrorCode::OffsetOutOfRange));
}

/// A conflict reads only the new events, and an erasure restarts. Both count as attempts.
#[test]
fn conflicts_are_retried_until_no_attempt_remains() {
    for account in accounts() {
        let mut start = account.command(LENIENT);
        start.parts[0].max_attempts = 3;
        let (_, missing) = account.load(start).unwrap();
        account.execute("ab");
        let (letters, second) = account.load(account.append(&missing, "x").unwrap()).unwrap();
        assert!(letters.ends_with("ab"));
        account.execute("c");
        let (letters, newer) = account.load(account.append(&second, "x").unwrap()).unwrap();
        assert_eq!((&*letters, newer.conflicts), ("c", 2));
        account.erase(0);
        let (letters, third) = account.load(account.append(&second, "x").unwrap()).unwrap();
        assert_eq!((&*letters, third.conflicts), ("!bc", 2));
        account.execute("d");
        assert_eq!(account.append(&third, "x").err(), Some(ErrorCode::OffsetMismatch));
        let stop = Stop::default();
        stop.request();
        for (mut command, letters) in [(account.command(STRICT), ""), (second.clone(), "x")] {
            let stopped = account.step(&stop, &mut command, letters);
            assert_eq!(stopped.unwrap_err().code, ErrorCode::Cancelled);
        }
        block_on(account.client.to_async().close(60_000)).unwrap();
        assert_eq!(account.append(&second, "x").err(), Some(ErrorCode::Closed));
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
        assert_eq!(account.read(account.command(STRICT)), fresh);
        assert_eq!(account.read(saved(&snapshot, STRICT)), Err(ErrorCode::Removed));
        assert_eq!(account.read(saved(&snapshot, LENIENT)).unwrap(), "!");
        account.client.delete_stream(account.id(), &Default::default(), &NONE).unwrap();
        assert_eq!(account.read(saved(&snapshot, STRICT)).unwrap(), "!");
        account.execute("cde");
        assert_eq!(account.read(saved(&snapshot, STRICT)).unwrap(), "!cde");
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
        let kept = saved(&account.execute("ab"), LENIENT);
        block_on(account.client.to_async().close(60_000)).unwrap();
        copy_directory(original.path(), copy.path());
        let lost = saved(&open(&original).execute("xy"), LENIENT);
        let restored = open(&copy);
        assert_eq!(restored.read(lost.clone()).unwrap(), "!ab");
        restored.execute("cde");
        assert_eq!(restored.read(lost).unwrap(), "!abcde");
        assert_eq!(restored.read(kept.clone()).unwrap(), "cde");
        // Positions repeat after a restore, so only its time reveals this erasure.
        restored.erase(0);
        let mut kept = kept;
        kept.parts[0].progress.position = 1 << 40;
        assert_eq!(restored.read(kept).unwrap(), "!bcde");
    }
}
