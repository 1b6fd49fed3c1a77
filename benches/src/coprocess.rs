//! A child process that answers each input line with a line of figures, so that programs can be
//! measured in turn.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::{Failure, stats};

const RESPONSE_TIMEOUT: Timespec = Timespec { tv_sec: 120, tv_nsec: 0 };
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A running program; dropping it closes its input, which ends the program.
pub struct Coprocess {
    name: String,
    child: Child,
    input: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
}

impl Coprocess {
    /// Starts a program; single spaces separate its arguments.
    pub fn start(program: &str) -> Result<Coprocess, Failure> {
        Coprocess::start_with(program, &[])
    }

    /// The same with additional environment variables.
    pub fn start_with(program: &str, environment: &[(&str, &str)]) -> Result<Coprocess, Failure> {
        let mut words = program.split(' ');
        let mut command = Command::new(words.next().unwrap_or_default());
        command.args(words).stdin(Stdio::piped()).stdout(Stdio::piped());
        command.envs(environment.iter().copied());
        let mut child = command.spawn().map_err(|error| format!("{program}: {error}"))?;
        let input = child.stdin.take();
        let output = child.stdout.take().ok_or("the program has no standard output")?;
        Ok(Coprocess { name: program.into(), child, input, output: BufReader::new(output) })
    }

    /// Sends a line and returns the figures of the answer.
    pub fn request(&mut self, line: &str) -> Result<Vec<f64>, Failure> {
        if let Some(input) = &mut self.input {
            writeln!(input, "{line}")
                .and_then(|()| input.flush())
                .map_err(|e| format!("{}: {line}: {e}", self.name))?;
        }
        let mut ready = [PollFd::new(self.output.get_ref(), PollFlags::IN)];
        if self.output.buffer().is_empty() && poll(&mut ready, Some(&RESPONSE_TIMEOUT))? == 0 {
            self.child.kill()?;
            return Err(format!("{}: the response to {line:?} timed out", self.name).into());
        }
        let mut answer = String::new();
        self.output.read_line(&mut answer)?;
        let figures = answer.split_whitespace().map(str::parse).collect::<Result<Vec<f64>, _>>();
        match figures {
            Ok(figures) if !figures.is_empty() => Ok(figures),
            _ => Err(format!("{}: unexpected answer to {line:?}: {answer:?}", self.name).into()),
        }
    }

    /// Sends a line whose response must be exactly `N` finite figures.
    pub fn figures<const N: usize>(&mut self, line: &str) -> Result<[f64; N], Failure> {
        let figures = self.request(line)?;
        match figures[..].try_into() {
            Ok(exact) if figures.iter().all(|figure| figure.is_finite()) => Ok(exact),
            _ => Err(format!("{}: unexpected response to {line:?}: {figures:?}", self.name).into()),
        }
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Its resident memory in MB.
    pub fn resident_mb(&self) -> Result<f64, Failure> {
        Ok(stats::resident_bytes(self.pid())? / 1e6)
    }
}

impl Drop for Coprocess {
    fn drop(&mut self) {
        drop(self.input.take());
        let start = Instant::now();
        while matches!(self.child.try_wait(), Ok(None)) && start.elapsed() < EXIT_TIMEOUT {
            std::thread::sleep(Duration::from_millis(1));
        }
        // Usually, the program has exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
