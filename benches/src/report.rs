//! Collects an experiment's text, tables and plots, and writes them into the report's folder.

use crate::context::BenchContext;
use crate::plot::Plot;
use crate::table::Table;
use crate::{Failure, stats};

/// The parts of a report in their order.
#[derive(Default)]
pub struct Report {
    body: String,
    plots: Vec<(String, String)>,
    exceeded: Vec<String>,
    failed: Vec<String>,
}

impl Report {
    /// Adds a paragraph or a table in Markdown.
    pub fn text(&mut self, text: &str) {
        self.body += text.trim_end();
        self.body += "\n\n";
    }

    /// Ends the summary, which `--write` puts into docs/BENCHMARKS.md. The rest is only printed.
    pub fn begin_details(&mut self) {
        self.text("## Details");
    }

    /// Adds a table of single figures, whose ceilings `finish` checks.
    pub fn table(&mut self, table: &Table) {
        self.exceeded.extend(table.exceeded());
        self.text(&table.markdown());
    }

    /// Records figures outside a [`Table`] that exceed their ceilings.
    pub fn add_exceeded(&mut self, descriptions: Vec<String>) {
        self.exceeded.extend(descriptions);
    }

    /// Adds a plot, as a file of this name beside the page.
    pub fn plot(&mut self, name: &str, plot: &Plot) {
        self.plots.push((format!("{name}.svg"), plot.svg()));
        self.text(&format!("![{}]({name}.svg)", plot.title));
    }

    /// Records whether a part succeeded, so that its failure does not lose the other parts' figures.
    pub fn part(&mut self, name: &str, outcome: Result<(), Failure>) -> bool {
        if let Err(error) = &outcome {
            eprintln!("error: {name}: {error}");
            self.failed.push(name.into());
        }
        outcome.is_ok()
    }

    /// Writes the report. Then fails if a part did or, with `--check`, a figure exceeds its ceiling.
    pub fn finish(&self, context: &BenchContext, experiment: &str) -> Result<(), Failure> {
        let arguments = &context.arguments;
        let rounds = match arguments.rounds {
            1 => "One round".to_string(),
            rounds => format!("Medians of {rounds} rounds"),
        };
        let (before, after) = (&context.load_before, stats::load());
        let quick = if arguments.quick { ", quick: no figures to quote" } else { "" };
        let head = format!(
            "{}. {rounds}{quick}; load average {before} when it began, {after} when it ended.\n\n",
            arguments.made_by
        );
        let page = arguments.out.join(format!("{experiment}.md"));
        for (name, svg) in &self.plots {
            std::fs::write(arguments.out.join(name), svg)?;
        }
        let notes: Vec<String> =
            self.failed.iter().map(|name| format!("**Incomplete: {name} failed.**\n\n")).collect();
        std::fs::write(&page, format!("{head}{}{}", notes.concat(), self.body))?;
        if !self.failed.is_empty() {
            return Err(format!("these parts failed: {}", self.failed.join("; ")).into());
        }
        if arguments.check && !self.exceeded.is_empty() {
            return Err(format!("exceeded the ceiling:\n  {}", self.exceeded.join("\n  ")).into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    /// A failed part fails the run, but the report keeps the other figures and names the gap.
    #[test]
    fn a_failed_part_loses_no_figures() {
        let out = std::env::temp_dir();
        let flags = ["bench", "base", "--folder=.", "--built=.", "--out", out.to_str().unwrap()];
        let context = BenchContext::new(crate::Arguments::parse_from(flags));
        let (mut report, name) = (Report::default(), format!("report-{}", std::process::id()));
        report.text("figures");
        assert!(report.part("C", Ok(())) && !report.part("Go", Err("exited".into())));
        report.finish(&context, &name).unwrap_err();
        let page = out.join(name).with_extension("md");
        let text = std::fs::read_to_string(&page).unwrap();
        std::fs::remove_file(page).unwrap();
        assert!(text.ends_with("ended.\n\n**Incomplete: Go failed.**\n\nfigures\n\n"), "{text}");
    }
}
