//! Runs an SDK's driver, and exchanges one line of JSON with it for each call.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value as Json, json};
use xtask_launcher::deadline;

use super::values::{abbreviated, float, integer, number};
use crate::process::shown;

/// Larger integers do not survive a JSON library that reads numbers as floats.
const MAX_SAFE_INTEGER: i128 = (1 << 53) - 1;

/// The fields of a call's result, or those of the SDK's error.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Response {
    Result(Vec<Json>),
    Error(Vec<Json>),
}

/// A driver starts at its first call, and again after it has broken down.
pub struct Driver {
    command: Command,
    rounds_integers: bool,
    limit: Duration,
    process: Option<Process>,
    /// How often it has crashed, timed out or written something other than a response.
    pub breakdowns: u32,
}

/// A thread uses the pipes, because both reading and writing block if the driver hangs.
struct Process {
    child: Child,
    requests: Sender<String>,
    responses: Receiver<String>,
}

impl Driver {
    /// `limit` is the time limit for each response.
    pub fn new(command: Command, rounds_integers: bool, limit: Duration) -> Driver {
        Driver { command, rounds_integers, limit, process: None, breakdowns: 0 }
    }

    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Performs a call. After an error, the driver has stopped and its handles are gone.
    pub fn call(&mut self, operation: &str, arguments: &Json) -> Result<Response, String> {
        let mut request = json!({ "op": operation, "args": arguments });
        if self.rounds_integers {
            quote_large_integers(&mut request);
        }
        self.exchange(format!("{request}\n")).inspect_err(|_| {
            self.breakdowns += 1;
            self.kill();
        })
    }

    /// Closes the driver's input, after which it must exit successfully.
    pub fn finish(&mut self) -> Result<(), String> {
        let Some(Process { mut child, requests, .. }) = self.process.take() else { return Ok(()) };
        drop(requests);
        match deadline::wait(&mut child, self.limit, || ()) {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(format!("the driver exited with {status}")),
            Err(error) => Err(format!("the driver {error}")),
        }
    }

    fn exchange(&mut self, request: String) -> Result<Response, String> {
        let process = match &mut self.process {
            Some(process) => process,
            none => none.insert(start(&mut self.command)?),
        };
        // If the thread has ended, receiving fails too.
        let _ = process.requests.send(request);
        let line = match process.responses.recv_timeout(self.limit) {
            Ok(line) => line,
            Err(RecvTimeoutError::Timeout) => return Err("the driver did not respond".into()),
            Err(RecvTimeoutError::Disconnected) => {
                return self.finish().and(Err("the driver exited without a response".into()));
            }
        };
        let invalid = |e: String| format!("invalid response {}: {e}", abbreviated(&line));
        let mut response = serde_json::from_str(&line).map_err(|e| invalid(e.to_string()))?;
        let (Response::Result(fields) | Response::Error(fields)) = &mut response;
        fields.iter_mut().try_for_each(parse_numbers).map_err(invalid)?;
        Ok(response)
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // The error only says that it was killed.
            let _ = deadline::wait(&mut process.child, Duration::ZERO, || ());
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.kill();
    }
}

fn start(command: &mut Command) -> Result<Process, String> {
    let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut child = child.map_err(|e| format!("{}: {e}", shown(command)))?;
    let (mut input, output) = child.stdin.take().zip(child.stdout.take()).ok_or("no pipes")?;
    let (requests, pending) = mpsc::channel::<String>();
    let (received, responses) = mpsc::channel();
    std::thread::spawn(move || -> Option<()> {
        let mut lines = BufReader::new(output).lines();
        loop {
            input.write_all(pending.recv().ok()?.as_bytes()).ok()?;
            received.send(lines.next()?.ok()?).ok()?;
        }
    });
    Ok(Process { child, requests, responses })
}

fn quote_large_integers(value: &mut Json) {
    match value {
        Json::Array(items) => items.iter_mut().for_each(quote_large_integers),
        Json::Object(map) => map.values_mut().for_each(quote_large_integers),
        _ if integer(value).is_some_and(|n| n.abs() > MAX_SAFE_INTEGER) => {
            *value = json!({ "int": value.to_string() });
        }
        _ => {}
    }
}

/// Gives each number a single form, so that results can be compared for equality.
fn parse_numbers(value: &mut Json) -> Result<(), String> {
    let parsed = match value {
        Json::Array(items) => return items.iter_mut().try_for_each(parse_numbers),
        Json::Object(form) => match form.iter().next().filter(|_| form.len() == 1) {
            Some((key, Json::String(text))) if key == "int" => text.parse().ok().and_then(number),
            Some((key, Json::String(text))) if key == "float" => text.parse().ok().map(float),
            Some((key, Json::String(_))) if key == "hex" => return Ok(()),
            _ => None,
        },
        _ => return Ok(()),
    };
    *value = parsed.ok_or_else(|| format!("{} is not a value", abbreviated(value)))?;
    Ok(())
}
