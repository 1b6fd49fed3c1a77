//! Sends signals to the processes that a test has started.

use std::process::{Child, Command};

/// Sends a signal by name, such as `STOP`.
pub fn send_signal(child: &Child, name: &str) -> Result<(), String> {
    // The shell's builtin, because a minimal system has no `kill` program.
    let arguments = ["-c", r#"kill -s "$0" "$1""#, name, &child.id().to_string()];
    match Command::new("sh").args(arguments).status() {
        Ok(status) if status.success() => Ok(()),
        other => Err(format!("did not get SIG{name}: {other:?}")),
    }
}
