//! Metrics of the background jobs, with the label `task`, because Prometheus sets `job` itself.

use kimberlite_engine::{Engine, JobStatus};
use prometheus::proto::MetricType;

use super::prometheus::MetricsPage;

pub(super) fn render(page: &mut MetricsPage, engine: &Engine) {
    let jobs = engine.scheduler().status();
    let mut metric = |name, kind, help, value: fn(&JobStatus) -> f64| {
        page.metric(name, kind, help);
        jobs.iter().for_each(|job| page.value(&[("task", job.kind.name())], value(job)));
    };
    let help = "Bytes that each background task has processed.";
    metric("kimberlite_maintenance_bytes_total", MetricType::COUNTER, help, |job| job.bytes as f64);
    let help = "The time that each background task has worked.";
    metric("kimberlite_maintenance_seconds_total", MetricType::COUNTER, help, |job| {
        job.busy.as_secs_f64()
    });
    let help = "Bytes that each background task still has to process, as far as it knows.";
    metric("kimberlite_maintenance_pending_bytes", MetricType::GAUGE, help, |job| {
        job.pending_bytes as f64
    });
    let help = "1 from the failure of a background task until it recovers, else 0.";
    metric("kimberlite_maintenance_failing", MetricType::GAUGE, help, |job| {
        u8::from(job.failure.is_some()).into()
    });
}
