//! A separate home directory for each test, the binary, and databases.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use kimberlite::Config;
use kimberlite::blocking::Client;
use kimberlite_server::{Server, ServerConfig};
use tempfile::TempDir;

/// The token of the test servers.
pub const TOKEN: &str = "secret";

/// The binary.
pub const BINARY: &str = env!("CARGO_BIN_EXE_kimberlite");

/// A home directory that the command runs in, isolated from the user's environment.
pub struct Home {
    pub folder: TempDir,
    /// The default address for commands.
    pub address: String,
}

/// The result of a command.
#[derive(Debug)]
pub struct CommandResult {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Home {
    /// With an embedded database that does not exist yet.
    pub fn new() -> Home {
        Home { folder: tempfile::tempdir().expect("a folder"), address: "embedded:db".to_string() }
    }

    /// With a server's address.
    pub fn of(server: &Server) -> Home {
        Home { address: server.local_addr().to_string(), ..Home::new() }
    }

    /// Both backends: an embedded database, and a server that runs as long as it is kept.
    pub fn backends() -> Vec<(Home, Option<Server>)> {
        let server = server();
        vec![(Home::new(), None), (Home::of(&server), Some(server))]
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        std::fs::write(self.path(name), bytes).expect("a file is written");
    }

    pub fn file(&self, name: &str) -> Vec<u8> {
        std::fs::read(self.path(name)).expect("the file is there")
    }

    /// The command, not started yet.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(BINARY);
        command.args(args);
        self.environment(&mut command);
        command
    }

    /// Sets the command's environment to this home.
    pub fn environment(&self, command: &mut Command) {
        #[cfg(target_os = "linux")]
        reset_ignored_signals();
        let folder = self.folder.path();
        command.current_dir(folder).env("HOME", folder).env("KIMBERLITE_ADDRESS", &self.address);
        command.env("KIMBERLITE_TOKEN", TOKEN).stdin(Stdio::null());
        for name in ["KIMBERLITE_TENANT", "KIMBERLITE_HISTORY", "XDG_STATE_HOME", "NO_COLOR"] {
            command.env_remove(name);
        }
        command.env_remove("KIMBERLITE_ACTING_FOR").env_remove("KIMBERLITE_PURPOSE");
    }

    /// Runs the command without input.
    pub fn run(&self, args: &[&str]) -> CommandResult {
        ran(self.command(args).output().expect("the command runs"))
    }

    /// Runs the command with input.
    pub fn run_with(&self, args: &[&str], input: &[u8]) -> CommandResult {
        let mut command = self.command(args);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("the command starts");
        let mut stdin = child.stdin.take().expect("it has an input");
        let input = input.to_vec();
        let writer = std::thread::spawn(move || {
            // A command that fails early does not read everything.
            let _ = stdin.write_all(&input);
        });
        let output = child.wait_with_output().expect("the command ends");
        writer.join().expect("the input was written");
        ran(output)
    }

    /// Runs a command that must succeed, and returns its output.
    pub fn ok(&self, args: &[&str]) -> String {
        let ran = self.run(args);
        assert_eq!((ran.code, ran.err.as_str()), (0, ""), "{args:?}: {}", ran.out);
        ran.out
    }

    /// Starts the command with piped output.
    pub fn spawn(&self, args: &[&str]) -> Child {
        let mut command = self.command(args);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.spawn().expect("the command starts")
    }
}

/// Converts the output of a process.
pub fn ran(output: Output) -> CommandResult {
    CommandResult {
        code: output.status.code().unwrap_or(-1),
        out: String::from_utf8_lossy(&output.stdout).into_owned(),
        err: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// Demands an exit code, and words in the error.
pub fn failed(ran: &CommandResult, code: i32, words: &[&str]) {
    assert_eq!(ran.code, code, "{ran:?}");
    for word in words {
        assert!(ran.err.contains(word), "{word:?} is not in {ran:?}");
    }
}

/// The values of JSON lines.
pub fn json_lines(text: &str) -> Vec<serde_json::Value> {
    text.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}

/// A server in memory.
pub fn server() -> Server {
    Server::start(ServerConfig::development(TOKEN)).expect("a server starts")
}

/// A client of a server.
pub fn client(server: &Server) -> Client {
    let config = Config::new([server.local_addr().to_string()]).token(TOKEN);
    Client::connect(config).expect("connects")
}

/// Child processes inherit ignored signals, such as Ctrl-C in a background shell, but not handled
/// ones. Handling them here makes the commands receive every signal.
#[cfg(target_os = "linux")]
fn reset_ignored_signals() {
    use tokio::signal::unix::{SignalKind, signal};
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let status = std::fs::read_to_string("/proc/self/status").expect("it is there");
        let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).expect("a mask");
        let ignored = u64::from_str_radix(mask.trim(), 16).expect("a number");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let _guard = runtime.as_ref().expect("a runtime").enter();
        for kind in [SignalKind::hangup(), SignalKind::interrupt(), SignalKind::terminate()] {
            if ignored >> (kind.as_raw_value() - 1) & 1 == 1 {
                let _ = signal(kind).expect("it can be handled");
            }
        }
    });
}

/// Sends a signal to a process that the test started.
#[cfg(unix)]
pub fn signal(child: &Child, signal: rustix::process::Signal) {
    let id = i32::try_from(child.id()).ok().and_then(rustix::process::Pid::from_raw);
    rustix::process::kill_process(id.expect("a process id"), signal).expect("it is there");
}

/// Exported NDJSON lines without offsets and times.
pub fn ndjson(events: std::ops::Range<u64>) -> String {
    events.map(|n| format!("{{\"data\":\"event {n}\"}}\n")).collect()
}

/// An address where nothing listens, and which no other test gets meanwhile.
pub fn dead_address() -> String {
    kimberlite_testbed::reserve_address().expect("a port")
}

pub fn exists(path: impl AsRef<Path>) -> bool {
    path.as_ref().exists()
}

/// Whether a file directly in this directory contains the text, possibly compressed.
pub fn has_residue(folder: &Path, text: &str) -> bool {
    // A running database may replace a file meanwhile.
    let mut files = folder.read_dir().unwrap().flat_map(|file| std::fs::read(file?.path()));
    files.any(|bytes| {
        memchr::memmem::find(&kimberlite_testbed::with_decompressed(&bytes), text.as_bytes())
            .is_some()
    })
}

/// The arguments in a command line without quotes.
pub fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// A server's settings with removal enabled, and allowed for all of its tokens.
pub fn with_removal(mut settings: ServerConfig) -> ServerConfig {
    settings.removal.enabled = true;
    for token in &mut settings.tokens {
        token.allow_removal = true;
    }
    settings
}
