//! The five performance requirements, and the table that holds each SDK against them.

use super::results::{Backend, Metric, Results};

/// How a figure must compare with its limit.
#[derive(Clone, Copy)]
enum Bound {
    Below,
    AtMost,
    AtLeast,
}

/// A limit on one figure.
pub struct Requirement {
    title: &'static str,
    bound: Bound,
    pub limit: f64,
    unit: &'static str,
    decimals: usize,
    /// Whether `--check` enforces it for the SDK of this name.
    is_checked: fn(&str) -> bool,
}

const LATENCY: Requirement = Requirement {
    title: "added p99",
    bound: Bound::Below,
    limit: 10.0,
    unit: "ms",
    decimals: 2,
    is_checked: |_| true,
};
const MEMORY: Requirement = Requirement {
    title: "memory",
    bound: Bound::AtMost,
    limit: 1.05,
    unit: "×",
    decimals: 2,
    is_checked: |sdk| !["java", "csharp", "wasm"].contains(&sdk),
};
pub const THROUGHPUT: Requirement = Requirement {
    title: "throughput, server",
    bound: Bound::AtLeast,
    limit: 90.0,
    unit: "%",
    decimals: 0,
    // The noise of a shared machine is as large as the margin.
    is_checked: |_| false,
};
const CONCURRENT_THROUGHPUT: Requirement = Requirement { title: "with 4 in flight", ..THROUGHPUT };
const MEMORY_THROUGHPUT: Requirement = Requirement { title: "throughput, `memory:`", ..THROUGHPUT };
const LIBRARY: Requirement = Requirement {
    title: "library",
    bound: Bound::Below,
    limit: 10.0,
    unit: "MB",
    decimals: 1,
    is_checked: |_| true,
};
pub const COLD_START: Requirement = Requirement {
    title: "cold start",
    bound: Bound::AtMost,
    limit: 100.0,
    unit: "ms",
    decimals: 0,
    is_checked: |sdk| !["java", "csharp", "wasm"].contains(&sdk),
};

const COLUMNS: [Requirement; 7] =
    [LATENCY, MEMORY, THROUGHPUT, CONCURRENT_THROUGHPUT, MEMORY_THROUGHPUT, LIBRARY, COLD_START];

impl Requirement {
    fn is_met(&self, figure: f64) -> bool {
        match self.bound {
            Bound::Below => figure < self.limit,
            Bound::AtMost => figure <= self.limit,
            Bound::AtLeast => figure >= self.limit,
        }
    }

    fn target(&self) -> String {
        let sign = match self.bound {
            Bound::Below => "<",
            Bound::AtMost => "≤",
            Bound::AtLeast => "≥",
        };
        format!("{sign} {} {}", self.limit, self.unit)
    }

    /// Formats a figure, with more digits where rounding would move it across the limit.
    pub fn cell(&self, figure: f64) -> String {
        let is_met = self.is_met(figure);
        let rounded = (self.decimals..6)
            .map(|decimals| format!("{figure:.decimals$}"))
            .find(|text| text.parse().is_ok_and(|rounded| self.is_met(rounded) == is_met));
        marked(format!("{} {}", rounded.unwrap_or_else(|| figure.to_string()), self.unit), is_met)
    }
}

/// Marks a figure that misses its target.
fn marked(text: String, is_met: bool) -> String {
    if is_met { text } else { format!("**{text}, missed**") }
}

/// An SDK's worst figure for each of the [`COLUMNS`], if it was measured.
fn worst(rust: &Results, sdk: &Results) -> [Option<f64>; 7] {
    let p99s = [Backend::Server, Backend::Memory].map(|backend| sdk.medians(Metric::P99, backend));
    let slowest = |backend| sdk.medians(Metric::RequiredRate, backend).reduce(f64::min);
    let measured = |figure: f64| (!sdk.program.sdk.latency_only).then_some(figure);
    [
        p99s.into_iter().flatten().reduce(f64::max).map(|micros| micros / 1e3),
        measured(sdk.footprint.holding_mb.median() / rust.footprint.holding_mb.median()),
        slowest(Backend::Server),
        sdk.medians(Metric::ConcurrentRate, Backend::Server).reduce(f64::min),
        slowest(Backend::Memory),
        measured(sdk.program.library_bytes / 1e6),
        measured(sdk.footprint.cold_start_ms.median()),
    ]
}

/// The table of languages against requirements, in Markdown.
pub fn table(rust: &Results, sdks: &[Results]) -> String {
    let row = |title: &str, cells: &[String]| format!("| {title} | {} |\n", cells.join(" | "));
    let mut text = row("SDK", &COLUMNS.map(|column| column.title.into()));
    text += &row("---", &COLUMNS.map(|_| "---".into()));
    text += &row("*requirement*", &COLUMNS.map(|column| column.target()));
    for sdk in sdks.iter().filter(|results| !results.program.sdk.latency_only) {
        let cells = COLUMNS.iter().zip(worst(rust, sdk));
        let cells = cells.map(|(column, figure)| figure.map_or("n/a".into(), |f| column.cell(f)));
        text += &row(sdk.program.sdk.title, &cells.collect::<Vec<_>>());
    }
    text
}

/// Describes the missed cells that fail `--check`.
pub fn exceeded(rust: &Results, sdks: &[Results]) -> Vec<String> {
    let mut exceeded = Vec::new();
    for sdk in sdks {
        let name = sdk.program.sdk.name;
        for (column, figure) in COLUMNS.iter().zip(worst(rust, sdk)) {
            if let Some(figure) = figure.filter(|f| (column.is_checked)(name) && !column.is_met(*f))
            {
                let (title, target) = (column.title, column.target());
                exceeded.push(format!("{name}: {title} is {figure:.3}, but must be {target}"));
            }
        }
    }
    exceeded
}

#[cfg(test)]
mod tests {
    use super::super::catalog::programs;
    use super::*;

    /// Rounding never makes a miss look like the limit itself.
    #[test]
    fn cells_agree_with_their_verdict() {
        assert_eq!(THROUGHPUT.cell(90.0), "90 %");
        assert_eq!(THROUGHPUT.cell(89.7), "**89.7 %, missed**");
        assert_eq!(MEMORY.cell(1.052), "**1.052 ×, missed**");
        assert_eq!(LIBRARY.cell(9.99), "9.99 MB");
        assert_eq!(LIBRARY.cell(10.0), "**10.0 MB, missed**");
    }

    /// A cell shows the worst required workload, and throughput never fails `--check`.
    #[test]
    fn reports_the_worst_workload() {
        let values = ["c", "", "", "5000000", "", "rust", "", "", "0", ""].map(String::from);
        let mut all = programs(&values).unwrap().into_iter().map(Results::new);
        let (mut rust, mut c) = (all.next().unwrap(), all.next().unwrap());
        rust.footprint.holding_mb.push(300.0);
        c.footprint.holding_mb.push(330.0);
        c.footprint.cold_start_ms.push(4.0);
        c.add("appends", Metric::RequiredRate, Backend::Server, 1.0, 97.0);
        c.add("reads", Metric::RequiredRate, Backend::Server, 1.0, 80.0);
        c.add("four", Metric::ConcurrentRate, Backend::Server, 1.0, 95.0);
        c.add("rows", Metric::OtherRate, Backend::Server, 1.0, 20.0);
        c.add("call", Metric::P99, Backend::Server, 1.0, 10.0);
        c.add("call", Metric::P99, Backend::Memory, 1.0, 250.0);
        let sdks = [c];
        let row =
            "| C | 0.25 ms | **1.10 ×, missed** | **80 %, missed** | 95 % | n/a | 5.0 MB | 4 ms |";
        assert_eq!(table(&rust, &sdks).lines().last(), Some(row));
        assert_eq!(exceeded(&rust, &sdks), ["c: memory is 1.100, but must be ≤ 1.05 ×"]);
    }
}
