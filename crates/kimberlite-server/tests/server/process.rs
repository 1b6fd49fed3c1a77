//! Runs the real binary as a separate process, whose memory can be measured.
#![allow(dead_code)]

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use kimberlite_testbed::{TIMEOUT, poll, send_signal, wait_for};

/// A token for every tenant.
pub const TOKEN: &str = "the-development-token";

/// Creates the database of a server that is started in `folder` with these arguments.
pub fn init(folder: &Path, arguments: &[&str]) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kimberlite-server"));
    let output = command.arg("init").args(arguments).current_dir(folder).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// A server process with its own folder; killed on drop.
pub struct ServerProcess {
    child: Child,
    pub address: SocketAddr,
    pub admin: SocketAddr,
    folder: tempfile::TempDir,
}

impl ServerProcess {
    /// Starts a server in memory with this configuration, and waits until it accepts connections.
    pub fn start(toml: &str) -> ServerProcess {
        ServerProcess::start_as(
            Command::new(env!("CARGO_BIN_EXE_kimberlite-server")),
            "--memory",
            toml,
        )
    }

    /// The same, logging every line to this standard error.
    pub fn start_with_log(log: impl Into<Stdio>, toml: &str) -> ServerProcess {
        let command = Command::new(env!("CARGO_BIN_EXE_kimberlite-server"));
        ServerProcess::start_logging(command, "--memory", toml, "info", Some(log.into()))
    }

    /// The same with its database on disk.
    pub fn start_on_disk(toml: &str) -> ServerProcess {
        let server = Command::new(env!("CARGO_BIN_EXE_kimberlite-server"));
        ServerProcess::start_as(server, "--data-dir=data", toml)
    }

    /// The same with a limit of open files.
    pub fn start_with_files(files: usize, toml: &str) -> ServerProcess {
        let mut shell = Command::new("sh");
        let limited = format!("ulimit -n {files}; exec \"$0\" \"$@\"");
        shell.args(["-c", &limited, env!("CARGO_BIN_EXE_kimberlite-server")]);
        ServerProcess::start_as(shell, "--memory", toml)
    }

    pub fn start_as(command: Command, storage: &str, toml: &str) -> ServerProcess {
        ServerProcess::start_logging(command, storage, toml, "warn", None)
    }

    fn start_logging(
        mut command: Command,
        storage: &str,
        toml: &str,
        level: &str,
        log: Option<Stdio>,
    ) -> ServerProcess {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        std::fs::write(path("kimberlite.toml"), toml).unwrap();
        let has_database = storage.strip_prefix("--data-dir=").is_none_or(|it| path(it).exists());
        if !has_database {
            init(folder.path(), &["--config", "kimberlite.toml", storage, "--dev-token", TOKEN]);
        }
        let child = command
            .args(["--config", "kimberlite.toml", storage, "--dev-token", TOKEN])
            .args(["--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"])
            .args(["--log-level", level, "--port-file"])
            .arg(path("port"))
            .current_dir(&folder)
            .stdin(Stdio::null())
            .stdout(File::create(path("stdout")).unwrap())
            .stderr(log.unwrap_or_else(|| File::create(path("stderr")).unwrap().into()))
            .spawn()
            .unwrap();
        let nowhere = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut process = ServerProcess { child, address: nowhere, admin: nowhere, folder };
        let output = wait_for_greeting(&mut process.child, process.folder.path());
        let after = |mark: &str, until: char| {
            let rest = &output[output.find(mark).unwrap() + mark.len()..];
            rest[..rest.find(until).unwrap()].parse().unwrap()
        };
        process.address = after("listens on ", '\n');
        process.admin = after("http://", '/');
        process
    }

    /// Replaces the configuration file and sends SIGHUP.
    pub fn reload(&self, toml: &str) {
        let [next, file] = ["next.toml", "kimberlite.toml"].map(|it| self.folder.path().join(it));
        std::fs::write(&next, toml).and_then(|()| std::fs::rename(next, file)).unwrap();
        self.signal("HUP");
    }

    pub fn errors(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("stderr")).unwrap_or_default()
    }

    /// Waits until the log, which another thread writes, contains these words.
    #[track_caller]
    pub fn wait_for_log(&self, words: &str) {
        let found = poll(|| self.errors().contains(words).then_some(()));
        assert!(found.is_some(), "{words:?} is not in {}", self.errors());
    }

    /// Resident memory in bytes.
    pub fn resident_bytes(&self) -> u64 {
        self.status_bytes("VmRSS:")
    }

    /// Resident memory in bytes that does not belong to a file.
    pub fn anonymous_bytes(&self) -> u64 {
        self.status_bytes("RssAnon:")
    }

    fn status_bytes(&self, name: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        line.split_whitespace().next().unwrap().parse::<u64>().unwrap() << 10
    }

    /// Processor time used so far, in hundredths of a second.
    pub fn processor_ticks(&self) -> u64 {
        processor_ticks(&self.child)
    }

    /// Waits until the process ends and returns its exit code.
    pub fn exit_code(&mut self) -> Option<i32> {
        wait_for("the server exits", || self.child.try_wait().unwrap()).code()
    }

    /// Sends the signal with this name.
    pub fn signal(&self, name: &str) {
        send_signal(&self.child, name).unwrap();
    }

    /// The complete response of the admin port.
    pub fn get(&self, path: &str) -> String {
        http(self.admin, &format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"))
    }

    /// The metrics by name and labels.
    pub fn metrics(&self) -> BTreeMap<String, f64> {
        let page = self.get("/metrics");
        let (_, page) = page.split_once("\r\n\r\n").unwrap();
        let lines = page.lines().filter(|line| !line.starts_with('#'));
        lines
            .filter_map(|line| line.rsplit_once(' '))
            .map(|(name, value)| (name.to_string(), value.parse().unwrap()))
            .collect()
    }

    /// Waits until a condition holds, or fails.
    #[track_caller]
    pub fn wait_for_metrics(
        &self,
        what: &str,
        mut condition: impl FnMut(&BTreeMap<String, f64>) -> bool,
    ) {
        let met = poll(|| condition(&self.metrics()).then_some(()));
        assert!(met.is_some(), "timed out: {what}\n{:#?}\n{}", self.metrics(), self.errors());
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Waits until a server has written the files `port` and `stdout`, and returns its greeting.
pub fn wait_for_greeting(child: &mut Child, folder: &Path) -> String {
    let read = |name| std::fs::read_to_string(folder.join(name)).unwrap_or_default();
    let greeting = poll(|| {
        assert_eq!(child.try_wait().unwrap(), None, "{}", read("stderr"));
        // The server waits only a second for its greeting before it writes the port.
        let output = read("stdout");
        (folder.join("port").exists() && output.contains("with the token.")).then_some(output)
    });
    greeting.unwrap_or_else(|| panic!("the server does not start: {}", read("stderr")))
}

/// The CPU time of a process in hundredths of a second. Linux only.
pub fn processor_ticks(child: &Child) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", child.id())).unwrap();
    let (_, rest) = stat.rsplit_once(')').unwrap();
    let fields: Vec<&str> = rest.split_whitespace().collect();
    fields[11].parse::<u64>().unwrap() + fields[12].parse::<u64>().unwrap()
}

/// Sends a request and returns the complete response.
pub fn http(address: SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}
