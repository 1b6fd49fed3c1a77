//! Clients in several languages append to and read one stream while the server is killed and the
//! network cut. Each records its calls, their results and times, and `reliability/history` checks
//! them.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use kimberlite_client::blocking::Client;
use kimberlite_client::{Config, DataClass, Error, EventBatch, ExpectedOffset};
use rustix::time::{ClockId, clock_gettime};

use crate::proxy::Proxy;
use crate::random::Random;
use crate::server::{Server, TOKEN};
use crate::storm::{Fault, inject};
use crate::workers;

/// The stream that all clients use.
const STREAM: &str = "history";
const FAULTS: [Fault; 4] = [Fault::Kill, Fault::Cut, Fault::CutInside, Fault::Pause];

/// The options of a history test.
#[derive(clap::Args)]
pub struct HistoryTest {
    /// The program `kimberlite-server`.
    #[arg(long = "server")]
    pub program: PathBuf,
    /// The folder for its data and for the histories.
    #[arg(long)]
    pub folder: PathBuf,
    /// The seed for what the clients and the faults choose.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// The clients' commands; ADDRESS TOKEN STREAM CLIENT CALLS SEED OUT are appended.
    #[arg(long = "client", required = true)]
    pub clients: Vec<String>,
    /// The number of calls per client.
    #[arg(long, default_value_t = 300)]
    pub calls: u64,
}

/// Runs the clients until they end, and returns their files.
pub fn run(test: &HistoryTest) -> Result<Vec<PathBuf>, String> {
    let mut random = Random::new(test.seed);
    let mut server = Server::start(&test.program, &test.folder)?;
    let proxy = Proxy::start(server.address()).map_err(|e| e.to_string())?;
    let address = proxy.address().to_string();
    let client = connect(&address).map_err(|e| e.to_string())?;
    workers::create(&client, STREAM, DataClass::NonPhi).map_err(|e| e.to_string())?;

    let mut running = Vec::new();
    let mut files = Vec::new();
    for (number, command) in test.clients.iter().enumerate() {
        let out = test.folder.join(format!("client-{number}.jsonl"));
        running.push(start(test, command, &address, number, &out)?);
        files.push(out);
    }
    let mut faults = 0;
    loop {
        let mut ended = true;
        for child in &mut running {
            match child.try_wait().map_err(|e| e.to_string())? {
                Some(status) if !status.success() => {
                    return Err(format!("a client failed: {status}"));
                }
                status => ended &= status.is_some(),
            }
        }
        if ended {
            println!("{faults} faults while the clients ran");
            return Ok(files);
        }
        inject(&mut server, &proxy, *random.pick(&FAULTS), &mut random)?;
        faults += 1;
        std::thread::sleep(Duration::from_millis(random.between(100, 400)));
    }
}

fn start(
    test: &HistoryTest,
    command: &str,
    address: &str,
    number: usize,
    out: &Path,
) -> Result<Child, String> {
    let mut words = command.split_whitespace();
    let program = words.next().ok_or("a client's command is empty")?;
    Command::new(program)
        .args(words)
        .args([address, TOKEN, STREAM])
        .args([number.to_string(), test.calls.to_string(), test.seed.to_string()])
        .arg(out)
        .spawn()
        .map_err(|e| format!("{command}: {e}"))
}

fn connect(address: &str) -> Result<Client, Error> {
    let mut config = Config::new([address]).tenant(1).token(TOKEN);
    config.options.keepalive_ms = 1_000;
    config.options.timeout_ms = 20_000;
    Client::connect(config)
}

/// The arguments of the Rust client of a history.
#[derive(clap::Args)]
pub struct HistoryClient {
    /// The server's address.
    pub address: String,
    /// Unused; the clients of all languages take the same arguments.
    pub token: String,
    /// The stream's name.
    pub stream: String,
    /// The client's number in the history.
    pub number: u64,
    /// The number of calls.
    pub calls: u64,
    /// The seed for what it chooses.
    pub seed: u64,
    /// The file for its records.
    pub out: PathBuf,
}

/// Makes the calls and records them.
pub fn record(options: &HistoryClient) -> Result<(), String> {
    let to_text = |e: Error| e.to_string();
    let file = File::create(&options.out).map_err(|e| e.to_string())?;
    let mut out = BufWriter::new(file);
    let mut random = Random::new(options.seed * 1_000 + options.number);
    let client = connect(&options.address).map_err(to_text)?;
    let none = Default::default();
    let found = client.stream_by_name(&options.stream, &none).map_err(to_text)?;
    let stream = kimberlite_client::StreamId(found.stream_id);
    let (mut length, mut digest) = (0, 0xcbf2_9ce4_8422_2325_u64);
    for call in 0..options.calls {
        let value = options.number << 32 | call;
        let appends = random.between(0, 1) == 0;
        let begin = now_ns();
        let (end, fields) = if appends {
            let events = EventBatch::from_events([value.to_le_bytes()]).map_err(to_text)?;
            let result = client.append(stream, ExpectedOffset::Any, events, &none);
            (now_ns(), appended(result.map(|a| a.first_offset)))
        } else {
            let result = client.read(stream, length, 100_000, 0, &none);
            let end = now_ns();
            let fields = match result {
                Err(e) => failed(&e),
                Ok(page) => {
                    for byte in page.data() {
                        digest = (digest ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
                    }
                    length += page.count() as u64;
                    format!(r#""length": {length}, "digest": "{digest}""#)
                }
            };
            (end, fields)
        };
        let (client, op) = (options.number, if appends { "append" } else { "read" });
        writeln!(
            out,
            r#"{{"client": {client}, "op": "{op}", "value": {value}, "begin": {begin}, "end": {end}, {fields}}}"#
        )
        .map_err(|e| e.to_string())?;
    }
    out.flush().map_err(|e| e.to_string())
}

fn appended(result: Result<u64, Error>) -> String {
    match result {
        Ok(offset) => format!(r#""offset": {offset}"#),
        Err(e) => format!(r#""unknown": {}, {}"#, e.outcome_unknown.is_some(), failed(&e)),
    }
}

fn failed(error: &Error) -> String {
    format!(r#""error": "{}""#, error.code.name())
}

/// Reads the clock that all processes of the machine share.
fn now_ns() -> u64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}
