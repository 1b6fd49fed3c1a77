//! The lower bound: a server without a database, and the Rust program that uses it. They make only
//! the round trips and syncs that the work requires, and transfer only the events' data.
//!
//! | request | response |
//! | --- | --- |
//! | `read KIND NUMBER` | the aggregate's events, separated by tabs; for `phi`, after a sync |
//! | `append KIND NUMBER EVENT` | an empty line, after a sync |
//! | `catch-up` | all initial events, in lines of 1,000 |
//!
//! A program sends the requests of all its callers in one write, so that they share a sync.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;

use super::service::{EVENT_TYPE, Kind, Totals, body};
use super::workload::EVENTS;
use crate::Failure;
use crate::device::SyncedFile;

const BUFFER_BYTES: usize = 256 * 1024;

/// Prepared responses.
struct Store {
    tables: HashMap<&'static str, Vec<Vec<u8>>>,
    catch_up: Vec<u8>,
}

impl Store {
    fn new(aggregates: usize) -> Result<Store, Failure> {
        let events = (0..aggregates * EVENTS).map(|n| body(n / EVENTS, n % EVENTS));
        let events = events.collect::<Result<Vec<_>, _>>()?;
        let lines = |count: usize| -> Vec<Vec<u8>> {
            events.chunks(count).map(|events| events.join(&b'\t')).collect()
        };
        let mut catch_up = lines(1000).join(&b'\n');
        catch_up.push(b'\n');
        Ok(Store { tables: Kind::ALL.map(|kind| (kind.table(), lines(EVENTS))).into(), catch_up })
    }

    fn aggregate(&mut self, kind: &str, number: &str) -> Result<&mut Vec<u8>, Failure> {
        let table = self.tables.entry(Kind::parse(kind)?.table()).or_default();
        Ok(table.get_mut(number.parse::<usize>()?).ok_or("unknown aggregate")?)
    }

    fn serve(
        &mut self,
        input: impl Read,
        mut output: impl Write,
        mut sync: impl FnMut() -> std::io::Result<()>,
    ) -> Result<(), Failure> {
        let (mut input, mut line) = (BufReader::new(input), String::new());
        let (mut responses, mut needs_sync) = (Vec::new(), false);
        while input.read_line(&mut line)? > 0 {
            match line.trim_end().splitn(4, ' ').collect::<Vec<_>>()[..] {
                ["read", kind, number] => {
                    responses.extend_from_slice(self.aggregate(kind, number)?);
                    responses.push(b'\n');
                    needs_sync |= kind == Kind::Phi.word();
                }
                ["append", kind, number, event] => {
                    write!(self.aggregate(kind, number)?, "\t{event}")?;
                    responses.push(b'\n');
                    needs_sync = true;
                }
                ["catch-up"] => output.write_all(&self.catch_up)?,
                _ => return Err(format!("unexpected request {line:?}").into()),
            }
            line.clear();
            if input.buffer().is_empty() {
                if std::mem::take(&mut needs_sync) {
                    sync()?;
                }
                output.write_all(&responses)?;
                responses.clear();
            }
        }
        Ok(())
    }
}

/// Reads `AGGREGATES FILE` from standard input, prints its port, and serves one connection at a time
/// until the input ends.
pub fn server() -> Result<(), Failure> {
    let mut input = std::io::stdin().lines();
    let line = input.next().transpose()?.unwrap_or_default();
    let (aggregates, path) = line.split_once(' ').ok_or("expected AGGREGATES FILE")?;
    let mut store = Store::new(aggregates.parse()?)?;
    let mut file = SyncedFile::create(Path::new(path))?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    println!("{}", listener.local_addr()?.port());
    std::thread::spawn(move || {
        let served = listener.incoming().try_for_each(|socket| -> Result<(), Failure> {
            let socket = socket?;
            socket.set_nodelay(true)?;
            store.serve(&socket, &socket, || file.write_4k())
        });
        if let Err(error) = served {
            eprintln!("error: the bare server: {error}");
        }
    });
    input.next().transpose()?;
    Ok(())
}

struct Connection {
    socket: BufReader<TcpStream>,
    requests: Vec<u8>,
    line: String,
    totals: Totals,
}

impl Connection {
    fn send(&mut self) -> Result<(), Failure> {
        self.socket.get_mut().write_all(&self.requests)?;
        self.requests.clear();
        Ok(())
    }

    /// Adds the events of one response to the totals, and returns their number.
    fn receive(&mut self) -> Result<usize, Failure> {
        self.line.clear();
        if self.socket.read_line(&mut self.line)? == 0 {
            return Err("the bare server closed the connection".into());
        }
        let before = self.totals.events;
        for event in self.line.trim_end().split_terminator('\t') {
            self.totals.add(Some(EVENT_TYPE), event.as_bytes())?;
        }
        Ok(self.totals.events - before)
    }

    fn commands(&mut self, kind: &str, aggregates: &[&str]) -> Result<(), Failure> {
        for aggregate in aggregates {
            writeln!(self.requests, "read {kind} {aggregate}")?;
        }
        self.send()?;
        for aggregate in aggregates {
            let event = String::from_utf8(body(aggregate.parse()?, self.receive()?)?)?;
            writeln!(self.requests, "append {kind} {aggregate} {event}")?;
        }
        self.send()?;
        aggregates.iter().try_for_each(|_| self.receive().map(drop))
    }

    fn catch_up(&mut self, events: usize) -> Result<(), Failure> {
        writeln!(self.requests, "catch-up")?;
        self.send()?;
        while self.totals.events < events {
            self.receive()?;
        }
        Ok(())
    }
}

/// Responds to standard input like the other services.
pub fn client() -> Result<(), Failure> {
    let mut input = std::io::stdin().lines();
    let line = input.next().transpose()?.unwrap_or_default();
    let socket = TcpStream::connect(line.split(' ').nth(1).ok_or("expected an address")?)?;
    socket.set_nodelay(true)?;
    let socket = BufReader::with_capacity(BUFFER_BYTES, socket);
    let mut bare = Connection { socket, requests: Vec::new(), line, totals: Totals::default() };
    println!("0");
    for line in input {
        let line = line?;
        match &line.split(' ').collect::<Vec<_>>()[..] {
            ["catch-up", events] => bare.catch_up(events.parse()?)?,
            [kind, callers, all @ ..] => {
                all.chunks(callers.parse()?).try_for_each(|group| bare.commands(kind, group))?;
            }
            _ => return Err(format!("unexpected line {line:?}").into()),
        }
        let Totals { events, amount } = std::mem::take(&mut bare.totals);
        println!("{events} {amount}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only appends and audited reads sync, and requests that arrive together share the sync.
    #[test]
    fn syncs_as_often_as_a_database_must() {
        let mut store = Store::new(2).unwrap();
        for (requests, expected_syncs, events) in [
            ("read id 1\n", 0, EVENTS),
            ("append id 0 {}\nappend id 1 {}\n", 1, 0),
            ("read name 1\n", 0, EVENTS + 1),
            ("read phi 0\nread phi 1\n", 1, 2 * EVENTS),
            ("catch-up\n", 0, 2 * EVENTS),
        ] {
            let (mut output, mut syncs) = (Vec::new(), 0);
            let sync = || {
                syncs += 1;
                Ok(())
            };
            store.serve(requests.as_bytes(), &mut output, sync).unwrap();
            let found = String::from_utf8(output).unwrap().matches('{').count();
            assert_eq!((syncs, found), (expected_syncs, events), "{requests}");
        }
    }
}
