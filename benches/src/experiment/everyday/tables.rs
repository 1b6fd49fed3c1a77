//! Formats the ratios to PostgreSQL.

use super::workload::Workload;
use crate::figures::{Figures, short};

/// The servers, in the order of their turns.
pub const SIDES: [&str; 3] = ["Kimberlite", "PostgreSQL", "the bare server"];
pub const KIMBERLITE: usize = 0;
const POSTGRES: usize = 1;
pub const BARE: usize = 2;

const TIME: usize = 0;
const CLIENT_CPU: usize = 1;
const SERVER_CPU: usize = 2;

/// One workload in one language.
pub struct Row {
    language: String,
    workload: &'static Workload,
    callers: usize,
    /// For each column, the µs of each side.
    micros: [[Figures; SIDES.len()]; 3],
}

impl Row {
    pub fn new(language: &str, workload: &'static Workload, callers: usize) -> Row {
        Row { language: language.into(), workload, callers, micros: Default::default() }
    }

    /// Records a round of one of the [`SIDES`].
    pub fn add(&mut self, side: usize, micros: [f64; 3]) {
        self.micros.iter_mut().zip(micros).for_each(|(column, figure)| column[side].push(figure));
    }

    fn label(&self) -> String {
        format!("{} | {}", self.workload.title, self.callers)
    }

    fn ratio(&self, side: usize, column: usize) -> String {
        let [ours, theirs] = [side, POSTGRES].map(|side| &self.micros[column][side]);
        format_ratio(ours.median() / theirs.median())
    }

    fn ratio_with_times(&self, side: usize, column: usize) -> String {
        let [ours, theirs] = [side, POSTGRES].map(|side| short(self.micros[column][side].median()));
        format!("{} ({ours} / {theirs} µs)", self.ratio(side, column))
    }
}

/// Rounds up, so that a ratio never looks better than it is.
pub fn format_ratio(ratio: f64) -> String {
    format!("{:.2}", (100.0 * ratio).ceil() / 100.0)
}

/// The time and the server's CPU time, with a column for each language.
pub fn summary(rows: &[Row]) -> String {
    let languages: Vec<&[Row]> = rows.chunk_by(|a, b| a.language == b.language).collect();
    let cells = |cell: &dyn Fn(&[Row]) -> String| {
        languages.iter().map(|rows| cell(rows)).collect::<Vec<_>>().join(" | ")
    };
    let mut text = format!(
        "| time / server CPU | callers | {} |\n| --- | --- | {} |\n",
        cells(&|rows| rows[0].language.clone()),
        cells(&|_| "---".into())
    );
    for (index, row) in languages.first().copied().unwrap_or_default().iter().enumerate() {
        let ratios =
            cells(&|rows| [TIME, SERVER_CPU].map(|c| rows[index].ratio(KIMBERLITE, c)).join(" / "));
        text += &format!("| {} | {ratios} |\n", row.label());
    }
    text
}

/// Every ratio of one side, with the times that it comes from.
pub fn details(rows: &[Row], side: usize) -> String {
    let mut text = String::from(
        "| language | workload | callers | time | client CPU | server CPU |\n\
         | --- | --- | --- | --- | --- | --- |\n",
    );
    for row in rows {
        let cells = [TIME, CLIENT_CPU, SERVER_CPU].map(|column| row.ratio_with_times(side, column));
        text += &format!("| {} | {} | {} |\n", row.language, row.label(), cells.join(" | "));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::workload::WORKLOADS;
    use super::*;

    /// Each column divides its own times, and rounds up.
    #[test]
    fn formats_ratios() {
        let rows = ["Rust", "Python"].map(|language| {
            let mut row = Row::new(language, &WORKLOADS[0], 1);
            row.add(KIMBERLITE, [800.0, 1500.0, 701.0]);
            row.add(POSTGRES, [1000.0; 3]);
            row.add(BARE, [250.0; 3]);
            row
        });
        let ratios = "| 0.80 / 0.71 ".repeat(2);
        assert!(summary(&rows).ends_with(&format!("| 1 {ratios}|\n")));
        assert_eq!(details(&rows, BARE).matches("0.25 (250 / 1000 µs)").count(), 6);
        assert_eq!(details(&rows, KIMBERLITE).matches("1.50 (1500 / 1000 µs)").count(), 2);
    }
}
