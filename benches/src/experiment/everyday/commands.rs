//! Commands through `execute` and `execute_all` on an aged database, compared with their targets.

use std::net::TcpListener;
use std::path::Path;

use super::EVENTS;
use super::aged::PageCache;
use super::aged_database::{AgedDatabase, MEMORY_MIB, NO_SCRUB};
use super::counters::{RoundTrips, syncs};
use super::dataset::load_one_table;
use super::postgres::Postgres;
use super::service::{Kind, MAX_CALLERS, PARTS};
use super::side::Side;
use super::targets::Targets;
use super::turns::Turns;
use crate::Failure;
use crate::cluster::{Cluster, ClusterSetup};
use crate::context::{BenchContext, remove};
use crate::coprocess::Coprocess;
use crate::cpu::wait_until_idle;
use crate::figures::{count, median, short};
use crate::report::Report;
use crate::server::Server;

/// A way to run a command. Kimberlite's come first.
#[derive(Clone, Copy)]
enum Way {
    Snapshot,
    Load,
    ByHand,
    PostgresInsert,
    PostgresLoad,
}

const WAYS: [Way; 5] =
    [Way::Snapshot, Way::Load, Way::ByHand, Way::PostgresInsert, Way::PostgresLoad];
const DETAILS: &str = "Each cell has the server's CPU time / the elapsed time, in µs per \
    command.\n\n\
    | language | workload | `execute` with a snapshot | `execute` | read and append | \
    PostgreSQL's insert | PostgreSQL's load and insert |\n\
    | --- | --- | --- | --- | --- | --- | --- |\n";

/// Two clients with two connections each are open, and one is always idle. A connection that shares
/// its thread cannot commit on it, so the idle client would slow the measured one down.
const OWN_THREADS: &str = "io_threads = 4\n";

/// The figures of [`Side::measure`] for each way.
type Round = [[f64; 3]; WAYS.len()];
const TIME: usize = 0;
const SERVER_CPU: usize = 2;

struct Workload {
    title: &'static str,
    kind: Kind,
    callers: usize,
}

/// Each workload, and the ceiling of a command with a snapshot.
const WORKLOADS: [(Workload, Option<f64>); 4] = [
    (Workload { title: "1 caller", kind: Kind::Subject, callers: 1 }, Some(0.6)),
    (Workload { title: "PHI", kind: Kind::Phi, callers: 1 }, Some(0.35)),
    (Workload { title: "32 callers", kind: Kind::Subject, callers: MAX_CALLERS }, Some(0.2)),
    (Workload { title: "stream by name", kind: Kind::Name, callers: 1 }, None),
];
const REPLICATED: Workload = Workload { title: "replicated", kind: Kind::Subject, callers: 1 };

/// The addresses of a database, separated by commas, and its server processes.
type Servers<'a> = (&'a str, &'a [u32]);

/// One language's programs.
struct Sides {
    helper: Side,
    by_hand: Side,
    postgres: Side,
}

struct Comparison<'a> {
    context: &'a BenchContext,
    /// Each database has its own turns, because Kimberlite has more ways to run a command.
    our_turns: Turns,
    their_turns: Turns,
    targets: Targets,
    details: String,
}

/// Measures a single server, then three members, and last Python's typed layer.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let folder = context.path("commands");
    let aggregates = context.amount(55_000, 4_400) * context.arguments.scale as usize;
    remove(&folder)?;
    let mut database = AgedDatabase::new(context, folder.clone(), aggregates);
    let postgres = Postgres::start(&folder.join("postgres"), MEMORY_MIB)?;
    std::thread::scope(|scope| -> Result<(), Failure> {
        let table = scope.spawn(|| load_one_table(&postgres, aggregates, ""));
        database.load()?;
        Ok(table.join().map_err(|_| "loading PostgreSQL panicked")??)
    })?;
    let files = std::fs::read_dir(database.data())?.flatten();
    let segments = files.filter(|file| file.file_name().to_string_lossy().starts_with("segment-"));
    let size = format!(
        "{} events of {} aggregates in {} segments, compared with PostgreSQL {}.",
        count((aggregates * EVENTS) as f64),
        count(aggregates as f64),
        segments.count(),
        postgres.sql("SHOW server_version")?
    );

    let mut comparison = Comparison {
        context,
        our_turns: Turns::new(aggregates),
        their_turns: Turns::new(aggregates),
        targets: Targets::default(),
        details: DETAILS.into(),
    };
    let admin = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let server = database.start_server(context, OWN_THREADS, &["--admin-listen", &admin])?;
    for service in context.arguments.service.as_chunks::<3>().0 {
        eprintln!("  {}", service[0]);
        PageCache::Full.prepare(&database.data())?;
        comparison.single_server(service, &server, &postgres)?;
        comparison.count(service, &server, &admin)?;
    }
    server.stop()?;

    let mut report = Report::default();
    report.part("the cluster", comparison.replicated(&database, &postgres, &folder));
    drop(postgres);
    report.part("Python's typed layer", comparison.typed_layer());
    report.text(&comparison.targets.markdown());
    report.add_exceeded(comparison.targets.exceeded());
    report.text(&size);
    report.text(&comparison.details);
    report.part("the cleanup", remove(&folder));
    Ok(report)
}

impl Comparison<'_> {
    fn single_server(
        &mut self,
        service: &[String; 3],
        server: &Server,
        postgres: &Postgres,
    ) -> Result<(), Failure> {
        let ours: Servers<'_> = (&server.address, &[server.pid()]);
        let mut sides = self.open(service, ours, (&postgres.url, &[postgres.pid]))?;
        let language = &service[0];
        let mut loads = Vec::new();
        for (workload, ceiling) in &WORKLOADS {
            let rounds = self.rounds(language, &mut sides, workload)?;
            let title = workload.title;
            let snapshot = ratio(&rounds, Way::Snapshot, Way::PostgresLoad);
            self.targets.add(&format!("with a snapshot, {title}"), *ceiling, language, snapshot);
            let insert = ratio(&rounds, Way::PostgresInsert, Way::PostgresLoad);
            let name = format!("PostgreSQL's insert alone, {title}");
            self.targets.add(&name, None, language, insert);
            loads.push((title, rounds));
        }
        for (title, rounds) in loads {
            let load = ratio(&rounds, Way::Load, Way::PostgresLoad);
            self.targets.add(&format!("with a load, {title}"), None, language, load);
            let name = format!("with a load ÷ read and append, {title}");
            self.targets.add(&name, Some(1.0), language, ratio(&rounds, Way::Load, Way::ByHand));
        }
        Ok(())
    }

    /// Turns the aged database into three members, and gives PostgreSQL two standbys.
    fn replicated(
        &mut self,
        database: &AgedDatabase,
        postgres: &Postgres,
        folder: &Path,
    ) -> Result<(), Failure> {
        eprintln!("  three members");
        let standbys = postgres.start_standbys(folder, MEMORY_MIB)?;
        let data = database.data();
        let settings = database.settings();
        let setup = ClusterSetup {
            members: 3,
            database: Some(&data),
            settings: &settings,
            flags: &NO_SCRUB,
            ..Default::default()
        };
        let cluster = Cluster::start_with(self.context, setup)?;
        let members = Vec::from_iter(cluster.members.iter().map(Server::pid));
        members.iter().try_for_each(|pid| wait_until_idle(*pid))?;
        rustix::fs::syncfs(std::fs::File::open(folder)?)?;
        let addresses = cluster.members.iter().map(|member| member.address.as_str());
        let addresses = Vec::from_iter(addresses).join(",");
        let peers = [postgres.pid, standbys[0].pid, standbys[1].pid];
        let context = self.context;
        for service in context.arguments.service.as_chunks::<3>().0 {
            let mut sides = self.open(service, (&addresses, &members), (&postgres.url, &peers))?;
            let language = &service[0];
            let rounds = self.rounds(language, &mut sides, &REPLICATED)?;
            for (name, way, ceiling) in [
                ("three members versus two standbys, with a load", Way::Load, Some(1.5)),
                ("three members versus two standbys, with a snapshot", Way::Snapshot, None),
            ] {
                self.targets.add(name, ceiling, language, ratio(&rounds, way, Way::PostgresLoad));
            }
        }
        cluster.remove()
    }

    /// Starts a language's programs, and warms up the servers' caches and any JIT compiler.
    fn open(
        &mut self,
        [_, program, peer_program]: &[String; 3],
        ours: Servers<'_>,
        theirs: Servers<'_>,
    ) -> Result<Sides, Failure> {
        let mut sides = Sides {
            helper: Side::open_replicated(&format!("{program} --helper"), ours.0, ours.1)?,
            by_hand: Side::open_replicated(program, ours.0, ours.1)?,
            postgres: Side::open_replicated(peer_program, theirs.0, theirs.1)?,
        };
        let workload = Workload { title: "warm-up", kind: Kind::Subject, callers: MAX_CALLERS };
        for way in WAYS {
            self.turn(&mut sides, way, &workload, self.context.amount(3200, 40))?;
        }
        Ok(sides)
    }

    /// Measures every way in each round, after one round of warm-up.
    fn rounds(
        &mut self,
        language: &str,
        sides: &mut Sides,
        workload: &Workload,
    ) -> Result<Vec<Round>, Failure> {
        let full = if workload.callers == 1 { 200 } else { 1280 };
        let commands = self.context.amount(full, 40);
        let mut rounds = Vec::new();
        for number in 0..=self.context.arguments.rounds {
            let mut round = Round::default();
            // Each round starts with another way, so that none always follows the same one.
            for way in WAYS.into_iter().cycle().skip(number).take(WAYS.len()) {
                round[way as usize] = self.turn(sides, way, workload, commands)?;
            }
            if number > 0 {
                rounds.push(round);
            }
        }
        let cells = WAYS.map(|way| {
            let figure = |at: usize| median(rounds.iter().map(|round| round[way as usize][at]));
            format!("{} / {}", short(figure(SERVER_CPU)), short(figure(TIME)))
        });
        let row = format!("| {language} | {} | {} |\n", workload.title, cells.join(" | "));
        // A later failure then loses no figures.
        eprint!("{row}");
        self.details += &row;
        Ok(rounds)
    }

    fn turn(
        &mut self,
        sides: &mut Sides,
        way: Way,
        workload: &Workload,
        commands: usize,
    ) -> Result<[f64; 3], Failure> {
        let (side, turns) = match way {
            Way::Snapshot | Way::Load => (&mut sides.helper, &mut self.our_turns),
            Way::ByHand => (&mut sides.by_hand, &mut self.our_turns),
            Way::PostgresInsert | Way::PostgresLoad => (&mut sides.postgres, &mut self.their_turns),
        };
        let turn = turns.commands(workload.kind, workload.callers, commands);
        if matches!(way, Way::Snapshot | Way::PostgresInsert) {
            side.keep_states(&turn)?;
        }
        side.measure(&turn)
    }

    /// Counts a command's round trips with a proxy, and its syncs with the server's metrics.
    fn count(
        &mut self,
        [language, program, _]: &[String; 3],
        server: &Server,
        admin: &str,
    ) -> Result<(), Failure> {
        const COMMANDS: usize = 20;
        let proxy = RoundTrips::start(server.address.parse()?)?;
        let mut side = Side::open(&format!("{program} --helper"), &proxy.address, server.pid())?;
        // A client's first write also registers it as a producer.
        side.measure(&self.our_turns.commands(Kind::Subject, 1, 1))?;
        for (title, kind, parts, has_snapshot) in [
            ("with a snapshot", Kind::Subject, 1, true),
            ("with a snapshot, PHI", Kind::Phi, 1, true),
            ("with a load", Kind::Subject, 1, false),
            ("`execute_all` on eight streams", Kind::Name, PARTS, false),
            ("`execute_all` on eight snapshots", Kind::Name, PARTS, true),
        ] {
            let mut turn = self.our_turns.commands(kind, 1, COMMANDS * parts);
            if has_snapshot {
                side.keep_states(&turn)?;
            }
            if parts > 1 {
                turn.line.insert_str(0, "all ");
            }
            let trips_before = proxy.count();
            let syncs_before = syncs(admin)?;
            side.measure(&turn)?;
            let trips = (proxy.count() - trips_before) as f64 / COMMANDS as f64;
            let synced = (syncs(admin)? - syncs_before) as f64 / COMMANDS as f64;
            let max_trips = if has_snapshot { 1.0 } else { 2.0 };
            self.targets.add(&format!("round trips: {title}"), Some(max_trips), language, trips);
            self.targets.add(&format!("syncs: {title}"), Some(1.0), language, synced);
        }
        Ok(())
    }

    fn typed_layer(&mut self) -> Result<(), Failure> {
        let Some(program) = &self.context.arguments.typed_layer else { return Ok(()) };
        let mut program = Coprocess::start(program)?;
        for (name, line, ceiling) in [
            ("`execute` ÷ `load`, with 200 items as state", "execute", 1.6),
            ("`encode` ÷ Pydantic's round trip", "encode", 3.0),
        ] {
            let [figure] = program.figures(line)?;
            self.targets.add(name, Some(ceiling), "Python", figure);
        }
        Ok(())
    }
}

/// The median of the rounds' ratios of server CPU time.
fn ratio(rounds: &[Round], way: Way, baseline: Way) -> f64 {
    let cpu = |round: &Round, way: Way| round[way as usize][SERVER_CPU];
    median(rounds.iter().map(|round| cpu(round, way) / cpu(round, baseline)))
}
