//! Clients in several languages append to and read one stream while the server is killed and the
//! network cut; `reliability/history` checks what they were answered.

use std::path::PathBuf;
use std::time::Duration;

use kimberlite_client::DataClass;

use crate::callers::{Caller, History, Programs};
use crate::history_client::connect;
use crate::proxy::Proxy;
use crate::random::Random;
use crate::server::{Server, TOKEN};
use crate::storm::{Fault, inject};
use crate::workers;

const FAULTS: [Fault; 4] = [Fault::Kill, Fault::Cut, Fault::CutInside, Fault::Pause];
const TIMEOUT_MS: u64 = 20_000;

/// The options of a history test.
#[derive(clap::Args)]
pub struct HistoryTest {
    #[command(flatten)]
    programs: Programs,
    /// The folder for the server's data and for the history.
    #[arg(long)]
    folder: PathBuf,
    /// The seed for what the clients and the faults choose.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The number of calls per client.
    #[arg(long, default_value_t = 300)]
    calls: u64,
}

/// Runs the clients under faults, and returns the verdict.
pub fn run(test: &HistoryTest) -> Result<String, String> {
    let mut random = Random::new(test.seed);
    let mut server = Server::start(&test.programs.server, &test.folder)?;
    let proxy = Proxy::start(server.address()).map_err(|e| e.to_string())?;
    let address = proxy.address().to_string();
    let client = connect(&address, TOKEN, TIMEOUT_MS).map_err(|e| e.to_string())?;
    let stream =
        workers::create(&client, "history", DataClass::NonPhi).map_err(|e| e.to_string())?;
    let start = |command: &String| Caller::start(command, &address, stream, TIMEOUT_MS);
    let callers = test.programs.clients.iter().map(start).collect::<Result<Vec<_>, _>>()?;
    let (history, mut faults) = (&History::new(), 0);
    std::thread::scope(|threads| {
        let mut running = Vec::new();
        for (number, caller) in callers.into_iter().enumerate() {
            let (random, next) = (random.split(), |calls, _: &mut Random| calls < test.calls);
            running.push(threads.spawn(move || caller.run(number, history, random, next)));
        }
        while !running.iter().all(|thread| thread.is_finished()) {
            inject(&mut server, &proxy, *random.pick(&FAULTS), &mut random)?;
            faults += 1;
            std::thread::sleep(Duration::from_millis(random.between(100, 400)));
        }
        running.into_iter().try_for_each(|thread| thread.join().map_err(|_| "a thread panicked")?)
    })?;
    let verdict = history.judge(&test.programs.judge, &test.folder, &client, stream);
    Ok(format!("{faults} faults; {}", verdict.map_err(|e| format!("seed {}: {e}", test.seed))?))
}
