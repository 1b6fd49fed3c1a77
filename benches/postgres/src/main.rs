//! The service of `cargo xtask bench aged` and `commands` in Rust on PostgreSQL.

#[path = "../../src/experiment/everyday/service.rs"]
mod service;

use std::cell::RefCell;
use std::collections::HashMap;

use tokio::runtime::{Builder, Runtime};
use tokio_postgres::{Client, NoTls, Statement};

use service::{EVENT_TYPE, Kind, MAX_CALLERS, Service, Totals, body};

type Failure = Box<dyn std::error::Error>;

const AUDIT: &str = "WITH a AS (INSERT INTO audit(who, stream) VALUES ('admin', $1))";

/// One caller's connection.
struct Connection {
    client: Client,
    /// The SELECT and the INSERT for each kind of command.
    statements: Vec<[Statement; 2]>,
}

impl Connection {
    async fn open(url: &str) -> Result<Connection, Failure> {
        let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
        tokio::spawn(connection);
        client.batch_execute("TABLE warm_up").await?;
        let mut statements = Vec::new();
        for kind in Kind::ALL {
            let (table, audit) = (kind.table(), if matches!(kind, Kind::Phi) { AUDIT } else { "" });
            let select = format!(
                "{audit} SELECT type, data FROM {table} WHERE stream = $1 ORDER BY version"
            );
            let insert =
                format!("INSERT INTO {table} VALUES (DEFAULT, $1, $2, '{EVENT_TYPE}', $3)");
            statements.push([client.prepare(&select).await?, client.prepare(&insert).await?]);
        }
        Ok(Connection { client, statements })
    }
}

struct Postgres {
    connections: Vec<Connection>,
    runtime: Runtime,
    /// The states that the next command need not load.
    kept: RefCell<HashMap<usize, Totals>>,
}

impl Postgres {
    async fn load(&self, caller: usize, kind: Kind, stream: &str) -> Result<Totals, Failure> {
        let Connection { client, statements, .. } = &self.connections[caller];
        let [select, _] = &statements[kind as usize];
        let mut totals = Totals::default();
        for row in client.query(select, &[&stream]).await? {
            totals.add(row.try_get(0)?, row.try_get(1)?)?;
        }
        Ok(totals)
    }
}

impl Service for Postgres {
    fn open(url: &str, _token: &str) -> Result<Postgres, Failure> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let connections = (0..MAX_CALLERS).map(|_| runtime.block_on(Connection::open(url)));
        let connections = connections.collect::<Result<_, _>>()?;
        Ok(Postgres { connections, runtime, kept: RefCell::default() })
    }

    fn block_on<T>(&self, _callers: usize, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(work)
    }

    async fn command(
        &self,
        caller: usize,
        kind: Kind,
        aggregate: usize,
    ) -> Result<Totals, Failure> {
        let Connection { client, statements, .. } = &self.connections[caller];
        let [_, insert] = &statements[kind as usize];
        let stream = format!("account/{aggregate}");
        let kept = self.kept.borrow_mut().remove(&aggregate);
        let totals = match kept {
            Some(totals) => totals,
            None => self.load(caller, kind, &stream).await?,
        };
        let (version, data) = (totals.events as i32, body(aggregate, totals.events)?);
        client.execute(insert, &[&stream, &version, &data]).await?;
        Ok(totals)
    }

    async fn keep(&self, kind: Kind, aggregate: usize) -> Result<(), Failure> {
        let totals = self.load(0, kind, &format!("account/{aggregate}")).await?;
        self.kept.borrow_mut().insert(aggregate, totals);
        Ok(())
    }
}

fn main() -> Result<(), Failure> {
    service::serve::<Postgres>()
}
