//! Passes log lines to JavaScript.

use std::fmt::Write as _;
use std::sync::atomic::{AtomicU8, Ordering};

use kimberlite_wire::LogLevel;
use tracing::field::{Field, Visit};
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber, span};

use crate::imports;

/// The highest level to log; 0 for none.
static MAX_LEVEL: AtomicU8 = AtomicU8::new(0);

struct Collector;

fn number(level: Level) -> u8 {
    match level {
        Level::ERROR => LogLevel::Error,
        Level::WARN => LogLevel::Warn,
        Level::INFO => LogLevel::Info,
        Level::DEBUG => LogLevel::Debug,
        Level::TRACE => LogLevel::Trace,
    }
    .number()
}

impl Subscriber for Collector {
    fn register_callsite(&self, _metadata: &'static Metadata<'static>) -> Interest {
        // The level can change at any time, so it is checked for each line.
        Interest::sometimes()
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        number(*metadata.level()) <= MAX_LEVEL.load(Ordering::Relaxed)
    }

    fn new_span(&self, _span: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _span: &span::Id, _values: &span::Record<'_>) {}

    fn record_follows_from(&self, _span: &span::Id, _follows: &span::Id) {}

    fn event(&self, event: &Event<'_>) {
        let metadata = event.metadata();
        let mut line = Line::default();
        event.record(&mut line);
        line.text.push_str(&line.fields);
        imports::log(number(*metadata.level()), metadata.target(), &line.text);
    }

    fn enter(&self, _span: &span::Id) {}

    fn exit(&self, _span: &span::Id) {}
}

/// The text of a line, and the fields that follow it.
#[derive(Default)]
struct Line {
    text: String,
    fields: String,
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        // Writing to a string does not fail.
        let _ = match field.name() {
            "message" => write!(self.text, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}

/// Passes lines up to this level to JavaScript; 0 stops that.
pub fn set_level(level: u32) {
    // This fails if it was set before, which has no effect: the module has no other subscriber.
    let _ = tracing::subscriber::set_global_default(Collector);
    MAX_LEVEL.store(u8::try_from(level).unwrap_or(u8::MAX), Ordering::Relaxed);
}
