//! A table of single figures: name, median of the rounds, range.

use std::fmt::Write;

use crate::figures::{Figures, short};

/// One line of the table.
struct Row {
    name: String,
    figures: Figures,
    unit: &'static str,
    ceiling: Option<f64>,
    latest: f64,
}

/// The rows in the order in which they were first added.
#[derive(Default)]
pub struct Table(Vec<Row>);

impl Table {
    /// Adds a round's figure to the row of this name.
    pub fn add(&mut self, name: impl Into<String>, figure: f64, unit: &'static str) {
        self.add_with_ceiling(name, figure, unit, None);
    }

    /// The same for a figure with a ceiling, which `--check` enforces.
    pub fn add_with_ceiling(
        &mut self,
        name: impl Into<String>,
        figure: f64,
        unit: &'static str,
        ceiling: Option<f64>,
    ) {
        let name = name.into();
        if let Some(row) = self.0.iter_mut().find(|row| row.name == name) {
            row.figures.push(figure);
            row.latest = figure;
        } else {
            let mut figures = Figures::default();
            figures.push(figure);
            self.0.push(Row { name, figures, unit, ceiling, latest: figure });
        }
    }

    /// The latest figure of a row.
    pub fn latest(&self, name: &str) -> Option<f64> {
        self.0.iter().find(|row| row.name == name).map(|row| row.latest)
    }

    /// Describes the rows whose median exceeds their ceiling.
    pub fn exceeded(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|row| {
            let ceiling = row.ceiling?;
            let median = row.figures.median();
            (median > ceiling).then(|| {
                let unit = row.unit;
                format!("{}: {} {unit}, above {ceiling} {unit}", row.name, short(median))
            })
        })
    }

    /// The medians of the rows that are named "SYSTEM: WORKLOAD", with a column for each system.
    pub fn grid(&self, systems: &[&str], workloads: &[&str]) -> String {
        let mut text = format!("| workload | {} |\n", systems.join(" | "));
        text += &"| --- ".repeat(systems.len() + 1);
        text += "|\n";
        for workload in workloads {
            text += &format!("| {workload} |");
            for system in systems {
                let name = format!("{system}: {workload}");
                text += &match self.0.iter().find(|row| row.name == name) {
                    Some(row) => format!(" {} {} |", short(row.figures.median()), row.unit),
                    None => " n/a |".to_owned(),
                };
            }
            text += "\n";
        }
        text
    }

    /// The table in Markdown.
    pub fn markdown(&self) -> String {
        let mut text = String::from("| workload | median | range |\n");
        text += "| --- | --- | --- |\n";
        for Row { name, figures, unit, .. } in &self.0 {
            let (low, high) = (short(figures.low()), short(figures.high()));
            let range = if low == high { String::new() } else { format!("{low} to {high} ") };
            let median = short(figures.median());
            // Writing to a string does not fail.
            let _ = writeln!(text, "| {name} | {median} {unit} | {range}|");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rounds of a name share a row, and only a median above its ceiling is reported.
    #[test]
    fn reports_exceeded_ceilings() {
        let mut table = Table::default();
        for figure in [1.0, 9.0, 2.0] {
            table.add_with_ceiling("calm", figure, "ms", Some(3.0));
            table.add_with_ceiling("wild", figure, "ms", Some(1.5));
        }
        assert_eq!(table.exceeded().collect::<Vec<_>>(), ["wild: 2.00 ms, above 1.5 ms"]);
        assert!(table.markdown().contains("| calm | 2.00 ms | 1.00 to 9.00 |\n"));
    }

    /// A cell has its row's median, or says that the system was not measured.
    #[test]
    fn arranges_systems_in_columns() {
        let mut table = Table::default();
        [1.0, 9.0, 2.0].into_iter().for_each(|figure| table.add("ours: read", figure, "ms"));
        let expected =
            "| workload | ours | theirs |\n| --- | --- | --- |\n| read | 2.00 ms | n/a |\n";
        assert_eq!(table.grid(&["ours", "theirs"], &["read"]), expected);
    }

    /// Rounds that agree, like a single round, have no range.
    #[test]
    fn equal_figures_have_no_range() {
        let mut table = Table::default();
        [213.1, 213.2].into_iter().for_each(|figure| table.add("size", figure, "MB"));
        assert!(table.markdown().ends_with("| size | 213 MB | |\n"));
    }
}
