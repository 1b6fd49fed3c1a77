//! Turns log records into plain lines, for bindings to other languages.

use std::fmt::Write as _;

use kimberlite_wire::LogLevel;
use tracing::field::{Field, Visit};
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber, span};

fn log_level(level: Level) -> LogLevel {
    match level {
        Level::ERROR => LogLevel::Error,
        Level::WARN => LogLevel::Warn,
        Level::INFO => LogLevel::Info,
        Level::DEBUG => LogLevel::Debug,
        Level::TRACE => LogLevel::Trace,
    }
}

/// A subscriber of `tracing` that passes each record to a function, as one line.
#[derive(Clone, Copy, Debug)]
pub struct LogSubscriber {
    /// Returns the number of the highest level to pass on; 0 for none.
    pub max_level: fn() -> u8,
    /// Gets a line's level, target and text, on the thread that logs it.
    pub write: fn(LogLevel, &str, String),
}

impl Subscriber for LogSubscriber {
    fn register_callsite(&self, _metadata: &'static Metadata<'static>) -> Interest {
        // The level can change at any time, so it is checked for each line.
        Interest::sometimes()
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        log_level(*metadata.level()).number() <= (self.max_level)()
    }

    fn new_span(&self, _span: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _span: &span::Id, _values: &span::Record<'_>) {}

    fn record_follows_from(&self, _span: &span::Id, _follows: &span::Id) {}

    fn event(&self, event: &Event<'_>) {
        let metadata = event.metadata();
        let mut message = LogMessage::default();
        event.record(&mut message);
        let LogMessage { mut text, fields } = message;
        text.push_str(&fields);
        (self.write)(log_level(*metadata.level()), metadata.target(), text);
    }

    fn enter(&self, _span: &span::Id) {}

    fn exit(&self, _span: &span::Id) {}
}

/// A line's text, and its fields behind it.
#[derive(Default)]
struct LogMessage {
    text: String,
    fields: String,
}

impl Visit for LogMessage {
    /// The default links the standard library's float formatting, which adds 8 KB to a page's
    /// download. The module already contains serde_json's.
    #[cfg(target_family = "wasm")]
    fn record_f64(&mut self, field: &Field, value: f64) {
        let text = serde_json::to_string(&value).unwrap_or_default();
        self.record_debug(field, &format_args!("{text}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        // Writing to a string does not fail.
        let _ = match field.name() {
            "message" => write!(self.text, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}
