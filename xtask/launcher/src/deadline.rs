//! Waits for child processes, and kills those that exceed their time limit.

use std::io::{Error, ErrorKind, Result};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// The time limit of a command that has no limit of its own.
pub const DEFAULT_LIMIT: Duration = Duration::from_secs(2 * 3600);

/// Waits for the child to exit, calling `tick` meanwhile. After `limit` the child and its
/// descendants are killed, and the error is `TimedOut`.
pub fn wait(child: &mut Child, limit: Duration, mut tick: impl FnMut()) -> Result<ExitStatus> {
    let start = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        if start.elapsed() >= limit {
            kill_descendants(child.id());
            child.kill()?;
            child.wait()?;
            let message = format!("timed out after {} s and was killed", limit.as_secs());
            return Err(Error::new(ErrorKind::TimedOut, message));
        }
        tick();
        let pause = start.elapsed() / 10;
        std::thread::sleep(pause.clamp(Duration::from_millis(1), Duration::from_millis(100)));
    }
}

/// Walks the process tree. A process group for each child would be simpler to kill, but would not
/// receive the terminal's Ctrl-C.
fn kill_descendants(id: u32) {
    let mut tree = vec![id.to_string()];
    let mut kill = Command::new(if cfg!(windows) { "taskkill" } else { "sh" });
    if cfg!(windows) {
        kill.args(["/F", "/T", "/PID"]);
    } else {
        kill.args(["-c", "kill -KILL \"$@\"", "sh"]);
        let mut others = processes();
        while let Some(at) = others.iter().position(|(_, parent)| tree.contains(parent)) {
            tree.push(others.swap_remove(at).0);
        }
    }
    // It fails for processes that have exited in the meantime.
    let _ = kill.args(tree).stdout(Stdio::null()).stderr(Stdio::null()).status();
}

/// The id and the parent's id of every process.
fn processes() -> Vec<(String, String)> {
    if cfg!(target_os = "linux") {
        // Minimal installations have no `ps`.
        let read = |entry: std::fs::DirEntry| {
            let status = std::fs::read_to_string(entry.path().join("status")).ok()?;
            let field = |name| status.lines().find_map(|line| line.strip_prefix(name));
            Some((field("Pid:")?.trim().into(), field("PPid:")?.trim().into()))
        };
        return std::fs::read_dir("/proc").into_iter().flatten().flatten().flat_map(read).collect();
    }
    let listed = Command::new("ps").args(["-A", "-o", "pid=", "-o", "ppid="]).output();
    let listed = listed.map(|output| output.stdout).unwrap_or_default();
    let listed = String::from_utf8_lossy(&listed);
    let pairs = listed.lines().filter_map(|line| line.trim().split_once(' '));
    pairs.map(|(id, parent)| (id.into(), parent.trim().into())).collect()
}
