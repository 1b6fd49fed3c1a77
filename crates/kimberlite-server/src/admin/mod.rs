//! The admin port: metrics and health checks over HTTP. `port` starts `http::serve` for each
//! address, all with the same `HealthChecks`: however many ask, a check runs only once at a time.

mod cluster_metrics;
pub(crate) mod health;
mod http;
mod maintenance_metrics;
mod metrics_page;
pub(crate) mod port;
mod prometheus;
mod reader_metrics;
mod single_flight;
