//! One server of the cluster, as a process that can be ended and started again.

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::signal::send_signal;
use crate::wait::poll;

/// How long the admin port may take to answer; that of a paused server never does.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(2);

/// A server and its folder. Dropping it kills the server.
pub struct Member {
    /// Holds its configuration, data and log.
    pub folder: PathBuf,
    /// Where it listens for clients.
    pub clients: SocketAddr,
    /// Where it listens for other members.
    pub links: SocketAddr,
    /// Where other members reach it: `links`, or a relay in front of that.
    pub address: SocketAddr,
    /// Where it tells clients to reach it; empty for `clients`.
    pub client_address: String,
    /// Additional variables of its process.
    pub environment: Vec<(&'static str, OsString)>,
    admin: SocketAddr,
    child: Option<Child>,
}

impl Member {
    pub(crate) fn new(folder: PathBuf, [clients, links, admin]: [SocketAddr; 3]) -> Member {
        let (client_address, environment) = Default::default();
        let address = links;
        Member { folder, clients, links, address, client_address, environment, admin, child: None }
    }

    /// Runs `init`, unless the server has a data directory.
    pub(crate) fn init(&self, program: &Path, arguments: &[String]) -> Result<(), String> {
        if self.folder.join("data").exists() {
            return Ok(());
        }
        let mut command = Command::new(program);
        self.add_options(command.arg("init"), arguments);
        let output = command.output().map_err(|e| format!("{}: {e}", program.display()))?;
        if output.status.success() {
            return Ok(());
        }
        Err(format!("{command:?} failed: {}", String::from_utf8_lossy(&output.stderr)))
    }

    fn add_options(&self, command: &mut Command, arguments: &[String]) {
        command.arg("--config").arg(self.folder.join("server.toml"));
        command.arg("--data-dir").arg(self.folder.join("data"));
        command.args(["--listen", &self.clients.to_string()]);
        command.args(["--admin-listen", &self.admin.to_string()]);
        // Without a line for each connection, the end of the log tells what the member did.
        command.args(["--log-level", "info,kimberlite_server::accept=warn"]);
        command.args(arguments);
    }

    pub(crate) fn spawn(&mut self, program: &Path, arguments: &[String]) -> Result<(), String> {
        let log = self.folder.join("log");
        let errors = OpenOptions::new().create(true).append(true).open(&log);
        let errors = errors.map_err(|e| format!("{}: {e}", log.display()))?;
        let mut command = Command::new(program);
        self.add_options(&mut command, arguments);
        command.envs(self.environment.clone());
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(errors).spawn();
        self.child = Some(child.map_err(|e| format!("{}: {e}", program.display()))?);
        Ok(())
    }

    /// Whether it was started, and neither killed nor stopped since.
    pub fn is_up(&self) -> bool {
        self.child.is_some()
    }

    /// Fails if the server has ended by itself.
    pub fn check(&mut self) -> Result<(), String> {
        match self.child.as_mut().map(Child::try_wait) {
            Some(Ok(Some(status))) => Err(self.failure(&format!("ended by itself with {status}"))),
            Some(Err(error)) => Err(self.failure(&error.to_string())),
            _ => Ok(()),
        }
    }

    /// Kills the server in the middle of whatever it does, and waits until it is gone.
    pub fn kill(&mut self) -> Result<(), String> {
        self.check()?;
        let Some(mut child) = self.child.take() else { return Ok(()) };
        child.kill().and_then(|()| child.wait()).map(drop).map_err(|e| self.failure(&e.to_string()))
    }

    /// Asks the server to shut down, and waits until it has.
    pub fn stop(&mut self) -> Result<(), String> {
        self.signal("TERM")?;
        let Some(child) = &mut self.child else { return Ok(()) };
        match poll(|| child.try_wait().transpose()).transpose().map_err(|e| e.to_string())? {
            Some(status) if status.success() => self.child = None,
            Some(status) => return Err(self.failure(&format!("shut down with {status}"))),
            None => return Err(self.failure("does not shut down")),
        }
        Ok(())
    }

    /// Sends a signal by its name, such as STOP, if the server is up.
    pub fn signal(&mut self, name: &str) -> Result<(), String> {
        self.check()?;
        let Some(child) = &self.child else { return Ok(()) };
        send_signal(child, name).map_err(|e| self.failure(&e))
    }

    /// Whether `/readyz` says that clients should connect.
    pub fn is_ready(&self) -> bool {
        self.get("/readyz").is_some_and(|answer| answer.starts_with("HTTP/1.1 200"))
    }

    /// The whole number that `/metrics` shows as `kimberlite_cluster_NAME`, if it answers.
    pub fn metric(&self, name: &str) -> Option<u64> {
        let start = format!("kimberlite_cluster_{name} ");
        self.get("/metrics")?.lines().find_map(|line| line.strip_prefix(&start)?.parse().ok())
    }

    /// The admin port's whole response, if it answers.
    pub fn get(&self, path: &str) -> Option<String> {
        self.child.as_ref()?;
        let mut socket = TcpStream::connect_timeout(&self.admin, ADMIN_TIMEOUT).ok()?;
        socket.set_read_timeout(Some(ADMIN_TIMEOUT)).ok()?;
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        socket.write_all(request.as_bytes()).ok()?;
        let mut answer = String::new();
        socket.read_to_string(&mut answer).ok()?;
        Some(answer)
    }

    /// What the server has logged, over all its starts.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.folder.join("log")).unwrap_or_default()
    }

    /// Describes what went wrong with this server, with the end of its log.
    pub fn failure(&self, what: &str) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        let end = lines[lines.len().saturating_sub(8)..].join("\n");
        format!("the server in {} {what}; its log ends with\n{end}", self.folder.display())
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // It may have ended by itself; then there is nothing to stop.
        let _ = self.kill();
    }
}
