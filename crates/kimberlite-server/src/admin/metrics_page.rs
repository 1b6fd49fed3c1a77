//! Renders the metrics page.

use std::sync::atomic::{AtomicU64, Ordering};

use kimberlite_engine::QuotaStats;
use kimberlite_wire::Operation;
use prometheus::proto::MetricType;

use super::cluster_metrics;
use super::health::DiskUse;
use super::prometheus::MetricsPage;
use super::reader_metrics::{self, ListedReaders};
use crate::log_output::lost_lines;
use crate::metrics::ServerLimit;
use crate::net::disk_waits::wait_count;
use crate::process::{ProcessStats, descriptor_limit};
use crate::state::SharedState;

/// Microseconds per second.
const SECOND: f64 = 1e6;

/// The current metrics page, including the given health, disk use and readers.
pub(super) fn render(
    shared: &SharedState,
    is_healthy: bool,
    disk: DiskUse,
    readers: &ListedReaders,
) -> String {
    let mut page = MetricsPage::default();
    connections(&mut page, shared);
    requests(&mut page, shared);
    memory(&mut page, shared);
    log(&mut page, shared);
    encryption(&mut page, shared);
    removal(&mut page, shared);
    moves(&mut page, shared);
    super::maintenance_metrics::render(&mut page, &shared.engine);
    quotas(&mut page, shared);
    clock(&mut page, shared);
    reader_metrics::render(&mut page, readers);
    if let Some(cluster) = &shared.cluster {
        cluster_metrics::render(&mut page, cluster);
    }
    operation(&mut page, shared, is_healthy, disk);
    certificates(&mut page, shared);
    process(&mut page, shared);
    page.finish()
}

fn connections(page: &mut MetricsPage, shared: &SharedState) {
    let metrics = &shared.metrics;
    page.metric("kimberlite_connections", MetricType::GAUGE, "Connections by state.");
    page.value(&[("state", "open")], shared.connections_open());
    page.value(&[("state", "handshake")], shared.handshakes.len());
    let help = "Accepted connections.";
    page.counter("kimberlite_connections_accepted_total", help, metrics.accepted.get());
    let help = "Authenticated connections.";
    page.counter("kimberlite_connections_opened_total", help, metrics.opened.get());
    let help = "Refused connections, by the error sent to the client.";
    page.metric("kimberlite_connections_refused_total", MetricType::COUNTER, help);
    for (error, count) in metrics.refused.occurred() {
        page.value(&[("error", error)], count);
    }
    page.value(&[("error", "none")], metrics.lost.get());
    let help = "Failed accepts, for example for lack of file descriptors.";
    page.counter("kimberlite_accept_errors_total", help, metrics.accept_errors.get());
    let help = "Times that a request has needed data which was not in memory.";
    page.counter("kimberlite_disk_waits_total", help, wait_count());
    let help = "Logins with a wrong token.";
    page.counter("kimberlite_auth_failures_total", help, metrics.wrong_tokens.get());
    let help = "Failed attempts to fetch the OIDC provider's keys.";
    page.counter("kimberlite_oidc_fetch_failures_total", help, metrics.failed_key_fetches.get());
    let help = "Requests and connections that a limit of the server refused or closed.";
    page.metric("kimberlite_bound_reached_total", MetricType::COUNTER, help);
    for limit in ServerLimit::ALL {
        page.value(&[("bound", limit.option())], metrics.limits[limit as usize].get());
    }
    let help = "Bytes received from clients, after TLS decryption.";
    page.counter("kimberlite_received_bytes_total", help, metrics.received_bytes.get());
    let help = "Bytes sent to clients, before TLS encryption.";
    page.counter("kimberlite_sent_bytes_total", help, metrics.sent_bytes.get());
    page.metric(
        "kimberlite_reloads_total",
        MetricType::COUNTER,
        "Reloads of tokens and certificates.",
    );
    page.value(&[("outcome", "ok")], metrics.reloads.get());
    page.value(&[("outcome", "failed")], metrics.failed_reloads.get());
    let help = "1 from a failed reload until one succeeds, else 0.";
    let is_failing = !shared.reloads.failing_parts().is_empty();
    page.gauge("kimberlite_reload_failing", help, u8::from(is_failing));
}

fn encryption(page: &mut MetricsPage, shared: &SharedState) {
    let pending = shared.engine.encrypted_disk().map(|disk| disk.pending());
    let help = "Whether the server has encryption keys.";
    page.gauge("kimberlite_encryption_enabled", help, u8::from(pending.is_some()));
    let help = "Size of the files that await conversion to the first key, by their present state.";
    page.metric("kimberlite_encryption_pending_bytes", MetricType::GAUGE, help);
    let pending = pending.unwrap_or_default();
    page.value(&[("state", "plaintext")], pending.plaintext_bytes);
    page.value(&[("state", "old_key")], pending.old_key_bytes);
}

fn removal(page: &mut MetricsPage, shared: &SharedState) {
    let stats = shared.engine.removal_stats();
    let help = "Age of the oldest removal whose events are still in the files; 0 if there is none.";
    page.gauge("kimberlite_compaction_pending_seconds", help, stats.pending_for.as_secs());
    let help = "1 while that age exceeds removal.within_hours.";
    page.gauge("kimberlite_compaction_overdue", help, u8::from(stats.is_overdue));
    let help = "Tenants whose automatic expiry is suspended after a restore or a jump in time.";
    page.gauge("kimberlite_expiry_suspended_tenants", help, stats.suspended_tenants);
    let help = "Failures of a tenant's automatic expiry.";
    page.counter("kimberlite_expiry_failures_total", help, stats.expiry_failures);
    let help = "Due events that this server's last expiry of each tenant has kept, by reason.";
    page.metric("kimberlite_expiry_kept_events", MetricType::GAUGE, help);
    for (reason, events) in shared.engine.kept_events() {
        page.value(&[("reason", reason)], events);
    }
    let help = "Tenants with expiry policies or open erasure requests while removal is disabled.";
    page.gauge("kimberlite_removal_stalled_tenants", help, stats.stalled_tenants);
}

fn moves(page: &mut MetricsPage, shared: &SharedState) {
    let (frozen, released) = shared.engine.frozen_tenants();
    let help = "Tenants that reject their clients because of an unfinished move.";
    page.metric("kimberlite_frozen_tenants", MetricType::GAUGE, help);
    page.value(&[("state", "frozen")], frozen.len());
    page.value(&[("state", "released")], released.len());
}

fn quotas(page: &mut MetricsPage, shared: &SharedState) {
    let quotas = shared.engine.quotas();
    let mut gauge = |name, help, value: fn(&QuotaStats) -> u64| {
        page.metric(name, MetricType::GAUGE, help);
        for quota in &quotas {
            page.value(&[("tenant", &quota.tenant_id.to_string())], value(quota));
        }
    };
    gauge("kimberlite_tenant_quota_bytes", "A tenant's storage quota.", |quota| quota.quota_bytes);
    let help = "Stored size of the retained events of a tenant that has a quota.";
    gauge("kimberlite_tenant_used_bytes", help, |quota| quota.used_bytes);
}

fn clock(page: &mut MetricsPage, shared: &SharedState) {
    let stats = shared.engine.clock_stats();
    let help = "How far the log's time is ahead of the clock; 0 if it is not.";
    page.gauge("kimberlite_log_ahead_seconds", help, stats.log_ahead.as_secs());
    let help = "1 while the clock has jumped ahead and is neither corrected nor confirmed.";
    page.gauge("kimberlite_clock_jumped", help, u8::from(stats.has_jumped));
}

fn requests(page: &mut MetricsPage, shared: &SharedState) {
    let operations = || {
        let requests =
            Operation::ALL.into_iter().filter(|operation| *operation != Operation::Hello);
        requests.map(|operation| (operation.name(), shared.metrics.of(operation)))
    };
    let help = "Requests by operation and outcome: ok, or the error. A request whose response \
                fails halfway counts as both.";
    page.metric("kimberlite_requests_total", MetricType::COUNTER, help);
    for (name, counted) in operations() {
        page.value(&[("operation", name), ("outcome", "ok")], counted.answered.get());
        for (error, count) in counted.failed.occurred() {
            page.value(&[("operation", name), ("outcome", error)], count);
        }
    }
    let help = "Time from a request's arrival to the beginning of its response.";
    page.metric("kimberlite_request_duration_seconds", MetricType::HISTOGRAM, help);
    for (name, counted) in operations() {
        page.histogram(&[("operation", name)], &counted.latency, SECOND);
    }
    let help = "In-flight requests, subscriptions included.";
    page.gauge("kimberlite_requests_inflight", help, shared.requests_inflight());
    let help = "Active subscriptions.";
    page.gauge("kimberlite_subscriptions", help, shared.subscriptions());
    let load = shared.engine.load();
    page.metric("kimberlite_queries", MetricType::GAUGE, "Statements and verifications by state.");
    page.value(&[("state", "running")], load.queries_running);
    page.value(&[("state", "waiting")], load.queries_waiting);
    page.value(&[("state", "aside")], load.queries_aside);
}

fn memory(page: &mut MetricsPage, shared: &SharedState) {
    let load = shared.engine.load();
    let help = "Accounted memory, by what holds it.";
    page.metric("kimberlite_memory_bytes", MetricType::GAUGE, help);
    page.value(&[("held_by", "requests")], shared.requests.used());
    page.value(&[("held_by", "buffers")], shared.buffers.used());
    page.value(&[("held_by", "commit_queue")], load.queued_bytes);
    page.value(&[("held_by", "queries")], load.query_bytes);
    let (unsent_bytes, max_unsent_bytes) = shared.engine.unsent_bytes();
    page.value(&[("held_by", "unsent_events")], unsent_bytes);
    let help = "Limits of the accounted memory.";
    page.metric("kimberlite_memory_limit_bytes", MetricType::GAUGE, help);
    page.value(&[("held_by", "requests")], shared.limits.total_queue_bytes);
    page.value(&[("held_by", "buffers")], shared.buffers.total());
    page.value(&[("held_by", "queries")], shared.query_total_bytes);
    page.value(&[("held_by", "unsent_events")], max_unsent_bytes);
}

fn log(page: &mut MetricsPage, shared: &SharedState) {
    let stats = shared.engine.commit_stats();
    let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let counters = [
        ("kimberlite_commits_total", "Commit groups that became durable.", &stats.groups),
        (
            "kimberlite_appends_total",
            "Appends acknowledged as durable, repeated ones included.",
            &stats.appends,
        ),
        ("kimberlite_events_total", "Events in these appends.", &stats.events),
        ("kimberlite_block_bytes_total", "Bytes of durable blocks.", &stats.block_bytes),
        ("kimberlite_audit_records_total", "Durable audit records.", &stats.audit_records),
    ];
    for (name, help, counter) in counters {
        page.counter(name, help, get(counter));
    }
    let help = "Requests per commit group.";
    page.metric("kimberlite_commit_requests", MetricType::HISTOGRAM, help);
    page.histogram(&[], &stats.group_requests, 1.0);
    let help = "Time to write and sync a commit group.";
    page.metric("kimberlite_commit_duration_seconds", MetricType::HISTOGRAM, help);
    page.histogram(&[], &stats.commit, SECOND);
    let help = "Time of a commit group's fdatasync.";
    page.metric("kimberlite_fdatasync_duration_seconds", MetricType::HISTOGRAM, help);
    page.histogram(&[], &stats.sync, SECOND);
    let help = "The newest applied position of the log.";
    page.gauge("kimberlite_log_position", help, shared.engine.position());
    let help = "The number of the log's newest segment, known from the first commit after a start.";
    page.gauge("kimberlite_log_segment", help, get(&stats.segment));
    let help = "1 while the log accepts changes, 0 after it has failed and needs a restart.";
    page.gauge("kimberlite_log_writable", help, u8::from(shared.accepts_changes()));
    let backup = shared.engine.backup_progress();
    let help = "The position up to which a backup has the log; 0 until one reports after a start.";
    page.gauge("kimberlite_backup_position", help, backup.map_or(0, |backup| backup.position));
    let help = "The Unix time before which that backup has every change; 0 until one reports.";
    let seconds = backup.map_or(0, |backup| backup.timestamp_ns / 1_000_000_000);
    page.gauge("kimberlite_backup_timestamp_seconds", help, seconds);
}

/// Metrics that an operator may have to act on.
fn operation(page: &mut MetricsPage, shared: &SharedState, is_healthy: bool, disk: DiskUse) {
    let help = "1 while /healthz returns 200, else 0.";
    page.gauge("kimberlite_healthy", help, u8::from(is_healthy));
    let damage = shared.engine.damage();
    let help = "Requests that encountered damaged data; the log names the file to restore.";
    page.counter("kimberlite_corruption_total", help, damage.met());
    let help = "Known damaged ranges in the log, at most 1000.";
    page.gauge("kimberlite_damaged_places", help, damage.places().len());
    let help =
        "Checkpoints that the last start could not use, so that it replayed more of the log.";
    page.gauge("kimberlite_rejected_checkpoints", help, shared.engine.rejected_checkpoints());
    let help = "The maximum read rate of the background scrub; 0 if it is disabled.";
    page.gauge("kimberlite_scrub_limit_bytes_per_second", help, shared.engine.scrubber().rate());
    let scrub = shared.engine.scrubber().stats();
    let help = "Bytes that the background scrub has validated.";
    page.counter("kimberlite_scrub_bytes_total", help, scrub.bytes);
    let help = "Completed passes of the background scrub over the log.";
    page.counter("kimberlite_scrub_passes_total", help, scrub.passes);
    let help = "Damaged ranges of the log that this server has rewritten.";
    page.counter("kimberlite_repairs_total", help, scrub.repairs);
    let help = "Index files that had valid checksums, but did not agree with the log.";
    page.counter("kimberlite_index_mismatches_total", help, scrub.index_mismatches);
    let help = "1 if the index has copies of the small events in all complete segments.";
    page.gauge("kimberlite_index_has_copies", help, u8::from(shared.engine.has_index_copies()));
    let help = "Lines of the server's own log output that could not be written.";
    page.counter("kimberlite_log_lines_lost_total", help, lost_lines());
    let known = [
        ("kimberlite_data_bytes", "Disk space used by the database's files.", disk.data_bytes),
        (
            "kimberlite_disk_free_bytes",
            "Free space on the data directory's file system.",
            disk.free_bytes,
        ),
        (
            "kimberlite_disk_size_bytes",
            "Size of the data directory's file system.",
            disk.total_bytes,
        ),
    ];
    gauges(page, &known);
}

fn certificates(page: &mut MetricsPage, shared: &SharedState) {
    let files = shared.certificates();
    let Some(earliest) = files.iter().map(|file| file.not_after).min() else { return };
    let help = "The Unix time at which the first certificate expires, including CAs.";
    page.gauge("kimberlite_certificate_expiry_timestamp_seconds", help, earliest);
    let help = "The Unix time at which the first certificate in each file expires.";
    page.metric("kimberlite_certificate_file_expiry_timestamp_seconds", MetricType::GAUGE, help);
    for file in files.iter() {
        page.value(&[("option", file.option)], file.not_after);
    }
}

/// Gauges that are left out while their value is unknown.
fn gauges(page: &mut MetricsPage, known: &[(&'static str, &str, Option<u64>)]) {
    for (name, help, value) in known {
        if let Some(value) = value {
            page.gauge(name, help, *value);
        }
    }
}

fn process(page: &mut MetricsPage, shared: &SharedState) {
    let help = "Always 1, labelled with the version and the commit.";
    page.metric("kimberlite_build_info", MetricType::GAUGE, help);
    let commit = crate::build_info::commit();
    page.value(&[("version", env!("CARGO_PKG_VERSION")), ("commit", commit)], 1);
    let help = "Always 1, labelled with the database's id, which all members of a cluster share.";
    page.metric("kimberlite_database_info", MetricType::GAUGE, help);
    let log_id = format!("{:032x}", u128::from_be_bytes(shared.engine.log_id()));
    page.value(&[("log_id", &log_id)], 1);
    let started = shared.metrics.started_ms as f64 / 1e3;
    let help = "When the server started, in seconds since the Unix epoch.";
    page.gauge("process_start_time_seconds", help, started);
    let process = ProcessStats::now();
    let known = [
        ("process_resident_memory_bytes", "Resident memory.", process.resident_bytes),
        ("process_virtual_memory_bytes", "Virtual memory.", process.virtual_bytes),
        ("process_open_fds", "Open files and sockets.", process.open_files),
        ("process_max_fds", "Limit of open files and sockets.", descriptor_limit()),
        ("process_threads", "Threads.", process.threads),
    ];
    gauges(page, &known);
}
