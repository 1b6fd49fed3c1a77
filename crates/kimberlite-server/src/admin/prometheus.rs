//! Collects the values of one scrape for the text encoder of the `prometheus` crate.
//!
//! The crate's own metric types are not used. Its labeled metrics take a lock for each update, and
//! its histogram would have to be linked into every library that embeds the engine.

use kimberlite_engine::Histogram;
use num_traits::AsPrimitive;
use prometheus::TextEncoder;
use prometheus::proto::{self, Metric, MetricFamily, MetricType};

/// A metrics page that is being written.
#[derive(Debug, Default)]
pub(super) struct MetricsPage(Vec<MetricFamily>);

/// Labels and their values.
pub(super) type Labels<'a> = &'a [(&'a str, &'a str)];

impl MetricsPage {
    /// Begins a metric.
    pub(super) fn metric(&mut self, name: &str, kind: MetricType, help: &str) {
        let mut family = MetricFamily::default();
        family.set_name(name.into());
        family.set_field_type(kind);
        family.set_help(help.into());
        self.0.push(family);
    }

    /// Adds a value of the current counter or gauge.
    pub(super) fn value(&mut self, labels: Labels<'_>, value: impl AsPrimitive<f64>) {
        // The encoder reads the one that matches the metric's type.
        let (mut counter, mut gauge) = (proto::Counter::default(), proto::Gauge::default());
        counter.set_value(value.as_());
        gauge.set_value(value.as_());
        let mut sample = Metric::from_gauge(gauge);
        sample.set_counter(counter);
        self.add(labels, sample);
    }

    /// Adds a counter with a single value.
    pub(super) fn counter(&mut self, name: &str, help: &str, value: impl AsPrimitive<f64>) {
        self.metric(name, MetricType::COUNTER, help);
        self.value(&[], value);
    }

    /// Adds a gauge with a single value.
    pub(super) fn gauge(&mut self, name: &str, help: &str, value: impl AsPrimitive<f64>) {
        self.metric(name, MetricType::GAUGE, help);
        self.value(&[], value);
    }

    /// Adds a histogram whose values are divided by `unit`.
    pub(super) fn histogram(&mut self, labels: Labels<'_>, histogram: &Histogram, unit: f64) {
        let (at_most, count) = histogram.cumulative();
        let buckets = at_most.into_iter().map(|(bound, count)| {
            let mut bucket = proto::Bucket::default();
            bucket.set_upper_bound(bound as f64 / unit);
            bucket.set_cumulative_count(count);
            bucket
        });
        let (mut values, mut sample) = (proto::Histogram::default(), Metric::default());
        values.set_bucket(buckets.collect());
        values.set_sample_count(count);
        values.set_sample_sum(histogram.sum() as f64 / unit);
        sample.set_histogram(values);
        self.add(labels, sample);
    }

    fn add(&mut self, labels: Labels<'_>, mut sample: Metric) {
        let pairs = labels.iter().map(|&(name, value)| {
            let mut pair = proto::LabelPair::default();
            pair.set_name(name.into());
            pair.set_value(value.into());
            pair
        });
        sample.set_label(pairs.collect());
        self.0.last_mut().expect("a metric has begun").mut_metric().push(sample);
    }

    /// The page, without the metrics that have no values.
    pub(super) fn finish(mut self) -> String {
        self.0.retain(|family| !family.get_metric().is_empty());
        TextEncoder.encode_to_string(&self.0).expect("every metric has a name and a value")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Values, labels and histograms follow the format, and a metric may have no values.
    #[test]
    fn writes_the_format() {
        let mut text = MetricsPage::default();
        text.counter("a_total", "How many.", 3);
        text.metric("empty", MetricType::GAUGE, "None yet.");
        text.metric("b", MetricType::GAUGE, "Which.");
        text.value(&[("x", "1"), ("y", "z")], 0.5);
        let histogram = Histogram::of_durations();
        histogram.observe(60);
        text.metric("c_seconds", MetricType::HISTOGRAM, "How long.");
        text.histogram(&[("x", "1")], &histogram, 1e6);
        let text = text.finish();
        assert!(text.starts_with("# HELP a_total How many.\n# TYPE a_total counter\na_total 3\n"));
        assert!(!text.contains("empty"));
        assert!(text.contains("b{x=\"1\",y=\"z\"} 0.5\n"));
        assert!(text.contains("c_seconds_bucket{x=\"1\",le=\"0.00005\"} 0\n"), "{text}");
        assert!(text.contains("c_seconds_bucket{x=\"1\",le=\"0.0001\"} 1\n"));
        assert!(text.contains("c_seconds_bucket{x=\"1\",le=\"+Inf\"} 1\n"));
        assert!(text.ends_with("c_seconds_sum{x=\"1\"} 0.00006\nc_seconds_count{x=\"1\"} 1\n"));
    }
}
