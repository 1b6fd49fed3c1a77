//! The same aggregates in both databases, and the results that the programs must report.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use futures_util::future::{try_join_all, try_join3};
use kimberlite_client::{
    CallOptions, Client, DataClass, EventBatch, ExpectedOffset, Transaction, block_on,
};

use super::client::event;
use super::postgres::Postgres;
use super::service::{EVENT_TYPE, Kind, Totals};
use super::turns::{Turn, Turns, balance};
use super::workload::EVENTS;
use crate::Failure;
use crate::context::BenchContext;
use crate::cpu::wait_until_idle;
use crate::server::Server;

/// The number of aggregates per write while loading.
const BATCH: usize = 250;
/// All of PostgreSQL's data fits in this.
const BUFFERS_MIB: u64 = 2048;
/// One kind of command for each copy of the aggregates.
pub const COPIES: [Kind; 3] = [Kind::Id, Kind::Subject, Kind::Phi];

pub struct Dataset {
    pub server: Server,
    pub postgres: Postgres,
    pub turns: Turns,
    aggregates: usize,
}

impl Dataset {
    pub fn load(
        context: &BenchContext,
        folder: &Path,
        aggregates: usize,
        is_encrypted: bool,
    ) -> Result<Dataset, Failure> {
        let postgres = Postgres::start(&folder.join("postgres"), BUFFERS_MIB)?;
        let server = start_server(context, folder, is_encrypted)?;
        std::thread::scope(|scope| -> Result<(), Failure> {
            let tables = scope.spawn(|| load_tables(&postgres, aggregates));
            block_on(load_streams(&context.client(&server)?.to_async(), aggregates))?;
            Ok(tables.join().map_err(|_| "loading PostgreSQL panicked")??)
        })?;
        // Writeback and background indexing must not overlap the first measurements.
        wait_until_idle(server.pid())?;
        rustix::fs::syncfs(std::fs::File::open(folder)?)?;
        Ok(Dataset { server, postgres, aggregates, turns: Turns::new(0..aggregates) })
    }

    /// A catch-up over the initial events.
    pub fn catch_up(&self) -> Turn {
        let events = self.aggregates * EVENTS;
        let amount = (0..self.aggregates).map(|aggregate| balance(aggregate, EVENTS)).sum();
        Turn {
            line: format!("catch-up {events}"),
            count: events,
            expected: Totals { events, amount },
        }
    }

    /// Checks that every command has stored one event, and on PHI an audit row in PostgreSQL.
    pub fn check_appends(&self, context: &BenchContext) -> Result<(), Failure> {
        let initial = self.aggregates * EVENTS;
        let streams = context.client(&self.server)?.list_streams(&CallOptions::default())?;
        let ours = streams.iter().map(|stream| stream.next_offset as usize).sum::<usize>();
        let counts = COPIES.map(|kind| {
            format!("(SELECT count(*) FROM {} WHERE position > {initial})", kind.table())
        });
        let found: [usize; 3] = [
            ours.saturating_sub(COPIES.len() * initial),
            self.postgres.sql(&format!("SELECT {}", counts.join(" + ")))?.parse()?,
            self.postgres.sql("SELECT count(*) FROM audit")?.parse()?,
        ];
        let all = self.turns.appended.values().sum();
        let audited =
            self.turns.appended.iter().filter(|((table, _), _)| *table == Kind::Phi.table());
        let expected: [usize; 3] = [all, all, audited.map(|(_, count)| count).sum()];
        if found != expected {
            return Err(format!(
                "the new events, rows and audit rows are {found:?}, not {expected:?}"
            )
            .into());
        }
        Ok(())
    }
}

fn start_server(
    context: &BenchContext,
    folder: &Path,
    is_encrypted: bool,
) -> Result<Server, Failure> {
    let (config, keys) = (folder.join("server.toml"), folder.join("keys"));
    let mut settings = String::from("[removal]\nenabled = true\n");
    if is_encrypted {
        std::fs::write(&keys, format!("{:064}", 1))?;
        std::fs::set_permissions(&keys, PermissionsExt::from_mode(0o600))?;
        settings += &format!("[encryption]\nkey_file = {keys:?}\n");
    }
    std::fs::write(&config, settings)?;
    Server::start(&context.arguments.built, folder, &["--config", &config.to_string_lossy()])
}

async fn load_streams(client: &Client, aggregates: usize) -> Result<(), Failure> {
    let call = &CallOptions::default();
    let names: Vec<String> = (0..aggregates).map(|number| format!("account-{number}")).collect();
    let mut ids = Vec::new();
    for names in names.chunks(BATCH) {
        let created = names.iter().map(|name| client.create_stream(name, DataClass::NonPhi, call));
        ids.extend(try_join_all(created).await?);
    }
    let shared = client.create_stream(Kind::Subject.table(), DataClass::NonPhi, call).await?;
    let phi = client.create_stream(Kind::Phi.table(), DataClass::Phi, call).await?;
    for version in 0..EVENTS {
        for (index, ids) in ids.chunks(BATCH).enumerate() {
            let events = (0..ids.len()).map(|number| event(index * BATCH + number, version));
            let events = events.collect::<Result<Vec<_>, _>>()?;
            let batch = EventBatch::from_events(&events)?;
            let transaction = ids
                .iter()
                .zip(events)
                .fold(Transaction::new(), |all, (id, event)| all.append(*id, [event]));
            let append = |stream| client.append(stream, ExpectedOffset::Any, batch.clone(), call);
            try_join3(client.transact(transaction, call), append(shared), append(phi)).await?;
        }
    }
    Ok(())
}

/// Generates the same events in the same order as [`load_streams`], for each of the [`COPIES`].
fn load_tables(postgres: &Postgres, aggregates: usize) -> Result<(), String> {
    let tables = COPIES.map(Kind::table);
    tables.iter().try_for_each(|table| load_table(postgres, table, aggregates, ""))?;
    finish_loading(postgres, &tables)
}

/// Puts the aggregates of all kinds of commands into one table. `include` ends its index.
pub fn load_one_table(postgres: &Postgres, aggregates: usize, include: &str) -> Result<(), String> {
    let table = Kind::Subject.table();
    load_table(postgres, table, aggregates, include)?;
    for view in [Kind::Id, Kind::Phi].map(Kind::table) {
        postgres.sql(&format!("CREATE VIEW {view} AS TABLE {table}"))?;
    }
    finish_loading(postgres, &[table])
}

fn load_table(
    postgres: &Postgres,
    table: &str,
    aggregates: usize,
    include: &str,
) -> Result<(), String> {
    let events = aggregates * EVENTS;
    let rows = format!(
        r#"SELECT i + 1, 'account/' || n, v, '{EVENT_TYPE}', convert_to(format(
               '{{"amount":%s,"currency":"EUR","reference":"%s"}}',
               (31 * n + 7 * v) % 1000, lpad(to_hex(n * 1000::bigint + v), 16, '0')), 'UTF8')
           FROM generate_series(0, {events} - 1) i,
               LATERAL (SELECT i % {aggregates} AS n, i / {aggregates} AS v) event"#
    );
    let sql = format!(
        "SET maintenance_work_mem = '256MB';
         CREATE TABLE {table}(position bigserial, stream text, version int, type text, data bytea);
         INSERT INTO {table} {rows};
         SELECT setval('{table}_position_seq', {events});
         ALTER TABLE {table} ADD PRIMARY KEY (position), ADD UNIQUE (stream, version) {include}"
    );
    postgres.sql(&sql).map(drop)
}

fn finish_loading(postgres: &Postgres, tables: &[&str]) -> Result<(), String> {
    postgres.sql(
        "CREATE TABLE audit(id bigserial PRIMARY KEY, at timestamptz DEFAULT now(), who text, \
         stream text)",
    )?;
    postgres.sql("VACUUM ANALYZE")?;
    warm_up_tables(postgres, tables)
}

/// Reads the indexes into the shared buffers, and creates the view `warm_up` for new connections.
/// Each is a process that takes a page fault on its first use of a buffer, which a long-lived pool
/// does not. Linux also maps the neighbors of a page, so every fourth one is enough.
fn warm_up_tables(postgres: &Postgres, tables: &[&str]) -> Result<(), String> {
    let mut counts = Vec::new();
    for table in tables {
        postgres.sql(&format!(
            "SET enable_seqscan = off;
             SELECT count(stream) FROM {table}; SELECT count(position) FROM {table}"
        ))?;
        counts.push(format!(
            "SELECT count(*) FROM {table} WHERE ctid = ANY(ARRAY(SELECT format('(%s,1)', page)::tid
                 FROM generate_series(0, pg_relation_size('{table}') / 8192, 4) page))"
        ));
    }
    postgres.sql(&format!("CREATE VIEW warm_up AS {}", counts.join(" UNION ALL "))).map(drop)
}
