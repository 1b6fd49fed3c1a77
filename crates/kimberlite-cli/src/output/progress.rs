//! Progress bars on standard error, if it is a terminal.

use std::io::IsTerminal;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::output::terminal;

/// A progress bar that counts events.
pub(crate) fn events_bar(what: &'static str, total: u64) -> ProgressBar {
    bar(what, Some(total), "{human_pos}/{human_len} events {eta}")
}

/// A progress bar that counts entries of the log, whose number is set later.
pub(crate) fn entries_bar(what: &'static str) -> ProgressBar {
    bar(what, Some(1), "{human_pos}/{human_len} entries {elapsed}")
}

/// A progress bar that counts bytes, with or without a known total.
pub(crate) fn bytes_bar(what: &'static str, total: Option<u64>) -> ProgressBar {
    let counts = if total.is_some() {
        "{bytes}/{total_bytes} {bytes_per_sec} {eta}"
    } else {
        "{bytes} {bytes_per_sec}"
    };
    bar(what, total, counts)
}

/// Shows the elapsed time of work whose size is unknown.
pub(crate) fn spinner(what: &'static str) -> ProgressBar {
    let spinner = bar(what, None, "{spinner} {elapsed}");
    spinner.enable_steady_tick(std::time::Duration::from_millis(200));
    spinner
}

/// Shows the completed bar, then clears the line.
pub(crate) fn end(bar: &ProgressBar) {
    bar.finish();
    bar.finish_and_clear();
}

/// The bar uses the remaining width of the terminal. Without a terminal nothing is shown.
fn bar(what: &'static str, total: Option<u64>, counts: &str) -> ProgressBar {
    let colour = if terminal::stderr_colours() { ":.cyan" } else { "" };
    let template = match total {
        Some(_) => format!("{{msg}} [{{wide_bar{colour}}}] {counts}"),
        None => format!("{{msg}} {counts}"),
    };
    let target = if std::io::stderr().is_terminal() {
        ProgressDrawTarget::stderr()
    } else {
        ProgressDrawTarget::hidden()
    };
    let bar = ProgressBar::with_draw_target(total, target);
    // The templates above are valid; the default style would be used otherwise.
    if let Ok(style) = ProgressStyle::with_template(&template) {
        bar.set_style(style.progress_chars("=> "));
    }
    bar.set_message(what);
    bar
}
