//! Puts an experiment's summary into docs/BENCHMARKS.md, and renews the rows that the README
//! quotes.

use std::path::Path;

use crate::files;

/// Has a region between `<!-- measured:EXPERIMENT -->` and `<!-- /measured -->` for each one.
const PAGE: &str = "docs/BENCHMARKS.md";
/// Repeats some rows, between `<!-- quoted:EXPERIMENT -->` and `<!-- /quoted -->`.
const README: &str = "README.md";
/// The directory of the charts, next to the page.
const CHARTS: &str = "benchmarks";

/// Replaces the experiment's figures in both pages, and copies its charts. The summary is the part
/// of the report before its first heading. Nothing is written unless both pages accept it.
pub fn write(root: &Path, out: &Path, experiment: &str, report: &str) -> Result<(), String> {
    let summary = report.split_once("\n## ").map_or(report, |(summary, _)| summary).trim();
    let charts = Vec::from_iter(charts_of(summary));
    let mut linked = summary.to_owned();
    for chart in &charts {
        linked = linked.replace(&format!("]({chart})"), &format!("]({CHARTS}/{chart})"));
    }
    let page = files::read(&root.join(PAGE))?;
    let page = replace(&page, "measured", experiment, |_| Ok(linked))
        .map_err(|error| format!("{PAGE}: {error}"))?;
    let readme = requote(&files::read(&root.join(README))?, experiment, summary)
        .map_err(|error| format!("{README}: {error}"))?;

    for chart in charts {
        files::copy(&out.join(chart), &root.join("docs").join(CHARTS).join(chart))?;
    }
    files::write(&root.join(PAGE), &page)?;
    files::write(&root.join(README), &readme)?;
    println!("wrote the figures of {experiment} into {PAGE}");
    Ok(())
}

/// The files of the charts in the text: `![title](name.svg)`.
fn charts_of(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter_map(|line| line.strip_prefix("![")?.split_once("](")?.1.strip_suffix(')'))
}

fn mark(kind: &str, name: &str) -> String {
    format!("<!-- {kind}:{name} -->\n")
}

/// Replaces what is between the marks of this kind and name.
fn replace(
    page: &str,
    kind: &str,
    name: &str,
    body: impl FnOnce(&str) -> Result<String, String>,
) -> Result<String, String> {
    let (begin, end) = (mark(kind, name), format!("<!-- /{kind} -->"));
    let missing = |mark: &str| format!("the page has no {}", mark.trim());
    let (head, rest) = page.split_once(&begin).ok_or_else(|| missing(&begin))?;
    let (old, tail) = rest.split_once(&end).ok_or_else(|| missing(&end))?;
    Ok(format!("{head}{begin}\n{}\n\n{end}{tail}", body(old.trim())?))
}

/// Renews the hardware and the rows that the README quotes from this experiment, if any.
fn requote(readme: &str, experiment: &str, summary: &str) -> Result<String, String> {
    if !readme.contains(&mark("quoted", experiment)) {
        return Ok(readme.to_owned());
    }
    let hardware = hardware_of(summary).ok_or("the run does not name its hardware")?;
    replace(readme, "quoted", experiment, |old| {
        let mut quoted = format!("Measured on {hardware}.\n");
        for name in old.lines().filter_map(first_cell) {
            let row = summary.lines().find(|row| first_cell(row) == Some(name));
            quoted += "\n";
            quoted += row.ok_or_else(|| format!("this run has no row {name:?}"))?;
        }
        Ok(quoted)
    })
}

fn first_cell(row: &str) -> Option<&str> {
    Some(row.strip_prefix('|')?.split_once('|')?.0.trim())
}

/// Parses the first line of a run: "COMMAND at COMMIT, DATE, HARDWARE. Medians of ...".
fn hardware_of(text: &str) -> Option<&str> {
    text.lines().next()?.rsplit_once(". ")?.0.splitn(3, ", ").nth(2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::Experiment;
    use crate::process::name_of;

    const HEAD: &str = "`run` at abc1234, today, 2 cores. Medians of 3 rounds; load average 1.";
    const TABLE: &str = "| a | 3 |\n| b | 4 |";

    /// A directory whose page has two regions, and whose README quotes one row of the second.
    fn root_with_pages() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        let page = "<!-- measured:x -->\nold\n<!-- /measured -->\n\
                    <!-- measured:y -->\nold\n<!-- /measured -->\n";
        let readme = "<!-- quoted:y -->\nMeasured on 1 core.\n| b | 1 |\n<!-- /quoted -->\n";
        files::create(&root.path().join("docs").join(CHARTS)).unwrap();
        files::write(&root.path().join(PAGE), page).unwrap();
        files::write(&root.path().join(README), readme).unwrap();
        root
    }

    /// The page gets the summary and its chart but no details, and the README only its own rows.
    #[test]
    fn writes_the_summary() {
        let folder = root_with_pages();
        let root = folder.path();
        files::write(&root.join("p.svg"), "chart").unwrap();
        let report = format!("{HEAD}\n\n{TABLE}\n\n![p](p.svg)\n\n## Details\n\n| c | 5 |\n");
        write(root, root, "y", &report).unwrap();

        let page = format!(
            "<!-- measured:x -->\nold\n<!-- /measured -->\n<!-- measured:y -->\n\n\
             {HEAD}\n\n{TABLE}\n\n![p](benchmarks/p.svg)\n\n<!-- /measured -->\n"
        );
        assert_eq!(files::read(&root.join(PAGE)).unwrap(), page);
        let readme = "<!-- quoted:y -->\n\nMeasured on 2 cores.\n\n| b | 4 |\n\n<!-- /quoted -->\n";
        assert_eq!(files::read(&root.join(README)).unwrap(), readme);
        assert!(root.join("docs/benchmarks/p.svg").is_file());
    }

    /// A run without a region, or without a quoted row, changes neither page.
    #[test]
    fn writes_both_pages_or_none() {
        let folder = root_with_pages();
        let root = folder.path();
        let read_pages = || [PAGE, README].map(|name| files::read(&root.join(name)).unwrap());
        let before = read_pages();
        write(root, root, "z", &format!("{HEAD}\n\n{TABLE}")).unwrap_err();
        let error = write(root, root, "y", &format!("{HEAD}\n\n| a | 5 |")).unwrap_err();
        assert!(error.contains("\"b\""), "{error}");
        assert_eq!(read_pages(), before);
    }

    /// Each experiment has its region in the real page, and the README quotes those figures.
    #[test]
    fn the_page_holds_the_figures_that_are_quoted() {
        let page = files::read(&crate::root().join(PAGE)).unwrap();
        let readme = files::read(&crate::root().join(README)).unwrap();
        for experiment in Experiment::each().map(|one| name_of(&one)) {
            let mut summary = String::new();
            replace(&page, "measured", &experiment, |figures| {
                summary.push_str(figures);
                Ok(String::new())
            })
            .unwrap();
            let renewed = requote(&readme, &experiment, &summary).unwrap();
            assert!(renewed == readme, "the README misquotes {experiment}");
        }
    }
}
