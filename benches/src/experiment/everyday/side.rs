//! Runs and times a service.

use std::time::Instant;

use super::turns::Turn;
use crate::Failure;
use crate::coprocess::Coprocess;
use crate::cpu::CpuTimer;
use crate::server::TOKEN;

/// A language's program and the servers that it is connected to.
pub struct Side {
    program: Coprocess,
    server_pids: Vec<u32>,
}

impl Side {
    pub fn open(program: &str, address: &str, server_pid: u32) -> Result<Side, Failure> {
        Side::open_replicated(program, address, &[server_pid])
    }

    /// Like [`Side::open`], but the server's CPU time is the sum over several servers.
    pub fn open_replicated(program: &str, address: &str, pids: &[u32]) -> Result<Side, Failure> {
        let mut program = Coprocess::start(program)?;
        program.request(&format!("open {address} {TOKEN}"))?;
        Ok(Side { program, server_pids: pids.into() })
    }

    /// Makes the program load a turn's aggregates, so that its commands need not.
    pub fn keep_states(&mut self, turn: &Turn) -> Result<(), Failure> {
        self.program.request(&format!("keep {}", turn.line)).map(drop)
    }

    /// Like [`Side::measure`], followed by the server's read calls and its KB from the disk.
    pub fn measure_with_reads(&mut self, turn: &Turn) -> Result<[f64; 5], Failure> {
        let server = CpuTimer::start_all(&self.server_pids)?;
        let counters = || ["syscr", "read_bytes"].map(|counter| server.io(counter) as f64);
        let (before, [time, client, cpu], after) = (counters(), self.measure(turn)?, counters());
        let [calls, bytes] = [0, 1].map(|at| (after[at] - before[at]) / turn.count as f64);
        Ok([time, client, cpu, calls, bytes / 1e3])
    }

    /// Returns the elapsed time, client CPU time and server CPU time, in µs per command.
    pub fn measure(&mut self, turn: &Turn) -> Result<[f64; 3], Failure> {
        let server = CpuTimer::start_all(&self.server_pids)?;
        let client = CpuTimer::start(self.program.pid())?;
        let start = Instant::now();
        let found = self.program.figures(&turn.line)?;
        let spent = [start.elapsed(), client.elapsed(), server.elapsed()];
        let expected = [turn.expected.events as f64, turn.expected.amount as f64];
        if found != expected {
            return Err(format!("the events and their sum are {found:?}, not {expected:?}").into());
        }
        Ok(spent.map(|time| time.as_secs_f64() * 1e6 / turn.count as f64))
    }
}
