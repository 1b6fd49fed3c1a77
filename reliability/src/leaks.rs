//! Checks that clients in every language and the server leak nothing: after a warm-up, calls and
//! connects may not increase memory, open files or threads.
//!
//! The client programs report their measuring points and wait; they and the server are measured
//! from outside.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use crate::server::{Server, TOKEN, memory_of};

/// The growth of resident memory that is always allowed, from the second quarter of a phase to its
/// last.
const MAX_GROWTH_PERCENT: u64 = 2;
/// The number of additional files and threads allowed to a process with a log: appends add a file
/// for each segment and footer, and concurrent statements add threads.
const EXTRA_FILES_OR_THREADS: usize = 8;
/// The time that threads and files have to disappear after the last call.
const SETTLING: Duration = Duration::from_secs(2);

/// The options of the leak test.
#[derive(clap::Args)]
pub struct LeakTest {
    /// The program `kimberlite-server`; without it, only the embedded database is tested.
    #[arg(long = "server")]
    pub program: Option<PathBuf>,
    /// The folder for data.
    #[arg(long)]
    pub folder: PathBuf,
    /// Name and command of each client program, as NAME=COMMAND.
    #[arg(long = "client", required = true)]
    pub clients: Vec<String>,
    /// The number of calls per program.
    #[arg(long, default_value_t = 100_000)]
    pub calls: u64,
    /// The number of connects per program.
    #[arg(long, default_value_t = 1_000)]
    pub connects: u64,
    /// The allowed growth of resident memory in KiB, from the second quarter of a phase to its
    /// last. Allocators keep and return pages by the MiB; 2,048 KiB over half of 100,000 calls are
    /// 42 bytes per call.
    #[arg(long, default_value_t = 2_048)]
    pub more_kib: u64,
}

/// What a process uses at one measuring point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ResourceUsage {
    resident_kib: u64,
    files: usize,
    threads: usize,
}

impl ResourceUsage {
    fn at(process: u32) -> ResourceUsage {
        let count = |of| {
            std::fs::read_dir(format!("/proc/{process}/{of}")).map_or(0, std::iter::Iterator::count)
        };
        let resident_kib = memory_of(process, "VmRSS");
        ResourceUsage { resident_kib, files: count("fd"), threads: count("task") }
    }
}

/// The measurements of one phase.
struct Phase {
    name: String,
    client: Vec<ResourceUsage>,
    server: Vec<ResourceUsage>,
}

/// Runs every program with both backends and prints a table; fails if something grew.
pub fn run(test: &LeakTest) -> Result<String, String> {
    println!(
        "| program | backend | phase | process | MiB after warm-up, middle, end | files | threads |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- |");
    let mut grown = Vec::new();
    for client in &test.clients {
        let (name, command) = client.split_once('=').ok_or("--client NAME=COMMAND")?;
        for backend in ["server", "embedded"] {
            let Some(phases) = observe(test, name, command, backend)? else { continue };
            for phase in &phases {
                let samples = [("client", &phase.client), ("server", &phase.server)];
                for (process, samples) in
                    samples.into_iter().filter(|(_, samples)| !samples.is_empty())
                {
                    println!(
                        "| {name} | {backend} | {} | {process} | {} |",
                        phase.name,
                        summary(samples)
                    );
                    let has_log = backend == "embedded" || process == "server";
                    let more = if has_log { EXTRA_FILES_OR_THREADS } else { 0 };
                    if let Err(e) = check(samples, test.more_kib, more) {
                        grown.push(format!("{name}, {backend}, {}, {process}: {e}", phase.name));
                    }
                }
            }
        }
    }
    match grown.is_empty() {
        true => Ok(format!("{} calls and {} connects each: no growth", test.calls, test.connects)),
        false => Err(grown.join("\n")),
    }
}

/// Runs one program with one backend; returns nothing if there is no server to test.
fn observe(
    test: &LeakTest,
    name: &str,
    command: &str,
    backend: &str,
) -> Result<Option<Vec<Phase>>, String> {
    let folder = test.folder.join(format!("{name}-{backend}"));
    let server = match (backend, &test.program) {
        ("server", None) => return Ok(None),
        ("server", Some(program)) => Some(Server::start(program, &folder)?),
        _ => None,
    };
    std::fs::create_dir_all(&folder).map_err(|e| format!("{}: {e}", folder.display()))?;
    let (address, unreachable) = match &server {
        // Nothing listens on port 1, so connecting fails at once.
        Some(server) => (server.address().to_string(), "127.0.0.1:1".to_string()),
        None => {
            let file = folder.join("no-folder");
            std::fs::write(&file, "").map_err(|e| format!("{}: {e}", file.display()))?;
            let address = format!("embedded:{}", folder.join("data").display());
            (address, format!("embedded:{}", file.display()))
        }
    };
    let mut words = command.split_whitespace();
    let mut child = Command::new(words.next().ok_or("a client's command is empty")?)
        .args(words)
        .args([&address, &unreachable, TOKEN])
        .args([test.calls.to_string(), test.connects.to_string()])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|e| format!("{command}: {e}"))?;
    let process = server.as_ref().map(Server::process);
    let phases = collect(&mut child, process).map_err(|e| format!("{name}, {backend}: {e}"));
    if phases.is_err() {
        // The program may have ended already.
        let _ = child.kill();
    }
    let status = child.wait().map_err(|e| e.to_string())?;
    match phases {
        Ok(_) if !status.success() => Err(format!("{name}, {backend}: {status}")),
        phases => phases.map(Some),
    }
}

/// Measures a program at its measuring points until it ends.
fn collect(child: &mut Child, server: Option<u32>) -> Result<Vec<Phase>, String> {
    let mut phases: Vec<Phase> = Vec::new();
    let output: ChildStdout = child.stdout.take().ok_or("the program has no standard output")?;
    let mut answer = child.stdin.take().ok_or("the program has no standard input")?;
    for line in BufReader::new(output).lines() {
        let line = line.map_err(|e| e.to_string())?;
        let name =
            line.strip_prefix("mark ").ok_or_else(|| format!("unexpected output {line:?}"))?;
        if phases.last().is_none_or(|phase| phase.name != name) {
            phases.push(Phase { name: name.into(), client: Vec::new(), server: Vec::new() });
        }
        let Some(phase) = phases.last_mut() else { continue };
        phase.client.push(settled(child.id(), &phase.client));
        if let Some(server) = server {
            phase.server.push(settled(server, &phase.server));
        }
        writeln!(answer, "go on").map_err(|e| e.to_string())?;
    }
    match phases.iter().map(|phase| phase.name.as_str()).collect::<Vec<_>>()[..] {
        ["calls", "connects"] => Ok(phases),
        _ => Err("the program ended before its last phase".to_string()),
    }
}

/// Measures once the numbers of files and threads are no higher than before, or after a while: what
/// a call leaves behind is cleaned up in the background.
fn settled(process: u32, before: &[ResourceUsage]) -> ResourceUsage {
    let start = Instant::now();
    let files = before.iter().map(|sample| sample.files).max().unwrap_or(usize::MAX);
    let threads = before.iter().map(|sample| sample.threads).max().unwrap_or(usize::MAX);
    loop {
        let sample = ResourceUsage::at(process);
        if (sample.files <= files && sample.threads <= threads) || start.elapsed() > SETTLING {
            return sample;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn median(samples: &[ResourceUsage]) -> u64 {
    let mut sorted: Vec<u64> = samples.iter().map(|sample| sample.resident_kib).collect();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied().unwrap_or(0)
}

/// The second and the last quarter of the samples.
fn quarters(samples: &[ResourceUsage]) -> (&[ResourceUsage], &[ResourceUsage]) {
    let quarter = samples.len() / 4;
    (&samples[quarter..2 * quarter], &samples[samples.len() - quarter..])
}

/// Fails if memory grew, or if there are more files or threads at the end than at any time in the
/// first half, in which pools may still start threads.
fn check(samples: &[ResourceUsage], more_kib: u64, more: usize) -> Result<(), String> {
    let Some(last) = samples.last().filter(|_| samples.len() >= 8) else {
        return Err(format!("{} samples are too few to judge", samples.len()));
    };
    let (before, after) = quarters(samples);
    let (before, after) = (median(before), median(after));
    if after > before + more_kib.max(before * MAX_GROWTH_PERCENT / 100) {
        return Err(format!("memory grows: from {before} KiB to {after} KiB"));
    }
    let first_half = &samples[..samples.len() / 2];
    let most = |of: fn(&ResourceUsage) -> usize| first_half.iter().map(of).max().unwrap_or(0);
    let (files, threads) =
        (most(|sample| sample.files) + more, most(|sample| sample.threads) + more);
    if last.files > files || last.threads > threads {
        return Err(format!(
            "files: {} at the end, at most {files} allowed; threads: {} at the end, at most \
             {threads} allowed",
            last.files, last.threads
        ));
    }
    Ok(())
}

fn summary(samples: &[ResourceUsage]) -> String {
    let mib = |kib: u64| kib as f64 / 1024.0;
    let (Some(first), Some(last)) = (samples.first(), samples.last()) else { return String::new() };
    let (before, after) = quarters(samples);
    format!(
        "{:.1}, {:.1}, {:.1} | {} then {} | {} then {}",
        mib(first.resident_kib),
        mib(median(before)),
        mib(median(after)),
        first.files,
        last.files,
        first.threads,
        last.threads
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(at: impl Fn(u64) -> (u64, usize, usize)) -> Vec<ResourceUsage> {
        let sample =
            |(resident_kib, files, threads)| ResourceUsage { resident_kib, files, threads };
        (0..=20).map(|number| sample(at(number))).collect()
    }

    /// Fluctuations and early growth pass. Memory, files or threads that grow until the end fail,
    /// and so does a run with too few samples.
    #[test]
    fn growth_is_found() {
        check(&samples(|n| (10_000 + n * 397 % 900, 9, 3)), 1024, 0).unwrap();
        check(&samples(|n| (10_000 + n.min(5) * 2_000, 9, 3 + n.min(3) as usize)), 1024, 0)
            .unwrap();
        check(&samples(|n| (10_000 + n * 50, 9, 3)), 1024, 0).unwrap();
        let memory = check(&samples(|n| (10_000 + n * 120, 9, 3)), 1024, 0).unwrap_err();
        assert!(memory.contains("memory grows"), "{memory}");
        let files = check(&samples(|n| (10_000, 9 + n as usize, 3)), 1024, 0).unwrap_err();
        assert!(files.contains("files"), "{files}");
        let threads = check(&samples(|n| (10_000, 9, 3 + n as usize / 10)), 1024, 0).unwrap_err();
        assert!(threads.contains("threads"), "{threads}");
        assert!(check(&samples(|_| (1, 1, 1))[..5], 1024, 0).unwrap_err().contains("too few"));
    }
}
