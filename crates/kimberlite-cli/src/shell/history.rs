//! The history of typed lines.

use std::path::PathBuf;

use super::helper::LineEditor;
use crate::output::note;

/// The path of the history file; empty for no history.
const HISTORY_VARIABLE: &str = "KIMBERLITE_HISTORY";

/// The history file, which only its owner can read, because statements may contain confidential
/// data.
pub(super) struct History {
    path: Option<PathBuf>,
}

/// Loads the history of earlier shells. Without a file there is only the history of this shell.
pub(super) fn open(lines: &mut LineEditor) -> History {
    let Some(path) = path() else { return History { path: None } };
    let made = path.parent().map_or(Ok(()), std::fs::create_dir_all);
    if let Err(e) = made {
        note(&format!("no history will be saved: {}: {e}", path.display()));
        return History { path: None };
    }
    // The file does not exist before the first line.
    let _ = lines.load_history(&path);
    History { path: Some(path) }
}

impl History {
    /// Adds a line and saves it immediately, because a signal may end the shell.
    pub(super) fn add(&self, lines: &mut LineEditor, line: &str) {
        let added = lines.add_history_entry(line.trim_end());
        if let (Ok(true), Some(path)) = (added, &self.path) {
            // A failure must not interrupt the user.
            let _ = lines.append_history(path);
        }
    }
}

fn path() -> Option<PathBuf> {
    if let Some(path) = std::env::var_os(HISTORY_VARIABLE) {
        return (!path.is_empty()).then(|| PathBuf::from(path));
    }
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|p| p.is_absolute());
    let state = absolute("XDG_STATE_HOME")
        .or_else(|| absolute("LOCALAPPDATA").filter(|_| cfg!(windows)))
        .or_else(|| absolute("HOME").map(|home| home.join(".local/state")))?;
    Some(state.join("kimberlite/history"))
}
