//! Runs the real binary as a separate process, whose memory can be measured.
#![allow(dead_code)]

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// How long the tests wait for something expected.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// A token for every tenant.
pub const TOKEN: &str = "the-development-token";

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

    fn start_as(command: Command, storage: &str, toml: &str) -> ServerProcess {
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
        let end = Instant::now() + TIMEOUT;
        let stdout = process.folder.path().join("stdout");
        let output = || std::fs::read_to_string(&stdout).unwrap();
        // The server waits only a second for its greeting before it writes the port.
        while !process.folder.path().join("port").exists() || !output().contains("with the token.")
        {
            let ended = process.child.try_wait().unwrap();
            assert!(ended.is_none() && Instant::now() < end, "{}", process.errors());
            thread::sleep(Duration::from_millis(5));
        }
        let output = output();
        let after = |mark: &str, until: char| {
            let rest = &output[output.find(mark).unwrap() + mark.len()..];
            rest[..rest.find(until).unwrap()].parse().unwrap()
        };
        process.address = after("listens on ", '\n');
        process.admin = after("http://", '/');
        process
    }

    pub fn errors(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("stderr")).unwrap_or_default()
    }

    /// Waits until the log, which another thread writes, contains these words.
    #[track_caller]
    pub fn wait_for_log(&self, words: &str) {
        let end = Instant::now() + TIMEOUT;
        while !self.errors().contains(words) {
            assert!(Instant::now() < end, "{words:?} is not in {}", self.errors());
            thread::sleep(Duration::from_millis(10));
        }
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
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.child.id())).unwrap();
        let (_, rest) = stat.rsplit_once(')').unwrap();
        let fields: Vec<&str> = rest.split_whitespace().collect();
        fields[11].parse::<u64>().unwrap() + fields[12].parse::<u64>().unwrap()
    }

    /// Waits until the process ends and returns its exit code.
    pub fn exit_code(&mut self) -> Option<i32> {
        let end = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status.code();
            }
            assert!(Instant::now() < end, "the process does not end");
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Sends the signal with this name.
    pub fn signal(&self, name: &str) {
        let id = self.child.id().to_string();
        assert!(Command::new("kill").args([name, &id]).status().unwrap().success());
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
    pub fn eventually(
        &self,
        what: &str,
        mut condition: impl FnMut(&BTreeMap<String, f64>) -> bool,
    ) {
        let end = Instant::now() + TIMEOUT;
        loop {
            let metrics = self.metrics();
            if condition(&metrics) {
                return;
            }
            assert!(Instant::now() < end, "timed out: {what}\n{metrics:#?}\n{}", self.errors());
            thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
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
