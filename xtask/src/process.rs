//! Runs other programs, so that a failure names the command that failed.

use std::borrow::BorrowMut;
use std::ffi::{OsStr, OsString};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// The words of a line, as xshell splits it: `{name}` is a variable, which stays one word whatever
/// it holds, and `{names...}` a list of words. No shell runs.
macro_rules! words {
    ($line:literal) => {{
        let shell = xshell::Shell::new().expect("the current folder exists");
        $crate::process::words_of(&xshell::cmd!(shell, $line).into())
    }};
}

/// The [`command`] that a line of [`words!`] spells.
macro_rules! cmd {
    ($line:literal) => {{
        let words = $crate::process::words!($line);
        $crate::process::command(&words[0], &words[1..])
    }};
}

pub(crate) use {cmd, words};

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

/// Where programs find libraries, without the folders of this program's own build: Cargo adds them,
/// and a program would load that build's library instead of the one that it was linked against.
pub fn library_path() -> Option<OsString> {
    let given = std::env::var_os("LD_LIBRARY_PATH")?;
    let own = std::env::current_exe().ok()?.parent()?.to_path_buf();
    std::env::join_paths(std::env::split_paths(&given).filter(|path| !path.starts_with(&own))).ok()
}

/// Cargo, as the one that runs this program, in the repository.
pub fn cargo(root: &Path, arguments: impl Arguments) -> Command {
    cargo_at(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()), root, arguments)
}

/// The Cargo of any toolchain, in the repository.
pub fn cargo_at(program: impl AsRef<OsStr>, root: &Path, arguments: impl Arguments) -> Command {
    let mut command = command(program, arguments);
    command.current_dir(root);
    // What Cargo tells this program: build scripts that look at it would run again, and all that
    // depends on them, wherever somebody builds without xtask in between.
    let set = configured(root);
    for (name, value) in std::env::vars_os() {
        let (Some(name), Some(value)) = (name.to_str(), value.to_str()) else { continue };
        let own = name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
        if own || set.get(name).is_some_and(|set| set.as_str() == Some(value)) {
            command.env_remove(name);
        }
    }
    command
}

/// The variables that .cargo/config.toml sets, which Cargo reads there by itself.
fn configured(root: &Path) -> toml::Table {
    let text = std::fs::read_to_string(root.join(".cargo/config.toml")).unwrap_or_default();
    let config = text.parse::<toml::Table>().unwrap_or_default();
    config.get("env").and_then(|env| env.as_table()).cloned().unwrap_or_default()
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
pub fn run(mut command: impl BorrowMut<Command>) -> Result<(), String> {
    let command = command.borrow_mut();
    let status = command.status().map_err(|e| format!("{}: {e}", shown(command)))?;
    if status.success() { Ok(()) } else { Err(format!("{} ended with {status}", shown(command))) }
}

/// Runs it and hands out each line of its output as it comes; its errors stay visible. Returns
/// whether it succeeded. One that runs longer than `limit` is stopped, which is an error.
pub fn lines(
    command: &mut Command,
    limit: Duration,
    mut each: impl FnMut(&str),
) -> Result<bool, String> {
    let name = shown(command);
    let start = Instant::now();
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|e| format!("{name}: {e}"))?;
    let output = child.stdout.take().ok_or_else(|| format!("{name}: no standard output"))?;
    let (sender, receiver) = mpsc::channel();
    let reader = std::thread::spawn(move || {
        let _ = BufReader::new(output)
            .lines()
            .map_while(Result::ok)
            .try_for_each(|line| sender.send(line));
    });
    loop {
        match receiver.recv_timeout(limit.saturating_sub(start.elapsed())) {
            Ok(line) => each(&line),
            Err(mpsc::RecvTimeoutError::Disconnected) => break,
            Err(mpsc::RecvTimeoutError::Timeout) => {
                // It may end by itself at this moment; then there is nothing to stop.
                let _ = child.kill();
                let _ = child.wait();
                let seconds = limit.as_secs();
                return Err(format!("{name} took longer than {seconds} s and was stopped"));
            }
        }
    }
    let status = child.wait().map_err(|e| format!("{name}: {e}"))?;
    reader.join().map_err(|_| format!("{name}: its output could not be read"))?;
    Ok(status.success())
}

/// Runs it and returns what it printed, whatever its exit code; its errors stay visible.
pub fn output(command: &mut Command) -> Result<(bool, String), String> {
    let output = command
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .map_err(|e| format!("{}: {e}", shown(command)))?;
    Ok((output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned()))
}

/// Runs it silently; its output appears in the error.
pub fn quiet(mut command: impl BorrowMut<Command>) -> Result<String, String> {
    let command = command.borrow_mut();
    let output =
        command.stdin(Stdio::null()).output().map_err(|e| format!("{}: {e}", shown(command)))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        return Ok(text);
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    Err(format!("{} ended with {}\n{text}{errors}", shown(command), output.status))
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

/// PATH with more folders before and behind its own.
pub fn path_with(before: &[PathBuf], behind: &[PathBuf]) -> Result<OsString, String> {
    std::env::join_paths([before, &search_path(), behind].concat())
        .map_err(|e| format!("PATH: {e}"))
}

/// The folder of everything that is built and installed here.
pub fn target(root: &Path) -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from)
}
