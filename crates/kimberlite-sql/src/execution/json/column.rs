//! Values at paths as columns of a stream, looked up in the loaded block without a copy of the
//! event.

use rusqlite::ffi;

use super::member_finder::MemberFinder;
use super::path::{self, PathStep};
use super::scan::{self, FoundValue};

/// A path that a statement reads of its events with `data ->> '…'`.
#[derive(Debug)]
pub(crate) struct PathColumn {
    path: Vec<u8>,
    steps: Vec<PathStep>,
    finder: Option<MemberFinder>,
    /// Whether it returns a real as a blob with the digits that the event has.
    pub(crate) is_written: bool,
}

impl PathColumn {
    /// The column of a constant path; `None` if only SQLite reads the path.
    pub(crate) fn new(path: &[u8]) -> Option<PathColumn> {
        let steps = path::parse_short(path, ffi::SQLITE_TEXT)?;
        let finder = match steps.first() {
            Some(PathStep::Key(key)) => MemberFinder::new(key),
            _ => None,
        };
        Some(PathColumn { path: path.to_vec(), steps, finder, is_written: false })
    }

    /// The path as the statement wrote it.
    pub(crate) fn path(&self) -> &[u8] {
        &self.path
    }

    pub(crate) fn steps(&self) -> &[PathStep] {
        &self.steps
    }

    /// Finds the value in an event; `None` if the event is not strict JSON. One that is known to be
    /// strict is not checked again.
    pub(crate) fn find(&self, text: &[u8], is_strict: bool) -> Option<FoundValue> {
        if !is_strict {
            return scan::find(text, &self.steps);
        }
        let found = self.finder.as_ref().and_then(|finder| finder.find(text));
        match found {
            Some(Some(value)) => scan::follow(text, value, &self.steps[1..]),
            Some(None) => return Some(None),
            None => scan::follow(text, scan::space(text, 0), &self.steps),
        }
        .map(|(found, _, _)| found)
    }
}
