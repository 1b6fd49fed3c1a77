//! Writes the text format of Prometheus, version 0.0.4.

use std::fmt::{Display, Write};

use kimberlite_engine::Histogram;

/// A metrics page that is being written.
#[derive(Debug, Default)]
pub(super) struct MetricsPage {
    out: String,
    name: &'static str,
}

/// The type of a metric.
#[derive(Clone, Copy, Debug)]
pub(super) enum MetricKind {
    Counter,
    Gauge,
    Histogram,
}

/// Labels and their values.
pub(super) type Labels<'a> = &'a [(&'a str, &'a str)];

impl MetricsPage {
    /// Begins a metric.
    pub(super) fn metric(&mut self, name: &'static str, kind: MetricKind, help: &str) {
        self.name = name;
        let kind = match kind {
            MetricKind::Counter => "counter",
            MetricKind::Gauge => "gauge",
            MetricKind::Histogram => "histogram",
        };
        // Writing to a string cannot fail; the same holds below.
        let _ = writeln!(self.out, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    /// Adds a value of the current metric.
    pub(super) fn value(&mut self, labels: Labels<'_>, value: impl Display) {
        self.line("", labels, None, value);
    }

    /// Adds a counter with a single value.
    pub(super) fn counter(&mut self, name: &'static str, help: &str, value: impl Display) {
        self.metric(name, MetricKind::Counter, help);
        self.value(&[], value);
    }

    /// Adds a gauge with a single value.
    pub(super) fn gauge(&mut self, name: &'static str, help: &str, value: impl Display) {
        self.metric(name, MetricKind::Gauge, help);
        self.value(&[], value);
    }

    /// Adds a histogram whose values are divided by `unit`.
    pub(super) fn histogram(&mut self, labels: Labels<'_>, histogram: &Histogram, unit: f64) {
        let (at_most, count) = histogram.cumulative();
        for (bound, below) in at_most {
            let bound = (bound as f64 / unit).to_string();
            self.line("_bucket", labels, Some(&bound), below);
        }
        self.line("_bucket", labels, Some("+Inf"), count);
        self.line("_sum", labels, None, histogram.sum() as f64 / unit);
        self.line("_count", labels, None, count);
    }

    fn line(&mut self, suffix: &str, labels: Labels<'_>, bound: Option<&str>, value: impl Display) {
        let _ = write!(self.out, "{}{suffix}", self.name);
        let bound = bound.map(|bound| ("le", bound));
        for (place, (label, text)) in labels.iter().copied().chain(bound).enumerate() {
            let open = if place == 0 { '{' } else { ',' };
            let text = text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
            let _ = write!(self.out, "{open}{label}=\"{text}\"");
        }
        let close = if labels.is_empty() && bound.is_none() { "" } else { "}" };
        let _ = writeln!(self.out, "{close} {value}");
    }

    /// The page.
    pub(super) fn finish(self) -> String {
        self.out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Values, labels and histograms follow the format.
    #[test]
    fn writes_the_format() {
        let mut text = MetricsPage::default();
        text.counter("a_total", "How many.", 3);
        text.metric("b", MetricKind::Gauge, "Which.");
        text.value(&[("x", "1"), ("y", "z")], 0.5);
        let histogram = Histogram::of_durations();
        histogram.observe(60);
        text.metric("c_seconds", MetricKind::Histogram, "How long.");
        text.histogram(&[("x", "1")], &histogram, 1e6);
        let text = text.finish();
        assert!(text.starts_with("# HELP a_total How many.\n# TYPE a_total counter\na_total 3\n"));
        assert!(text.contains("b{x=\"1\",y=\"z\"} 0.5\n"));
        assert!(text.contains("c_seconds_bucket{x=\"1\",le=\"0.00005\"} 0\n"), "{text}");
        assert!(text.contains("c_seconds_bucket{x=\"1\",le=\"0.0001\"} 1\n"));
        assert!(text.contains("c_seconds_bucket{x=\"1\",le=\"+Inf\"} 1\n"));
        assert!(text.ends_with("c_seconds_sum{x=\"1\"} 0.00006\nc_seconds_count{x=\"1\"} 1\n"));
    }
}
