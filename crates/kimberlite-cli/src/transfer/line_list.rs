//! The lines of a file that a note is about.

/// Number of lines that a note names.
const SHOWN_LINES: usize = 12;

/// The first of some lines, and the number of all of them.
#[derive(Debug, Default)]
pub(super) struct LineList {
    first: Vec<String>,
    count: u64,
}

impl LineList {
    /// Adds the line that follows `lines_before` others.
    pub(super) fn push(&mut self, lines_before: u64) {
        self.count += 1;
        if self.first.len() < SHOWN_LINES {
            self.first.push((lines_before + 1).to_string());
        }
    }

    /// A sentence about the lines, if there are any. `verb` is its singular and plural.
    pub(super) fn note(&self, file: &str, verb: [&str; 2], rest: &str) -> Option<String> {
        let (shown, [one, several]) = (self.first.join(", "), verb);
        Some(match self.count {
            0 => return None,
            1 => format!("{file}: line {shown} {one} {rest}"),
            count if count > SHOWN_LINES as u64 => {
                format!("{file}: lines {shown}, … ({count} in all) {several} {rest}")
            }
            _ => format!("{file}: lines {shown} {several} {rest}"),
        })
    }
}
