//! Runs kimberlite-server as a process whose memory and startup can be measured.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::{Failure, stats};

/// The token of every measured server.
pub const TOKEN: &str = "bench-token";

/// The time limit for a start, which may have to scan a large log.
const START_TIMEOUT: Duration = Duration::from_secs(300);

/// A running server; dropping it kills the process.
pub struct Server {
    child: Child,
    /// The address, as host:port.
    pub address: String,
}

impl Server {
    /// Starts the server on `folder`/data and waits until it listens.
    pub fn start(built: &Path, folder: &Path, flags: &[&str]) -> Result<Server, Failure> {
        std::fs::create_dir_all(folder)?;
        let data = folder.join("data");
        let port_file = folder.join("server.port");
        let log = folder.join("server.log");
        // Otherwise the port of an earlier server would be taken for the new one.
        let _ = std::fs::remove_file(&port_file);
        let server_command = |subcommand: Option<&str>| {
            let mut command = Command::new(built.join("kimberlite-server"));
            command
                .args(subcommand)
                .args(["--listen", "127.0.0.1:0", "--tenant", "1", "--dev-token", TOKEN])
                .args(["--log-level", "warn"])
                .args(flags)
                .arg("--data-dir")
                .arg(&data);
            command
        };
        if flags.contains(&"--config") && !data.exists() {
            let output = server_command(Some("init")).output()?;
            if !output.status.success() {
                let errors = String::from_utf8_lossy(&output.stderr);
                return Err(format!("kimberlite-server init has failed: {errors}").into());
            }
        }
        let mut command = server_command(None);
        command
            .arg("--port-file")
            .arg(&port_file)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(std::fs::File::create(&log)?);
        let child = command.spawn().map_err(|error| format!("{command:?}: {error}"))?;
        let mut server = Server { child, address: String::new() };
        let started = Instant::now();
        while server.address.is_empty() {
            let text = std::fs::read_to_string(&port_file).unwrap_or_default();
            // Without a line end, the line is still being written.
            if let Some(line) = text.lines().next().filter(|_| text.ends_with('\n')) {
                let port = line.rsplit(':').next().unwrap_or(line);
                server.address = format!("127.0.0.1:{port}");
            } else if server.child.try_wait()?.is_some() || started.elapsed() > START_TIMEOUT {
                let output = std::fs::read_to_string(&log).unwrap_or_default();
                return Err(format!("kimberlite-server does not start: {output}").into());
            } else {
                std::thread::sleep(Duration::from_micros(500));
            }
        }
        Ok(server)
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Its resident memory in MB.
    pub fn resident_mb(&self) -> Result<f64, Failure> {
        Ok(stats::resident_bytes(self.pid())? / 1e6)
    }

    /// Shuts it down gracefully and waits for its end.
    #[cfg(unix)]
    pub fn stop(mut self) -> Result<(), Failure> {
        let id = i32::try_from(self.child.id()).ok().and_then(rustix::process::Pid::from_raw);
        let id = id.ok_or("the server has no process id")?;
        rustix::process::kill_process(id, rustix::process::Signal::TERM)?;
        let ended = self.child.wait()?;
        if ended.success() { Ok(()) } else { Err(format!("the server ended with {ended}").into()) }
    }

    /// Other systems have no graceful way; dropping the server kills it.
    #[cfg(not(unix))]
    pub fn stop(self) -> Result<(), Failure> {
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
