//! The five performance requirements, and the table that holds each SDK against them.

use super::results::{Backend, Metric, Results};
use crate::figures::Figures;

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
    title: "client library",
    bound: Bound::AtMost,
    limit: 6.0,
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

    /// Formats an exact figure.
    fn cell(&self, figure: f64) -> String {
        marked(self.rounded(figure), self.is_met(figure))
    }

    /// Formats the median of noisy figures with its interval, which may include the limit.
    pub fn estimate(&self, figures: &Figures) -> String {
        let text = format!("{} {}", self.rounded(figures.median()), interval(figures));
        let (low, high) = figures.interval();
        match self.is_met(low) == self.is_met(high) {
            true => marked(text, self.is_met(low)),
            false => format!("{text}, inconclusive"),
        }
    }

    /// The figure has more digits where rounding would move it across the limit.
    fn rounded(&self, figure: f64) -> String {
        let is_met = self.is_met(figure);
        let rounded = (self.decimals..6)
            .map(|decimals| format!("{figure:.decimals$}"))
            .find(|text| text.parse().is_ok_and(|rounded| self.is_met(rounded) == is_met));
        format!("{} {}", rounded.unwrap_or_else(|| figure.to_string()), self.unit)
    }
}

/// Formats the confidence interval of a median, rounded outward.
pub fn interval(figures: &Figures) -> String {
    let (low, high) = figures.interval();
    format!("({}–{})", low.floor(), high.ceil())
}

/// Marks a figure that misses its target.
fn marked(text: String, is_met: bool) -> String {
    if is_met { text } else { format!("**{text}, missed**") }
}

/// What a cell of the table shows.
enum Figure<'a> {
    Exact(f64),
    /// The pairs of turns of one workload.
    Noisy(&'a Figures),
}

/// An SDK's worst figure for each of the [`COLUMNS`], if it was measured.
fn worst<'a>(rust: &Results, sdk: &'a Results) -> [Option<Figure<'a>>; 7] {
    let p99s = [Backend::Server, Backend::Memory].map(|b| sdk.versus_rust(Metric::P99, b));
    let p99 = p99s.into_iter().flatten().map(Figures::median).reduce(f64::max);
    let slowest = |metric, backend| {
        let rates = sdk.versus_rust(metric, backend);
        rates.min_by(|a, b| a.median().total_cmp(&b.median())).map(Figure::Noisy)
    };
    let measured = |figure| (!sdk.program.sdk.latency_only).then_some(Figure::Exact(figure));
    [
        p99.map(|micros| Figure::Exact(micros / 1e3)),
        measured(sdk.footprint.holding_mb.median() / rust.footprint.holding_mb.median()),
        slowest(Metric::RequiredRate, Backend::Server),
        slowest(Metric::ConcurrentRate, Backend::Server),
        slowest(Metric::RequiredRate, Backend::Memory),
        // Rust has no library, only the whole program.
        measured(sdk.program.library_bytes / 1e6).filter(|_| !std::ptr::eq(rust, sdk)),
        measured(sdk.footprint.cold_start_ms.median()),
    ]
}

/// The table of languages against requirements, in Markdown.
pub fn table(rust: &Results, sdks: &[Results]) -> String {
    let row = |title: &str, cells: &[String]| format!("| {title} | {} |\n", cells.join(" | "));
    let mut text = row("SDK", &COLUMNS.map(|column| column.title.into()));
    text += &row("---", &COLUMNS.map(|_| "---".into()));
    text += &row("*requirement*", &COLUMNS.map(|column| column.target()));
    for sdk in [rust].into_iter().chain(sdks).filter(|results| !results.program.sdk.latency_only) {
        let cells = COLUMNS.iter().zip(worst(rust, sdk));
        let cells = cells.map(|(column, figure)| match figure {
            Some(Figure::Exact(figure)) => column.cell(figure),
            Some(Figure::Noisy(figures)) => column.estimate(figures),
            None => "n/a".into(),
        });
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
            if let Some(Figure::Exact(figure)) = figure
                && (column.is_checked)(name)
                && !column.is_met(figure)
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
        assert_eq!(LIBRARY.cell(6.01), "**6.01 MB, missed**");
        assert_eq!(LATENCY.cell(9.999), "9.999 ms");
        assert_eq!(LATENCY.cell(10.0), "**10.00 ms, missed**");
    }

    /// Noisy figures get a verdict only if their whole interval is on one side of the limit.
    #[test]
    fn estimates_can_be_inconclusive() {
        for (figures, cell) in [
            ([90.0, 95.0, 99.2], "95 % (90–100)"),
            ([89.9, 95.0, 99.0], "95 % (89–99), inconclusive"),
            ([80.0, 88.0, 91.0], "88 % (80–91), inconclusive"),
            ([80.0, 85.0, 89.0], "**85 % (80–89), missed**"),
        ] {
            assert_eq!(THROUGHPUT.estimate(&Figures::from_iter(figures)), cell);
        }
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
        c.add("appends", Metric::RequiredRate, Backend::Server, 1.0, &[97.0]);
        c.add("reads", Metric::RequiredRate, Backend::Server, 1.0, &[80.0]);
        c.add("four", Metric::ConcurrentRate, Backend::Server, 1.0, &[95.0]);
        c.add("rows", Metric::OtherRate, Backend::Server, 1.0, &[20.0]);
        c.add("call", Metric::P99, Backend::Server, 1.0, &[10.0]);
        c.add("call", Metric::P99, Backend::Memory, 1.0, &[250.0]);
        let sdks = [c];
        let row = "| C | 0.25 ms | **1.10 ×, missed** | **80 % (80–80), missed** | 95 % (95–95) | n/a | 5.0 MB | 4 ms |";
        assert_eq!(table(&rust, &sdks).lines().last(), Some(row));
        assert_eq!(exceeded(&rust, &sdks), ["c: memory is 1.100, but must be ≤ 1.05 ×"]);
    }
}
