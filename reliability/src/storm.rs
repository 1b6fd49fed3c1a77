//! Runs rounds of load with a fault in the middle of each, and checks everything afterwards.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use kimberlite_client::blocking::Client;
use kimberlite_client::{
    AppendOptions, At, CallOptions, Config, DataClass, Error, ErrorCode, EventBatch,
    ExpectedOffset, StreamId, VerifiedHead, genesis_of, verify_blocks,
};

use crate::ledger::{AppendOutcome, Ledger};
use crate::memory::{MemoryHistory, MemorySample};
use crate::proxy::Proxy;
use crate::random::Random;
use crate::server::{Server, Signal, TOKEN, memory_of};
use crate::workers::{self, LoadState, WORKERS};

/// The fault of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Fault {
    /// Kills the server and restarts it on the same folder.
    Kill,
    /// Stops the server gracefully and restarts it on the same folder.
    Restart,
    /// Cuts every connection.
    Cut,
    /// Cuts every connection in the middle of a transfer.
    CutInside,
    /// Drops all bytes for a while.
    Swallow,
    /// Lets every open connection go silent without closing it; new ones work.
    Sleep,
    /// Suspends the server's process for a while.
    Pause,
}

/// The options of a storm.
#[derive(clap::Args)]
pub struct StormOptions {
    /// The program `kimberlite-server`.
    #[arg(long = "server")]
    pub program: PathBuf,
    /// The folder for its data, port file and log.
    #[arg(long)]
    pub folder: PathBuf,
    /// The seed of all random choices; timing still differs between runs.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// The faults to choose from.
    #[arg(long, value_delimiter = ',', default_value = "kill")]
    pub faults: Vec<Fault>,
    /// The number of rounds; without it, as many as --minutes allows.
    #[arg(long)]
    pub rounds: Option<u64>,
    /// The time limit in minutes.
    #[arg(long, default_value_t = 60)]
    pub minutes: u64,
    /// The longest load before and after a fault, in milliseconds.
    #[arg(long, default_value_t = 400)]
    pub load_ms: u64,
}

/// Runs the storm and returns its summary.
pub fn run(options: &StormOptions) -> Result<String, String> {
    let start = Instant::now();
    let mut random = Random::new(options.seed);
    let mut environment = Environment::new(&options.program, &options.folder)?;
    let mut memory = MemoryHistory::default();
    let mut round = 0;
    let limit = Duration::from_secs(options.minutes * 60);
    while options.rounds.is_none_or(|rounds| round < rounds) && start.elapsed() < limit {
        round += 1;
        let fault = *random.pick(&options.faults);
        environment
            .round(round, fault, options.load_ms, &mut random)
            .map_err(|e| format!("round {round} of seed {}, {fault:?}: {e}", options.seed))?;
        memory.add(MemorySample {
            at: start.elapsed(),
            server: environment.server.memory("VmRSS"),
            server_peak: environment.server.memory("VmHWM").max(environment.peak_before),
            clients: memory_of(std::process::id(), "VmRSS"),
        });
        if round % 10 == 0 {
            let t = environment.shared.ledger.totals();
            let progress = format!("{} appends, {} events, nothing lost", t.appends, t.events);
            println!("round {round}: {progress}; {}", memory.latest());
        }
    }
    environment.verify_all()?;
    memory.check().map_err(|e| format!("{e}; {}", memory.summary()))?;
    let totals = environment.shared.ledger.totals();
    Ok(format!(
        "{round} rounds of {:?} in {} s, seed {}: {} appends of {} events acknowledged, {} \
         rejected, {} of unknown outcome resolved ({} were committed); 0 lost, 0 duplicated, \
         every chain verified; {}",
        options.faults,
        start.elapsed().as_secs(),
        options.seed,
        totals.appends,
        totals.events,
        totals.rejected,
        totals.resolved,
        totals.resolved_done,
        memory.summary(),
    ))
}

/// The tested server, the proxy in front of it, and the clients.
struct Environment {
    server: Server,
    proxy: Proxy,
    clients: Vec<Client>,
    shared: LoadState,
    /// The server's highest memory before the last fault, in KiB.
    peak_before: u64,
    /// Earlier counts: (position, index of the stream, count).
    past: Vec<(u64, usize, i64)>,
}

impl Environment {
    fn new(program: &Path, folder: &Path) -> Result<Environment, String> {
        let server = Server::start(program, folder)?;
        let proxy = Proxy::start(server.address()).map_err(|e| e.to_string())?;
        let connect = || {
            let address = proxy.address().to_string();
            let mut config = Config::new([address]).tenant(1).token(TOKEN);
            // Calls must notice a dead connection well before their timeout.
            config.options.keepalive_ms = 1_000;
            Client::connect(config)
        };
        let clients = (0..3).map(|_| connect()).collect::<Result<Vec<_>, _>>().map_err(to_text)?;
        let first = clients.first().ok_or("no client is connected")?;
        let create = |name: String, class| workers::create(first, &name, class).map_err(to_text);
        let streams = (0..6)
            .map(|i| create(format!("storm_{i}"), DataClass::NonPhi))
            .collect::<Result<Vec<_>, _>>()?;
        let health = create("storm_health".into(), DataClass::Phi)?;
        let events = EventBatch::from_events(["x"; 100]).map_err(to_text)?;
        first.append(health, ExpectedOffset::Any, events, &long_timeout()).map_err(to_text)?;
        let shared = LoadState {
            ledger: Ledger::default(),
            streams,
            health,
            health_reads: AtomicU64::new(0),
            stop: AtomicBool::new(false),
            next_id: AtomicU64::new(1),
            failures: Default::default(),
        };
        Ok(Environment { server, proxy, clients, shared, peak_before: 0, past: Vec::new() })
    }

    fn round(
        &mut self,
        round: u64,
        fault: Fault,
        load_ms: u64,
        random: &mut Random,
    ) -> Result<(), String> {
        self.shared.stop.store(false, Ordering::SeqCst);
        let (shared, clients) = (&self.shared, &self.clients);
        let (server, proxy) = (&mut self.server, &self.proxy);
        std::thread::scope(|threads| {
            for (name, count, work) in WORKERS {
                for _ in 0..count {
                    let at = random.between(0, clients.len() as u64 - 1) as usize;
                    let Some(client) = clients.get(at).cloned() else { continue };
                    let random = random.split();
                    let client = workers::LoadClient { client, index: at };
                    threads.spawn(move || workers::run(shared, &client, name, work, random));
                }
            }
            let stream_maker = random.pick(clients).clone();
            threads.spawn(move || create_streams(shared, &stream_maker, round));
            sleep_ms(random.between(20, load_ms));
            self.peak_before = server.memory("VmHWM");
            let injected = inject(server, proxy, fault, random);
            sleep_ms(random.between(20, load_ms / 2 + 20));
            shared.stop.store(true, Ordering::SeqCst);
            injected
        })?;
        self.resolve_unknown()?;
        self.check()?;
        self.check_audit()?;
        self.check_past(random)
    }

    fn client(&self) -> Result<&Client, String> {
        self.clients.first().ok_or_else(|| "no client is connected".to_string())
    }

    /// Resolves every append of unknown outcome by its key, through the client that sent it: until
    /// then the log has to keep the outcomes of that client's later appends.
    fn resolve_unknown(&self) -> Result<(), String> {
        for (append, key) in self.shared.ledger.unknown() {
            let client =
                self.clients.get(append.client).ok_or("an append names an unknown client")?;
            let before =
                client.stream_info(append.stream, &long_timeout()).map_err(to_text)?.next_offset;
            let events = EventBatch::from_events(append.events()).map_err(to_text)?;
            let done = client.append_with(
                append.stream,
                events,
                &AppendOptions::default().key(key),
                &long_timeout(),
            );
            let first = done.map_err(|e| format!("append {}: {e}", append.id))?.first_offset;
            self.shared.ledger.end(append.id, AppendOutcome::Done(first));
            self.shared.ledger.resolved(first < before);
        }
        Ok(())
    }

    /// Everything appended since the last check is where the answers said, and the chain is valid.
    fn check(&self) -> Result<(), String> {
        let streams = self.check_streams();
        let failures = self.shared.failures.lock().map_err(|e| e.to_string())?;
        match (failures.first(), streams) {
            (None, streams) => streams,
            (Some(first), Ok(())) => Err(format!("{first} ({} failures)", failures.len())),
            (Some(first), Err(lost)) => {
                Err(format!("{lost}; {first} ({} failures)", failures.len()))
            }
        }
    }

    fn check_streams(&self) -> Result<(), String> {
        for stream in &self.shared.streams {
            let info = self.client()?.stream_info(*stream, &long_timeout()).map_err(to_text)?;
            let start = match self.shared.ledger.verified(*stream) {
                Some(head) => head,
                None => genesis_of(1, &info).map_err(to_text)?,
            };
            let read =
                read_verified(self.client()?, *stream, start, info.next_offset, &long_timeout());
            let (events, head) = read.map_err(to_text)?;
            self.shared.ledger.check(*stream, start.next_offset, &events, head)?;
        }
        self.shared.ledger.finish()
    }

    /// Reads of health data that were answered before the fault are in the audit log afterwards.
    fn check_audit(&self) -> Result<(), String> {
        if self.shared.health_reads.swap(0, Ordering::SeqCst) == 0 {
            return Ok(());
        }
        let sql = "SELECT count(*) FROM _audit WHERE data ->> '$.stream' = 'storm_health' \
                   AND data ->> '$.event' = 'access_started'";
        match self.number(sql, At::Now)? {
            0 => Err("health data was read, but the audit log has no entry".to_string()),
            _ => Ok(()),
        }
    }

    /// Queries as of an earlier position still return the same counts.
    fn check_past(&mut self, random: &mut Random) -> Result<(), String> {
        for _ in 0..3.min(self.past.len()) {
            let (position, at, count) = *random.pick(&self.past);
            let sql = format!("SELECT count(*) FROM storm_{at}");
            let now = self.number(&sql, At::Position(position))?;
            if now != count {
                return Err(format!(
                    "{sql} as of {position} returned {count} before and {now} now"
                ));
            }
        }
        let at = random.between(0, self.shared.streams.len() as u64 - 1) as usize;
        let sql = format!("SELECT count(*) FROM storm_{at}");
        let result = self.client()?.query(&sql, &[], At::Now, &long_timeout()).map_err(to_text)?;
        let rows = result.rows_as::<(i64,)>().map_err(to_text)?;
        if let Some((count,)) = rows.first() {
            self.past.push((result.position(), at, *count));
        }
        Ok(())
    }

    fn number(&self, sql: &str, at: At) -> Result<i64, String> {
        let result = self.client()?.query(sql, &[], at, &long_timeout()).map_err(to_text)?;
        let rows = result.rows_as::<(i64,)>().map_err(to_text)?;
        rows.first().map(|row| row.0).ok_or_else(|| format!("{sql}: no row"))
    }

    /// Lets the server verify every chain from its start; the heads must equal those verified here.
    fn verify_all(&self) -> Result<(), String> {
        for stream in &self.shared.streams {
            let long = CallOptions::timeout_ms(600_000);
            let found = self.client()?.verify(*stream, &long).map_err(to_text)?;
            let verified = self.shared.ledger.verified(*stream);
            if !found.valid || verified.is_some_and(|p| p.head != found.head) {
                return Err(format!(
                    "{stream:?}: the server reports {found:?}, but {verified:?} was verified"
                ));
            }
        }
        Ok(())
    }
}

/// Reads a stream's events from a verified position to `end`, and verifies their chain.
pub fn read_verified(
    client: &Client,
    stream: StreamId,
    start: VerifiedHead,
    end: u64,
    options: &CallOptions,
) -> Result<(Vec<Vec<u8>>, VerifiedHead), Error> {
    let (mut head, mut events) = (start, Vec::new());
    while head.next_offset < end {
        let blocks = client.read_blocks(stream, head.next_offset, 50_000, 0, options)?;
        for block in blocks.iter() {
            let block = block?;
            if block.header.first_offset >= head.next_offset {
                events.extend(block.events().map(<[u8]>::to_vec));
            }
        }
        head = verify_blocks(head, blocks.bytes())?;
    }
    Ok((events, head))
}

/// Stream names repeat after this many rounds and then mean the existing streams; otherwise the
/// server's memory per stream would grow throughout a storm.
const ROUNDS_PER_NAME_CYCLE: u64 = 30;

/// Creates streams during the load; each must exist afterwards under its id.
fn create_streams(shared: &LoadState, client: &Client, round: u64) {
    let mut created = Vec::new();
    for at in 0.. {
        if shared.stopped() {
            break;
        }
        let name = format!("round_{}_{at}", round % ROUNDS_PER_NAME_CYCLE);
        match workers::create(client, &name, DataClass::Deidentified) {
            Ok(stream) => created.push((name, stream)),
            Err(error) if error.is_retryable() || error.code == ErrorCode::Timeout => {}
            Err(error) => shared.fail(format!("create_stream: {error}")),
        }
        sleep_ms(10);
    }
    for (name, stream) in created {
        match client.stream_by_name(&name, &long_timeout()) {
            Ok(info) if info.stream_id == stream.0 => {}
            other => shared.fail(format!("{name} was {stream:?} and is {other:?}")),
        }
    }
}

/// Injects a fault into the server or the network, from its start to its end.
pub fn inject(
    server: &mut Server,
    proxy: &Proxy,
    fault: Fault,
    random: &mut Random,
) -> Result<(), String> {
    match fault {
        Fault::Kill | Fault::Restart => {
            server.signal(if fault == Fault::Kill { Signal::Kill } else { Signal::Term })?;
            server.restart()?;
            proxy.retarget(server.address());
        }
        Fault::Cut => proxy.cut(),
        Fault::CutInside => proxy.cut_after(random.between(1, 200_000)),
        Fault::Swallow => {
            proxy.swallow(true);
            sleep_ms(random.between(50, 1_500));
            proxy.swallow(false);
        }
        Fault::Sleep => proxy.sleep(),
        Fault::Pause => {
            server.signal(Signal::Stop)?;
            sleep_ms(random.between(50, 1_500));
            server.signal(Signal::Continue)?;
        }
    }
    Ok(())
}

fn long_timeout() -> CallOptions {
    CallOptions::timeout_ms(60_000)
}

fn to_text(error: Error) -> String {
    error.to_string()
}

fn sleep_ms(duration_ms: u64) {
    std::thread::sleep(Duration::from_millis(duration_ms));
}
