//! Runs parts concurrently, each in a process with its own log and deadline, and shows progress.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use super::parts::Part;
use crate::counts::Counts;
use crate::{files, process, rust};

/// The longest time without output.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

/// How much of a failed part's log is shown.
const SHOWN_LINES: usize = 300;

/// What happened to a part.
pub struct Outcome {
    pub part: &'static Part,
    pub counts: Counts,
    pub time: Duration,
    pub passed: bool,
    pub log: PathBuf,
}

enum Event {
    Line(String),
    Exit(Result<bool, String>),
}

struct Running {
    part: &'static Part,
    start: Instant,
    counts: Counts,
    last_line: String,
}

/// Runs every part, also after a failure, `jobs` at a time. With one job all output is shown.
pub fn run(mut waiting: Vec<(&'static Part, Command)>, jobs: usize, logs: &Path) -> Vec<Outcome> {
    let (start, total) = (Instant::now(), waiting.len());
    let log_of = |part: &Part| logs.join(part.name).with_extension("log");
    let (sender, events) = mpsc::channel();
    let (mut running, mut done) = (Vec::<Running>::new(), Vec::new());
    // The first part has the compiler to itself until it reports, so that results appear early.
    let (mut slots, mut last_output) = (1, start);
    while done.len() < total {
        let say = |text: String| println!("[{}] {text}", clock(start.elapsed()));
        while running.len() < slots
            && let Some(at) = waiting
                .iter()
                .position(|(part, _)| running.iter().all(|other| !part.conflicts(other.part)))
        {
            let (part, command) = waiting.remove(at);
            say(format!("{} started: {}", part.name, part.about));
            let (sender, log) = (sender.clone(), log_of(part));
            std::thread::spawn(move || {
                let send = |event| drop(sender.send((part.name, event)));
                send(Event::Exit(follow(part, command, &log, |l| send(Event::Line(l.into())))));
            });
            let (counts, last_line) = Default::default();
            running.push(Running { part, start: Instant::now(), counts, last_line });
        }
        if last_output.elapsed() >= PROGRESS_INTERVAL {
            running.iter().for_each(|r| say(format!("{} ... {:.70}", r.part.name, r.last_line)));
            last_output = Instant::now();
        }
        let Ok((name, event)) = events.recv_timeout(Duration::from_secs(1)) else { continue };
        let Some(at) = running.iter().position(|r| r.part.name == name) else { continue };
        match event {
            Event::Line(line) => {
                let counts = Counts::parse(&line).filter(|counts| *counts != Counts::default());
                let is_report = line.starts_with("FAIL") || line.starts_with(rust::OVER_BUDGET);
                if counts.is_some() || jobs == 1 || is_report {
                    println!("{line}");
                    (slots, last_output) = (jobs, Instant::now());
                } else if !line.trim().is_empty() {
                    running[at].last_line = line.trim().into();
                }
                running[at].counts += counts.unwrap_or_default();
            }
            Event::Exit(result) => {
                let Running { part, start, counts, .. } = running.remove(at);
                let (passed, time, log) = (result == Ok(true), start.elapsed(), log_of(part));
                if !passed && jobs > 1 {
                    show_end(&log);
                }
                result.err().into_iter().for_each(say);
                done.push(Outcome { part, counts, time, passed, log });
                let word = if passed { "passed" } else { "FAILED" };
                say(format!("{name} {word} in {} ({} of {total} done)", clock(time), done.len()));
                slots = jobs;
            }
        }
    }
    done
}

fn follow(
    part: &Part,
    mut command: Command,
    log: &Path,
    each: impl FnMut(&str),
) -> Result<bool, String> {
    files::write(log, "")?;
    let open = || File::options().append(true).open(log).map_err(files::named(log));
    command.stdin(Stdio::null()).stdout(open()?).stderr(open()?);
    // Escape sequences would hide the summary lines.
    command.env("NO_COLOR", "1").env("CARGO_TERM_COLOR", "never").env_remove("FORCE_COLOR");
    process::follow(&mut command, log, part.tier.limit(), each)
}

fn show_end(log: &Path) {
    let bytes = files::read_bytes(log).unwrap_or_else(String::into_bytes);
    let text = String::from_utf8_lossy(&bytes);
    println!("--- the end of {}", log.display());
    for line in text.lines().skip(text.lines().count().saturating_sub(SHOWN_LINES)) {
        println!("  | {line}");
    }
}

/// Minutes and seconds.
pub fn clock(time: Duration) -> String {
    format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}

#[cfg(all(test, unix))]
mod tests {
    use super::super::parts::named;
    use super::*;

    /// A failure stops no other part, and each part keeps its own counts and log.
    #[test]
    fn reports_each_part() {
        let logs = tempfile::tempdir().unwrap();
        let part = |name, script| (named(name).unwrap(), process::command("sh", ["-c", script]));
        let parts = vec![
            part("go", "echo '1 passed, 2 failed' >&2; exit 1"),
            part("c", "echo '3 passed'; printf '4 passed'"),
        ];
        let mut done = run(parts, 2, logs.path());
        done.sort_by_key(|outcome| outcome.part.name);
        let results: Vec<_> = done.iter().map(|o| (o.passed, o.counts.passed)).collect();
        assert_eq!(results, [(true, 7), (false, 1)]);
        assert_eq!(files::read(&done[1].log).unwrap(), "1 passed, 2 failed\n");
    }
}
