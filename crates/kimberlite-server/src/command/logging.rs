//! Log output, and everything else that the program writes to standard error.

use std::io::Write;
use std::sync::OnceLock;
use std::time::Duration;

use kimberlite_server::{LogConfig, LogFormat, LogOutput, log_panics};
use kimberlite_wire::Error;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use super::line_limit::LineLimit;

/// Checks the level. INVALID_ARGUMENT if it is invalid.
pub(crate) fn check(config: &LogConfig) -> Result<(), Error> {
    filter(config).map(|_| ())
}

/// The valid levels. `EnvFilter` would take any other single word for a target's name and show only
/// that target's lines.
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

fn filter(config: &LogConfig) -> Result<EnvFilter, Error> {
    let level = &config.level;
    let refused = |why: &str| {
        Error::invalid(format!(
            "log.level {level:?}: {why}; use error, warn, info, debug, trace, or a filter such as \
             \"info,kimberlite=debug\""
        ))
    };
    let is_known = |part: &str| {
        part.contains('=') || LEVELS.iter().any(|known| part.trim().eq_ignore_ascii_case(known))
    };
    if let Some(part) = level.split(',').find(|part| !is_known(part)) {
        return Err(refused(&format!("{part:?} is not a level")));
    }
    // openraft logs every heartbeat that fails; members log what an operator needs to know.
    let quiet = if level.contains("openraft") { "" } else { ",openraft=off" };
    EnvFilter::try_new(format!("{level}{quiet}")).map_err(|e| refused(&e.to_string()))
}

/// How long the program waits at exit for its last lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Set when the log starts. From then on nothing else writes to standard error.
static WRITER: OnceLock<LogOutput> = OnceLock::new();

/// Writes text that is not a log line. A failure is ignored: there is no other place to report it.
pub(crate) fn print_error(text: &str) {
    let _ = match WRITER.get() {
        Some(writer) => writer.clone().write_all(text.as_bytes()),
        None => std::io::stderr().write_all(text.as_bytes()),
    };
}

/// Waits briefly for the last lines to be written.
pub(crate) fn finish() {
    if let Some(writer) = WRITER.get() {
        writer.finish(FLUSH_TIMEOUT);
    }
}

/// Sends everything from now on to a file instead of standard error.
#[cfg(windows)]
pub(crate) fn redirect(file: std::fs::File) -> Result<(), Error> {
    let writer = LogOutput::file(file)?;
    WRITER.get_or_init(|| writer);
    Ok(())
}

/// Starts logging to standard error. INVALID_ARGUMENT if the level is invalid.
pub(crate) fn start(config: &LogConfig) -> Result<(), Error> {
    let filter = filter(config)?;
    let writer = WRITER.get().cloned().map_or_else(LogOutput::stderr, Ok)?;
    let writer = WRITER.get_or_init(|| writer);
    log_panics();
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(move || writer.clone())
        // Formatting errors would be written to standard error directly, past the writer.
        .log_internal_errors(false);
    let started = match config.format {
        LogFormat::Text => builder.finish().with(LineLimit).try_init(),
        LogFormat::Json => builder.json().flatten_event(true).finish().with(LineLimit).try_init(),
    };
    started.map_err(|e| Error::invalid(format!("cannot start the log: {e}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Levels and filters are accepted; a word that is not a level is not mistaken for a target.
    #[test]
    fn levels_are_checked() {
        let checked = |level: &str| {
            let config = LogConfig { level: level.to_string(), ..LogConfig::default() };
            check(&config).map_err(|error| error.detail)
        };
        for level in ["info", "WARN", "info,kimberlite=debug", "kimberlite_server=trace"] {
            checked(level).unwrap();
        }
        for level in ["loud", "", "info,loud", "info,kimberlite=verbose"] {
            let detail = checked(level).unwrap_err();
            assert!(detail.contains("log.level") && detail.contains("debug"), "{detail}");
        }
    }
}
