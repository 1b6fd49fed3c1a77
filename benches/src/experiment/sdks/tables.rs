//! Formats the figures behind the table of requirements.

use super::requirements::{THROUGHPUT, interval};
use super::results::{Backend, Comparison, Metric, Results, Row};
use crate::figures::{Figures, short};

/// The section on every language's memory and cold start.
pub fn footprints(all: &[Results]) -> String {
    let mut text = String::from(
        "## Memory and cold start\n\n\
         A figure with `+` is in addition to the empty program's.\n\n\
         | SDK | runtime | RSS, empty program | connected | holding 256 MB | cold start | \
         first start | cold start with the runtime |\n\
         | --- | --- | --- | --- | --- | --- | --- | --- |\n",
    );
    for Results { program, footprint, .. } in all.iter().filter(|r| !r.program.sdk.latency_only) {
        text += &format!(
            "| {} | {} | {:.1} MB | {:+.1} MB | {:+.0} MB | {:+.0} ms ({}) | {:+.0} ms | \
             {:.0} ms |\n",
            program.sdk.title,
            program.runtime,
            footprint.empty_mb.median(),
            footprint.connected_mb.median(),
            footprint.holding_mb.median(),
            footprint.cold_start_ms.median(),
            range(&footprint.cold_start_ms),
            footprint.first_start_ms.median(),
            footprint.total_start_ms.median(),
        );
    }
    text
}

/// The section on one language's throughput and latency.
pub fn comparisons(results: &Results) -> String {
    let sdk = results.program.sdk;
    let mut text = format!(
        "## {}\n\n| workload | server | versus Rust | `memory:` | versus Rust |\n\
         | --- | --- | --- | --- | --- |\n",
        sdk.title
    );
    let rows = |metric| results.rows.iter().filter(move |row| row.metric == metric);
    for row in
        [Metric::RequiredRate, Metric::ConcurrentRate, Metric::OtherRate].into_iter().flat_map(rows)
    {
        let [server, memory] = [Backend::Server, Backend::Memory].map(|b| rate_cells(row, b));
        text += &line(&row.title, server, memory);
    }
    for (p50, p99) in rows(Metric::P50).zip(rows(Metric::P99)) {
        let [server, memory] =
            [Backend::Server, Backend::Memory].map(|b| latency_cells([p50, p99], b));
        text += &line(&format!("{} / p99", p50.title), server, memory);
    }
    text
}

fn line(title: &str, server: Option<[String; 2]>, memory: Option<[String; 2]>) -> String {
    let cells = [server, memory].map(Option::unwrap_or_default).concat();
    format!("| {title} | {} |\n", cells.join(" | "))
}

fn rate_cells(row: &Row, backend: Backend) -> Option<[String; 2]> {
    let Comparison { own, versus_rust } = row.cells[backend as usize].as_ref()?;
    let percent = match row.metric {
        Metric::RequiredRate | Metric::ConcurrentRate => THROUGHPUT.estimate(versus_rust),
        _ => format!("{:.0} % {}", versus_rust.median(), interval(versus_rust)),
    };
    Some([format!("{}/s", short(own.median())), percent])
}

fn latency_cells(rows: [&Row; 2], backend: Backend) -> Option<[String; 2]> {
    let [p50, p99] = rows.map(|row| row.cells[backend as usize].as_ref());
    let (p50, p99) = (p50?, p99?);
    let own = format!("{} / {} µs", short(p50.own.median()), short(p99.own.median()));
    let (p50, p99) = (p50.versus_rust.median(), p99.versus_rust.median());
    Some([own, format!("{p50:+.1} / {p99:+.1} µs")])
}

fn range(figures: &Figures) -> String {
    format!("{:.0}–{:.0}", figures.low(), figures.high())
}
