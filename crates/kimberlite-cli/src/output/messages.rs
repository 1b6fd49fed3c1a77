//! Notes, hints and errors for the user, on standard error.

use std::io::{self, Write};

use super::{escape, terminal};
use crate::failure::Failure;

/// Prints a note to standard error. If that fails, there is no other place to report it.
pub(crate) fn note(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}

/// Adds a line about how to continue. It is printed immediately for a signal, which has no
/// message.
pub(crate) fn add_hint(failure: Failure, text: &str) -> Failure {
    match failure {
        Failure::Error { code, message, hint } => {
            let hint = hint.map_or(text.to_string(), |hint| format!("{hint}\n  {text}"));
            Failure::Error { code, message, hint: Some(hint) }
        }
        Failure::Signal(_) => {
            note(text);
            failure
        }
        Failure::OutputClosed => failure,
    }
}

/// Prints an error to standard error. If that fails, there is no other place to report it.
pub(crate) fn print_error(failure: &Failure) {
    let Failure::Error { message, hint, .. } = failure else { return };
    let (red, plain) =
        if terminal::stderr_colours() { ("\x1b[1;31m", "\x1b[0m") } else { ("", "") };
    // Messages from servers and file names may contain escape sequences.
    let mut text = format!("{red}kimberlite:{plain} {}\n", escape::lines(message));
    if let Some(hint) = hint {
        text += &format!("  {}\n", escape::lines(hint));
    }
    let _ = io::stderr().write_all(text.as_bytes());
}
