//! Drives the clients of a history, records their calls, and has `reliability/history` judge them.
//!
//! A client is a program with the arguments ADDRESS TOKEN STREAM TIMEOUT_MS. It prints `ready`, and
//! then answers each line of its input with one line:
//!
//! | input | call | answer |
//! | --- | --- | --- |
//! | a number | appends it, as 8 bytes in little endian | `offset N` |
//! | `read` | reads what is new | `read LENGTH DIGEST`: count and FNV-1a hash of all it has read |
//!
//! A call that fails is answered with `error NAME`, or `unknown NAME` if it may have taken effect.
//! Its detail may follow.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kimberlite_client::StreamId;
use kimberlite_client::blocking::Client;

use crate::random::Random;
use crate::server::TOKEN;

/// How long a client may take to start, or beyond any deadline of its calls.
const HANG_TIMEOUT: Duration = Duration::from_secs(90);

/// The errors that faults explain.
const EXPECTED_ERRORS: [&str; 5] =
    ["TIMEOUT", "CLUSTER_UNAVAILABLE", "CONNECTION_FAILED", "OVERLOADED", "STORAGE"];

/// The programs of a test with histories.
#[derive(clap::Args)]
pub struct Programs {
    /// The program `kimberlite-server`.
    #[arg(long)]
    pub server: PathBuf,
    /// The clients' commands.
    #[arg(long = "client", required = true)]
    pub clients: Vec<String>,
    /// The program in reliability/history.
    #[arg(long)]
    pub judge: PathBuf,
}

/// The calls of all clients.
pub struct History {
    start: Instant,
    recorded: Mutex<Recorded>,
}

#[derive(Default)]
struct Recorded {
    /// What the judge reads: a JSON object for each call.
    lines: String,
    answers: BTreeMap<String, u64>,
}

impl History {
    /// An empty history, whose time starts now.
    pub fn new() -> History {
        History { start: Instant::now(), recorded: Mutex::default() }
    }

    fn recorded(&self) -> MutexGuard<'_, Recorded> {
        self.recorded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The history's time.
    pub fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// Records a call that appends `value`, or reads; `call` returns the client's answer.
    pub fn record(
        &self,
        client: usize,
        value: Option<u64>,
        call: impl FnOnce() -> Result<String, String>,
    ) -> Result<(), String> {
        let begin = self.elapsed().as_nanos();
        let answer = call()?;
        let end = self.elapsed().as_nanos();
        let (kind, result) = match answer.split(' ').collect::<Vec<_>>()[..] {
            ["offset", offset] => ("appended", format!(r#""offset": {offset}"#)),
            ["read", length, digest] => {
                ("read", format!(r#""length": {length}, "digest": "{digest}""#))
            }
            [kind @ ("error" | "unknown"), name, ..] if EXPECTED_ERRORS.contains(&name) => {
                (name, format!(r#""unknown": {}, "error": "{name}""#, kind == "unknown"))
            }
            _ => return Err(format!("client {client} answered {answer:?}")),
        };
        let op = value.map_or(r#""read""#.into(), |value| format!(r#""append", "value": {value}"#));
        let mut recorded = self.recorded();
        recorded.lines += &format!(
            r#"{{"client": {client}, "op": {op}, "begin": {begin}, "end": {end}, {result}}}"#
        );
        recorded.lines.push('\n');
        *recorded.answers.entry(kind.into()).or_default() += 1;
        Ok(())
    }

    /// How many calls were `appended`, `read`, or ended with each error.
    pub fn answers(&self) -> BTreeMap<String, u64> {
        self.recorded().answers.clone()
    }

    /// Adds what the stream holds in the end, writes the history into `folder`, and returns the
    /// judge's verdict.
    pub fn judge(
        &self,
        judge: &Path,
        folder: &Path,
        client: &Client,
        stream: StreamId,
    ) -> Result<String, String> {
        let (begin, mut values) = (self.elapsed().as_nanos(), Vec::new());
        for page in client.pages(stream, 0, 100_000) {
            let page = page.map_err(|e| format!("the last read: {e}"))?;
            values.extend(page.data().as_chunks().0.iter().copied().map(u64::from_le_bytes));
        }
        let end = self.elapsed().as_nanos();
        let last =
            format!(r#"{{"op": "final", "begin": {begin}, "end": {end}, "values": {values:?}}}"#);
        let path = folder.join("history.jsonl");
        let text = format!("{}{last}\n", self.recorded().lines);
        std::fs::write(&path, text).map_err(|e| format!("{}: {e}", path.display()))?;
        let verdict = Command::new(judge).arg(&path).output();
        let verdict = verdict.map_err(|e| format!("{}: {e}", judge.display()))?;
        let text = |bytes| String::from_utf8_lossy(bytes).trim().to_string();
        if verdict.status.success() {
            Ok(text(&verdict.stdout))
        } else {
            Err(format!("{}: {}", path.display(), text(&verdict.stderr)))
        }
    }
}

/// A client's process, which has connected. Dropping it kills the process.
pub struct Caller {
    command: String,
    child: Child,
    answers: Receiver<String>,
}

impl Caller {
    /// Starts a client and waits until it has connected.
    pub fn start(
        command: &str,
        address: &str,
        stream: StreamId,
        timeout_ms: u64,
    ) -> Result<Caller, String> {
        let mut words = command.split_whitespace();
        let mut child = Command::new(words.next().ok_or("a client's command is empty")?)
            .args(words)
            .args([address, TOKEN, &stream.0.to_string(), &timeout_ms.to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|e| format!("{command}: {e}"))?;
        let output = BufReader::new(child.stdout.take().ok_or("a client has no output")?);
        let (sender, answers) = channel();
        std::thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|l| sender.send(l))
        });
        let caller = Caller { command: command.into(), child, answers };
        caller.answer()?;
        Ok(caller)
    }

    fn answer(&self) -> Result<String, String> {
        let answer = self.answers.recv_timeout(HANG_TIMEOUT);
        answer.map_err(|e| format!("{} has ended or hangs: {e}", self.command))
    }

    /// Appends and reads as client `number` for as long as `next`, which gets the number of calls
    /// so far and may pause, says so. If faults have rejected all its appends, it continues until
    /// one succeeds, because a busy machine may recover slowly.
    pub fn run(
        mut self,
        number: usize,
        history: &History,
        mut random: Random,
        next: impl Fn(u64, &mut Random) -> bool,
    ) -> Result<(), String> {
        let mut input = self.child.stdin.take().ok_or("a client has no input")?;
        let (mut calls, mut successes) = (0, 0);
        let mut overtime = None;
        while next(calls, &mut random)
            || successes == 0 && overtime.get_or_insert_with(Instant::now).elapsed() < HANG_TIMEOUT
        {
            let value = (random.between(0, 1) == 0).then_some((number as u64) << 32 | calls);
            let line = value.map_or("read\n".into(), |value| format!("{value}\n"));
            history.record(number, value, || {
                input.write_all(line.as_bytes()).map_err(|e| format!("{}: {e}", self.command))?;
                let answer = self.answer()?;
                successes += u64::from(answer.starts_with("offset"));
                Ok(answer)
            })?;
            calls += 1;
        }
        if successes > 0 { Ok(()) } else { Err(format!("{} appended nothing", self.command)) }
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
