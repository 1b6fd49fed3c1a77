//! Runs other programs. Each has a time limit, and an error names the command that failed.

use std::borrow::BorrowMut;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tempfile::NamedTempFile;
pub use xshell;
use xtask_launcher::deadline;
pub use xtask_launcher::deadline::DEFAULT_LIMIT;
pub use xtask_launcher::target;

/// The words of a line, as xshell splits it: `{name}` is a variable, which stays one word whatever
/// it holds, and `{names...}` a list of words. No shell runs.
#[macro_export]
macro_rules! words {
    ($line:literal) => {{
        let shell = $crate::process::xshell::Shell::new().expect("the current folder exists");
        $crate::process::words_of(&$crate::process::xshell::cmd!(shell, $line).into())
    }};
}

/// The [`command`] that a line of [`words!`] spells.
#[macro_export]
macro_rules! cmd {
    ($line:literal) => {{
        let words = $crate::process::words!($line);
        $crate::process::command(&words[0], &words[1..])
    }};
}

pub use {cmd, words};

/// The program and its arguments.
pub fn words_of(command: &Command) -> Vec<OsString> {
    std::iter::once(command.get_program()).chain(command.get_args()).map(OsString::from).collect()
}

/// A command with its arguments.
pub fn command(program: impl AsRef<OsStr>, arguments: impl Arguments) -> Command {
    let mut command = Command::new(program);
    command.args(arguments);
    command
}

/// A list of texts or paths.
pub trait Arguments: IntoIterator<Item: AsRef<OsStr>> {}
impl<T: IntoIterator<Item: AsRef<OsStr>>> Arguments for T {}

/// Cargo, as the one that runs this program, in the repository.
pub fn cargo(root: &Path, arguments: impl Arguments) -> Command {
    cargo_at(xtask_launcher::cargo_program(), root, arguments)
}

/// The Cargo of any toolchain, in the repository.
pub fn cargo_at(program: impl AsRef<OsStr>, root: &Path, arguments: impl Arguments) -> Command {
    let mut cargo = xtask_launcher::cargo(program, root);
    cargo.args(arguments);
    cargo
}

/// The same command once more, to be run with further arguments.
pub fn again(first: &Command) -> Command {
    with_program(first, first.get_program())
}

/// The arguments, variables and folder of a command, for another program.
pub fn with_program(first: &Command, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.args(first.get_args());
    for (name, value) in first.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    if let Some(folder) = first.get_current_dir() {
        command.current_dir(folder);
    }
    command
}

/// What a value is called on the command line.
pub fn name_of(value: &impl clap::ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_string()).unwrap_or_default()
}

/// The values that the command line names, or all where it names none.
pub fn or_all<T: clap::ValueEnum>(named: &[T]) -> &[T] {
    if named.is_empty() { T::value_variants() } else { named }
}

/// How a user would type it.
pub fn shown(command: &Command) -> String {
    let program = Path::new(command.get_program());
    let program = program.file_name().unwrap_or(command.get_program()).to_string_lossy();
    let words = command.get_args().map(|word| {
        let word = word.to_string_lossy();
        if word.contains(' ') { format!("'{word}'") } else { word.into_owned() }
    });
    std::iter::once(program.into_owned()).chain(words).collect::<Vec<_>>().join(" ")
}

/// Runs it with its output visible.
pub fn run(command: impl BorrowMut<Command>) -> Result<(), String> {
    run_within(command, DEFAULT_LIMIT)
}

/// The same with another time limit.
pub fn run_within(mut command: impl BorrowMut<Command>, limit: Duration) -> Result<(), String> {
    let command = command.borrow_mut();
    let status = status(command, limit)?;
    if status.success() { Ok(()) } else { Err(format!("{} failed with {status}", shown(command))) }
}

/// Runs it and returns its exit status. Exceeding the limit is an error.
pub fn status(command: &mut Command, limit: Duration) -> Result<ExitStatus, String> {
    let status = command.spawn().and_then(|mut child| deadline::wait(&mut child, limit, || ()));
    status.map_err(|e| format!("{}: {e}", shown(command)))
}

/// Runs a command that writes to `log`, and passes on each line as it appears there. Returns whether
/// it succeeded.
pub fn follow(
    command: &mut Command,
    log: &Path,
    limit: Duration,
    mut each: impl FnMut(&str),
) -> Result<bool, String> {
    let name = shown(command);
    let failed = |error: io::Error| format!("{name}: {error}");
    let (mut log, mut line) = (BufReader::new(File::open(log).map_err(failed)?), Vec::new());
    let mut drain = |has_exited: bool| {
        while log.read_until(b'\n', &mut line).is_ok()
            && (line.ends_with(b"\n") || (has_exited && !line.is_empty()))
        {
            each(String::from_utf8_lossy(&line).trim_end_matches(['\r', '\n']));
            line.clear();
        }
    };
    let status = deadline::wait(&mut command.spawn().map_err(failed)?, limit, || drain(false));
    drain(true);
    Ok(status.map_err(failed)?.success())
}

/// A file with these bytes, and a handle for a child. A pipe would block its reader for as long as
/// any process that the child left behind keeps it open.
fn stream(bytes: &[u8]) -> Result<(NamedTempFile, File), String> {
    let create = || {
        let file = NamedTempFile::new()?;
        std::fs::write(&file, bytes)?;
        File::options().read(true).append(true).open(&file).map(|handle| (file, handle))
    };
    create().map_err(|e| format!("cannot create a temporary file: {e}"))
}

/// Runs it and passes on each line of its output; its errors stay visible. Returns whether it
/// succeeded.
pub fn lines(
    command: &mut Command,
    limit: Duration,
    each: impl FnMut(&str),
) -> Result<bool, String> {
    let (output, handle) = stream(b"")?;
    follow(command.stdin(Stdio::null()).stdout(handle), output.path(), limit, each)
}

/// Runs it and returns what it printed, whatever its exit code; its errors stay visible.
pub fn output(command: &mut Command) -> Result<(bool, String), String> {
    let mut text = String::new();
    let succeeded = lines(command, DEFAULT_LIMIT, |line| text.extend([line, "\n"]))?;
    Ok((succeeded, text))
}

/// Runs it silently and returns its output, which also appears in the error.
pub fn quiet(mut command: impl BorrowMut<Command>) -> Result<String, String> {
    captured(command.borrow_mut(), b"", DEFAULT_LIMIT)
}

/// The same with standard input, which passes through a temporary file, and a time limit.
pub fn captured(command: &mut Command, input: &[u8], limit: Duration) -> Result<String, String> {
    capture(command, input, |command| run_within(command, limit))
}

/// Like [`quiet`], but also returns the CPU time as last sampled, at most 0.1 s before the exit.
pub fn metered(command: &mut Command, limit: Duration) -> (Result<String, String>, Duration) {
    let mut cpu = Duration::ZERO;
    let output = capture(command, b"", |command| {
        let status = command.spawn().and_then(|mut child| {
            let id = child.id();
            deadline::wait(&mut child, limit, || cpu = cpu_time(id).unwrap_or(cpu))
        });
        match status.map_err(|e| format!("{}: {e}", shown(command)))? {
            status if status.success() => Ok(()),
            status => Err(format!("{} failed with {status}", shown(command))),
        }
    });
    (output, cpu)
}

/// The CPU time of a process and of the children that it has waited for. Only Linux reports it.
pub fn cpu_time(id: u32) -> Option<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
    // Fields 14 to 17 count hundredths of a second. The second field is a name in parentheses.
    let fields = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(4);
    let ticks: Option<u64> = fields.map(|field| field.parse::<u64>().ok()).sum();
    Some(Duration::from_millis(10 * ticks?))
}

fn capture(
    command: &mut Command,
    input: &[u8],
    run: impl FnOnce(&mut Command) -> Result<(), String>,
) -> Result<String, String> {
    let (input, output, errors) = (stream(input)?, stream(b"")?, stream(b"")?);
    let result = run(command.stdin(input.1).stdout(output.1).stderr(errors.1));
    let read = |file: NamedTempFile| match std::fs::read(&file) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) => Err(format!("{}: {error}", file.path().display())),
    };
    match result {
        Ok(()) => read(output.0),
        Err(error) => Err(format!("{error}\n{}{}", read(output.0)?, read(errors.0)?)),
    }
}

pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Ignores poisoning: the panic has been printed, and child processes must still be stopped.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Maps the items on `threads` threads, and returns the results in the items' order.
pub fn in_parallel<T, R: Send>(
    threads: usize,
    items: impl Iterator<Item = T> + Send,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let (items, results) = (Mutex::new(items.enumerate()), Mutex::new(BTreeMap::new()));
    let next = || lock(&items).next();
    std::thread::scope(|scope| {
        for _ in 0..threads.max(1) {
            scope.spawn(|| {
                while let Some((index, item)) = next() {
                    let result = work(item);
                    lock(&results).insert(index, result);
                }
            });
        }
    });
    std::mem::take(&mut *lock(&results)).into_values().collect()
}

/// Whether a program of this name is on PATH.
pub fn exists(program: &str) -> bool {
    let names = [program.to_string(), format!("{program}.exe")];
    search_path().iter().any(|folder| names.iter().any(|name| folder.join(name).is_file()))
}

/// The folders of PATH.
pub fn search_path() -> Vec<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).collect()
}

/// PATH with more directories in front.
pub fn path_with(before: &[PathBuf]) -> Result<OsString, String> {
    std::env::join_paths([before, &search_path()].concat()).map_err(|e| format!("PATH: {e}"))
}

#[cfg(all(test, unix))]
mod tests {
    use std::io::Read;

    use super::*;

    /// A timeout also kills what the child started: the pipe closes only when all of it is gone.
    #[test]
    fn a_timeout_kills_descendants() {
        let mut shell = command("sh", ["-c", "(sleep 100 && echo survived & echo; wait) & wait"]);
        let mut child = shell.stdout(Stdio::piped()).spawn().unwrap();
        let mut pipe = child.stdout.take().unwrap();
        pipe.read_exact(&mut [0]).unwrap();
        let error = deadline::wait(&mut child, Duration::from_millis(200), || ()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert_eq!(io::read_to_string(pipe).unwrap(), "");
    }

    /// The CPU time includes that of a child, and excludes waiting.
    #[test]
    #[cfg(target_os = "linux")]
    fn cpu_time_is_metered() {
        let script = "(ulimit -t 1; while :; do :; done); sleep 2";
        let (output, cpu) = metered(&mut command("sh", ["-c", script]), DEFAULT_LIMIT);
        output.unwrap();
        assert!((0.8..2.0).contains(&cpu.as_secs_f64()), "{cpu:?}");
    }

    /// Errors name the command and include its output, even if that is not UTF-8.
    #[test]
    fn errors_say_what_happened() {
        let mut failing = command("sh", ["-c", r"cat; printf '\377two' >&2; exit 3"]);
        let error = captured(&mut failing, b"one", DEFAULT_LIMIT).unwrap_err();
        assert!(error.ends_with("exit status: 3\none\u{fffd}two"), "{error}");
        let error = run_within(cmd!("sleep 100"), Duration::ZERO).unwrap_err();
        assert!(error.starts_with("sleep 100: timed out"), "{error}");
    }
}
