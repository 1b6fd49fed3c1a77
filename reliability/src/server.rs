//! Runs the real server as a process that can be stopped in every way and restarted on the same
//! folder.

use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use kimberlite_testbed::{poll, send_signal};

/// The token of the tested servers.
pub const TOKEN: &str = "storm";

/// Returns the configuration of an admin token, [`TOKEN`], that may remove events.
pub fn token_section(server: &Path) -> std::io::Result<String> {
    let arguments = "token --name operator --role admin --tenants * --allow-removal --token-stdin";
    let mut command = Command::new(server);
    command.args(arguments.split(' ')).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn()?;
    child.stdin.take().map(|mut input| input.write_all(TOKEN.as_bytes())).transpose()?;
    let printed = String::from_utf8_lossy(&child.wait_with_output()?.stdout).into_owned();
    let start =
        printed.find("\n[[token]]").ok_or_else(|| std::io::Error::other(printed.clone()))?;
    Ok(printed[start..].to_string())
}

/// A signal to the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// Kills the process in the middle of whatever it does.
    Kill,
    /// Asks the process to shut down.
    Term,
    /// Suspends the process.
    Stop,
    /// Resumes the process.
    Continue,
}

/// A server process and its folder.
pub struct Server {
    program: PathBuf,
    folder: PathBuf,
    child: Child,
    address: SocketAddr,
}

impl Server {
    /// Starts the program with its data in the folder, on a free port of the loopback interface.
    pub fn start(program: &Path, folder: &Path) -> Result<Server, String> {
        std::fs::create_dir_all(folder).map_err(|e| format!("{}: {e}", folder.display()))?;
        let (child, address) = spawn(program, folder)?;
        Ok(Server { program: program.into(), folder: folder.into(), child, address })
    }

    /// Starts the program again on the same folder, after it has ended.
    pub fn restart(&mut self) -> Result<(), String> {
        (self.child, self.address) = spawn(&self.program, &self.folder)?;
        Ok(())
    }

    /// The address that it listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends a signal; if it ends the process, waits for that.
    pub fn signal(&mut self, signal: Signal) -> Result<(), String> {
        let name = match signal {
            Signal::Kill => "KILL",
            Signal::Term => "TERM",
            Signal::Stop => "STOP",
            Signal::Continue => "CONT",
        };
        send_signal(&self.child, name).map_err(|e| format!("the server {e}:\n{}", self.log()))?;
        if matches!(signal, Signal::Kill | Signal::Term) {
            let status = self.wait()?;
            if signal == Signal::Term && !status.success() {
                return Err(format!("the server ended with {status}:\n{}", self.log()));
            }
        }
        Ok(())
    }

    fn wait(&mut self) -> Result<std::process::ExitStatus, String> {
        match poll(|| self.child.try_wait().transpose()) {
            Some(status) => status.map_err(|e| e.to_string()),
            None => Err(format!("the server does not stop:\n{}", self.log())),
        }
    }

    /// The process id.
    pub fn process(&self) -> u32 {
        self.child.id()
    }

    /// A memory figure of the process, see `memory_of`.
    pub fn memory(&self, what: &str) -> u64 {
        memory_of(self.child.id(), what)
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.folder.join("log")).unwrap_or_default()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns a process's memory figure in KiB by its name in /proc/PROCESS/status, or 0 if the
/// process is gone. `VmRSS` is the resident memory, `VmHWM` its highest value.
pub fn memory_of(process: u32, what: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(what)?.strip_prefix(':'));
    line.and_then(|rest| rest.split_whitespace().next()?.parse().ok()).unwrap_or(0)
}

fn spawn(program: &Path, folder: &Path) -> Result<(Child, SocketAddr), String> {
    let port_file = folder.join("port");
    // Otherwise the port of an earlier start would be taken for the new one.
    let _ = std::fs::remove_file(&port_file);
    let log = folder.join("log");
    let errors = std::fs::File::create(&log).map_err(|e| format!("{}: {e}", log.display()))?;
    let mut child = Command::new(program)
        .args(["--listen", "127.0.0.1:0", "--dev-token", TOKEN])
        .arg("--data-dir")
        .arg(folder.join("data"))
        .arg("--port-file")
        .arg(&port_file)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(errors)
        .spawn()
        .map_err(|e| format!("{}: {e}", program.display()))?;
    let address = || address_of(std::fs::read_to_string(&port_file).ok()?.strip_suffix('\n')?);
    poll(|| (address().is_some() || !matches!(child.try_wait(), Ok(None))).then_some(()));
    address().map(|address| (child, address)).ok_or_else(|| {
        let log = std::fs::read_to_string(&log).unwrap_or_default();
        format!("the server does not start on {}:\n{log}", folder.display())
    })
}

fn address_of(line: &str) -> Option<SocketAddr> {
    let port = line.parse::<u16>().ok().map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
    port.or_else(|| line.parse().ok())
}
