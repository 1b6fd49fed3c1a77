//! The Rust client of a history; `callers` describes its lines.

use kimberlite_client::blocking::Client;
use kimberlite_client::{CallOptions, Config, Error, EventBatch, ExpectedOffset, StreamId};

/// The arguments of the Rust client of a history.
#[derive(clap::Args)]
pub struct HistoryClient {
    /// A server's address.
    pub address: String,
    /// Its token.
    pub token: String,
    /// The stream's id.
    pub stream: u64,
    /// The deadline of each call.
    pub timeout_ms: u64,
}

/// The events read so far: their number, and an FNV-1a hash over them.
pub struct ReadState {
    length: u64,
    digest: u64,
}

impl ReadState {
    /// Before the first read.
    pub fn new() -> ReadState {
        ReadState { length: 0, digest: 0xcbf2_9ce4_8422_2325 }
    }

    /// Reads what is new, and returns the line that reports it.
    pub fn read(&mut self, client: &Client, stream: StreamId) -> Result<String, Error> {
        let page = client.read(stream, self.length, 100_000, 0, &CallOptions::default())?;
        for byte in page.data() {
            self.digest = (self.digest ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        }
        self.length += page.count() as u64;
        Ok(format!("read {} {}", self.length, self.digest))
    }
}

/// Connects as the clients of every language do.
pub fn connect(address: &str, token: &str, timeout_ms: u64) -> Result<Client, Error> {
    let mut config = Config::new([address]).tenant(1).token(token);
    config.options.keepalive_ms = 1_000;
    config.options.timeout_ms = timeout_ms;
    Client::connect(config)
}

/// The line that reports an error.
pub fn failed(error: &Error) -> String {
    let kind = if error.outcome_unknown.is_some() { "unknown" } else { "error" };
    format!("{kind} {} {:?}", error.code.name(), error.detail)
}

/// Makes the calls that standard input asks for.
pub fn run(options: &HistoryClient) -> Result<(), String> {
    let client = connect(&options.address, &options.token, options.timeout_ms);
    let client = client.map_err(|e| e.to_string())?;
    let (stream, mut state) = (StreamId(options.stream), ReadState::new());
    let append = |value: u64| {
        let events = EventBatch::from_events([value.to_le_bytes()])?;
        let appended =
            client.append(stream, ExpectedOffset::Any, events, &CallOptions::default())?;
        Ok(format!("offset {}", appended.first_offset))
    };
    println!("ready");
    for line in std::io::stdin().lines() {
        let answer = match line.map_err(|e| e.to_string())?.parse() {
            Ok(value) => append(value),
            Err(_) => state.read(&client, stream),
        };
        println!("{}", answer.unwrap_or_else(|error| failed(&error)));
    }
    Ok(())
}
