//! Loads the aggregates into PostgreSQL.

use super::EVENTS;
use super::postgres::Postgres;
use super::service::{EVENT_TYPE, Kind};

/// Puts the aggregates of all kinds of commands into one table. `include` ends its index.
pub fn load_one_table(postgres: &Postgres, aggregates: usize, include: &str) -> Result<(), String> {
    let table = Kind::Subject.table();
    load_table(postgres, table, aggregates, include)?;
    for view in [Kind::Id, Kind::Phi].map(Kind::table) {
        postgres.sql(&format!("CREATE VIEW {view} AS TABLE {table}"))?;
    }
    postgres.sql(
        "CREATE TABLE audit(id bigserial PRIMARY KEY, at timestamptz DEFAULT now(), who text, \
         stream text)",
    )?;
    postgres.sql("VACUUM ANALYZE")?;
    warm_up_table(postgres, table)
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

/// Reads the indexes into the shared buffers, and creates the view `warm_up` for new connections.
/// Each is a process that takes a page fault on its first use of a buffer, which a long-lived pool
/// does not. Linux also maps the neighbors of a page, so every fourth one is enough.
fn warm_up_table(postgres: &Postgres, table: &str) -> Result<(), String> {
    postgres.sql(&format!(
        "SET enable_seqscan = off;
         SELECT count(stream) FROM {table}; SELECT count(position) FROM {table}"
    ))?;
    let view = format!(
        "CREATE VIEW warm_up AS
         SELECT count(*) FROM {table} WHERE ctid = ANY(ARRAY(SELECT format('(%s,1)', page)::tid
             FROM generate_series(0, pg_relation_size('{table}') / 8192, 4) page))"
    );
    postgres.sql(&view).map(drop)
}
