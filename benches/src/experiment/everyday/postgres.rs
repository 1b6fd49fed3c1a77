//! Runs a PostgreSQL server of its own.

use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use crate::Failure;

/// Durability keeps its defaults. No maintenance, checkpoint or resulting full-page write counts
/// against PostgreSQL.
const SETTINGS: [&str; 5] = [
    "--listen_addresses=127.0.0.1",
    "--unix_socket_directories=",
    "--autovacuum=off",
    "--max_wal_size=16GB",
    "--checkpoint_timeout=1h",
];
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A running server; dropping it stops the server.
pub struct Postgres {
    child: Child,
    pub pid: u32,
    pub url: String,
    programs: PathBuf,
}

impl Postgres {
    /// Creates a database in a new directory, and waits until it accepts connections.
    pub fn start(data: &Path, buffers_mib: u64) -> Result<Postgres, Failure> {
        create_directory(data)?;
        let flags =
            ["--auth=trust", "--username=bench", "--encoding=UTF8", "--no-locale", "--no-sync"];
        output(command("initdb", data)?.args(flags)).map_err(|e| {
            format!("{e}\nIf PostgreSQL cannot access the directory, use --folder.")
        })?;
        Postgres::launch(data, buffers_mib)
    }

    /// Starts two copies in `folder`. From then on, a commit waits until one of them has synced it.
    pub fn start_standbys(
        &self,
        folder: &Path,
        buffers_mib: u64,
    ) -> Result<[Postgres; 2], Failure> {
        let start = |name: &str| -> Result<Postgres, Failure> {
            let data = folder.join(name);
            create_directory(&data)?;
            let flags = ["--write-recovery-conf", "--checkpoint=fast", "--dbname", &self.url];
            output(command("pg_basebackup", &data)?.args(flags))?;
            Postgres::launch(&data, buffers_mib)
        };
        let standbys = [start("standby-1")?, start("standby-2")?];
        self.sql("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'")?;
        // The backups' checkpoints would otherwise cause full-page writes.
        self.sql("ALTER SYSTEM SET full_page_writes = off")?;
        self.sql("SELECT pg_reload_conf()")?;
        let started = Instant::now();
        let ready = "SELECT count(*) FROM pg_stat_replication \
                     WHERE sync_state = 'quorum' AND state = 'streaming'";
        while self.sql(ready)? != "2" {
            if started.elapsed() > START_TIMEOUT {
                return Err("PostgreSQL's standbys do not catch up".into());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(standbys)
    }

    fn launch(data: &Path, buffers_mib: u64) -> Result<Postgres, Failure> {
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let mut server = command("postgres", data)?;
        let log = data.with_extension("log");
        let programs = programs()?;
        server.arg(format!("--shared_buffers={buffers_mib}MB"));
        server.arg(format!("--port={port}")).args(SETTINGS).stderr(std::fs::File::create(&log)?);
        let (child, started) = (server.spawn()?, Instant::now());
        let url = format!("postgresql://bench@127.0.0.1:{port}/postgres");
        let mut postgres = Postgres { pid: child.id(), child, url, programs };
        while let Err(error) = postgres.sql("SELECT 1") {
            if postgres.child.try_wait()?.is_some() || started.elapsed() > START_TIMEOUT {
                let log = std::fs::read_to_string(log)?;
                return Err(format!("PostgreSQL does not start: {error}\n{log}").into());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(postgres)
    }

    /// Runs statements, and returns their output.
    pub fn sql(&self, sql: &str) -> Result<String, String> {
        let flags = ["--no-psqlrc", "--tuples-only", "--command", sql, &self.url];
        output(Command::new(self.programs.join("psql")).args(flags))
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        if let Ok(None) = self.child.try_wait() {
            // Unlike SIGKILL, this also ends its children and frees the shared memory.
            let pid = rustix::process::Pid::from_child(&self.child);
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::QUIT);
            let _ = self.child.wait();
        }
    }
}

fn create_directory(data: &Path) -> Result<(), Failure> {
    std::fs::create_dir_all(data)?;
    std::fs::set_permissions(data, PermissionsExt::from_mode(0o700))?;
    Ok(std::os::unix::fs::chown(data, owner()?, None)?)
}

/// One of PostgreSQL's programs, which works on this data directory as its owner.
fn command(name: &str, data: &Path) -> Result<Command, Failure> {
    let mut command = Command::new(programs()?.join(name));
    command.current_dir("/").arg("-D").arg(data);
    if let Some(owner) = owner()? {
        command.uid(owner);
    }
    Ok(command)
}

/// The directory of PostgreSQL's programs, which Debian leaves out of PATH.
fn programs() -> Result<PathBuf, Failure> {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let debian = versions.map(|version| version.path().join("bin")).max();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).chain(debian).find(|bin| bin.join("initdb").is_file());
    let found = found.ok_or("initdb was not found; install PostgreSQL")?;
    // PATH may have links to only some of the programs.
    Ok(found.join("initdb").canonicalize()?.with_file_name(""))
}

/// The user to switch to, because PostgreSQL does not run as root.
fn owner() -> Result<Option<u32>, Failure> {
    if !rustix::process::geteuid().is_root() {
        return Ok(None);
    }
    Ok(Some(output(Command::new("id").args(["-u", "postgres"]))?.parse()?))
}

fn output(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    if !output.status.success() {
        return Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().into())
}
