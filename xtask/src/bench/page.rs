//! Puts an experiment's figures into `docs/benchmarks/<experiment>.md`, and copies the rows that
//! the README and the summary quote.

use std::path::Path;

use crate::files;

/// The folder of the pages with all figures and of their plots.
const FOLDER: &str = "docs/benchmarks";
/// The pages that repeat figures, between `<!-- quoted:EXPERIMENT -->` and `<!-- /quoted -->`.
const QUOTING: [&str; 2] = [README, "docs/BENCHMARKS.md"];
const README: &str = "README.md";
/// The start of the quoted line that names the hardware.
const HARDWARE: &str = "Measured on ";

/// Replaces the figures of the experiment everywhere and copies its plots. Nothing is written
/// unless every page fits.
pub fn write(root: &Path, out: &Path, experiment: &str, text: &str) -> Result<(), String> {
    let read = |name: &str| files::read(&root.join(name));
    let own = format!("{FOLDER}/{experiment}.md");
    let measured = replace(&read(&own)?, "measured", experiment, |_| Ok(text.trim().to_owned()))
        .map_err(|e| format!("{own}: {e}"))?;
    let mut pages = vec![(own, measured)];
    for name in QUOTING {
        let page = read(name)?;
        if page.contains(&mark("quoted", experiment)) {
            let quoting = replace(&page, "quoted", experiment, |old| renew(name, old, text));
            pages.push((name.to_owned(), quoting.map_err(|e| format!("{name}: {e}"))?));
        }
    }
    for plot in plots_of(text) {
        files::copy(&out.join(plot), &root.join(FOLDER).join(plot))?;
    }
    for (name, page) in pages {
        files::write(&root.join(&name), &page)?;
        println!("wrote the figures of {experiment} into {name}");
    }
    Ok(())
}

/// Writes the summary of a run of `sdks` that `--sdk` limited into a region of its own, which names
/// its commit and hardware. The complete tables keep the other SDKs' rows, and stay from one run.
pub fn write_selected_sdks(root: &Path, text: &str) -> Result<(), String> {
    let name = format!("{FOLDER}/sdks.md");
    let summary = text.split_once("\n## ").map_or(text, |(summary, _)| summary).trim();
    let page = files::read(&root.join(&name))?;
    let page = replace(&page, "measured", "selected-sdks", |_| Ok(summary.to_owned()));
    files::write(&root.join(&name), &page.map_err(|e| format!("{name}: {e}"))?)?;
    println!("wrote the figures of the selected SDKs into {name}");
    Ok(())
}

/// The files of the plots in the text: `![title](name.svg)`.
fn plots_of(text: &str) -> impl Iterator<Item = &str> {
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

/// Updates the hardware and the rows of a quoted region. A region that names no rows gets the run's
/// first table. The commit and the load averages are left out.
fn quote(old: &str, text: &str) -> Result<String, String> {
    let hardware = || {
        let hardware = hardware_of(text).ok_or("the run does not name its hardware")?;
        Ok::<_, String>(format!("{HARDWARE}{hardware}."))
    };
    if !old.contains("<!-- ")
        && let Some(table) = text.split("\n\n").find(|part| part.starts_with('|'))
    {
        return Ok(format!("{}\n\n{table}", hardware()?));
    }
    let renewed = old.lines().map(|line| {
        if line.starts_with(HARDWARE) {
            return hardware();
        }
        quote_row(line, text)
    });
    Ok(renewed.collect::<Result<Vec<_>, _>>()?.join("\n"))
}

/// Like [`quote`], but the README keeps its choice of workloads, which are the rows' first cells.
fn renew(page: &str, old: &str, text: &str) -> Result<String, String> {
    let workload = |row: &str| Some(row.strip_prefix('|')?.split_once('|')?.0.to_owned());
    let chosen = Vec::from_iter(old.lines().filter_map(workload));
    let is_kept = |row: &&str| page != README || workload(row).is_none_or(|w| chosen.contains(&w));
    Ok(Vec::from_iter(quote(old, text)?.lines().filter(is_kept)).join("\n"))
}

/// Parses the first line of a run: "COMMAND at COMMIT, DATE, HARDWARE. Medians of ...".
fn hardware_of(text: &str) -> Option<&str> {
    text.lines().next()?.rsplit_once(". ")?.0.splitn(3, ", ").nth(2)
}

/// Gives `| title <!-- LABEL --> |` the median and range of the measured row with that label.
/// Other lines are unchanged.
fn quote_row(line: &str, text: &str) -> Result<String, String> {
    let Some((title, label)) =
        line.split_once(" --> |").and_then(|(cell, _)| cell.split_once("<!-- "))
    else {
        return Ok(line.to_owned());
    };
    let start = format!("| {label} |");
    let cells = text.lines().find_map(|row| row.strip_prefix(&start)).ok_or_else(|| {
        format!(
            "the page quotes {label:?}, which this run did not measure; other databases are \
             measured with --peers"
        )
    })?;
    let figures: String = cells.split_inclusive('|').take(2).collect();
    Ok(format!("{title}<!-- {label} --> |{figures}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "`run` at abc1234, today, 2 cores. Medians of 3 rounds; load average 1.\n\n\
                        | a | 3 | 2 to 4 | 9 |\n| b | 4 | 3 to 5 | 9 |";

    /// Only the region of the name is replaced, and a page without it is an error.
    #[test]
    fn fills_one_region() {
        let page = "a\n<!-- measured:x -->\nold\n<!-- /measured -->\nb\n<!-- measured:y -->\n\
                    old\n<!-- /measured -->\n";
        let fill = |name| replace(page, "measured", name, |_| Ok("new".into()));
        let new = fill("y").unwrap();
        assert!(new.contains("<!-- measured:x -->\nold\n<!-- /measured -->\nb\n"));
        assert!(new.ends_with("<!-- measured:y -->\n\nnew\n\n<!-- /measured -->\n"));
        assert!(fill("z").is_err());
    }

    /// Quoted rows and the hardware are renewed; other text stays.
    #[test]
    fn renews_quoted_rows() {
        let old = "Words.\nMeasured on 1 core.\n| work |\n| B <!-- b --> | 1 | 0 to 2 |";
        let new = quote(old, TEXT).unwrap();
        let expected = "Words.\nMeasured on 2 cores.\n| work |\n| B <!-- b --> | 4 | 3 to 5 |";
        assert_eq!(new, expected);
    }

    /// Without named rows, the first table replaces the region.
    #[test]
    fn quotes_the_first_table() {
        let new = quote("| old |", &format!("{TEXT}\n\n| second |")).unwrap();
        assert_eq!(new, "Measured on 2 cores.\n\n| a | 3 | 2 to 4 | 9 |\n| b | 4 | 3 to 5 | 9 |");
    }

    /// The README keeps its own choice of workloads.
    #[test]
    fn keeps_the_rows_of_the_readme() {
        let new = renew(README, "| b | 1 |", TEXT).unwrap();
        assert_eq!(new, "Measured on 2 cores.\n\n| b | 4 | 3 to 5 | 9 |");
    }

    /// A row that the run did not measure must not keep an old figure among new ones.
    #[test]
    fn refuses_rows_that_were_not_measured() {
        assert!(quote("| C <!-- c --> | 1 |", TEXT).unwrap_err().contains("\"c\""));
    }

    /// Every plot that the text shows is copied.
    #[test]
    fn finds_plots() {
        let text = "![a](a.svg)\n\n| x |\n\n![b](b.svg)";
        assert_eq!(plots_of(text).collect::<Vec<_>>(), ["a.svg", "b.svg"]);
    }

    /// Figures reach the experiment's page and those that quote it; a run that lacks a quoted row
    /// changes nothing.
    #[test]
    fn writes_every_page_or_none() {
        let folder = tempfile::tempdir().unwrap();
        let (root, out) = (folder.path(), folder.path().join("out"));
        files::create(&root.join(FOLDER)).unwrap();
        files::write(&out.join("p.svg"), "plot").unwrap();
        let page = |name: &str| root.join(name);
        let quoting = "<!-- quoted:load -->\n| B <!-- b --> | 1 |\n<!-- /quoted -->\n";
        for name in QUOTING {
            std::fs::write(page(name), quoting).unwrap();
        }
        let own = page("docs/benchmarks/load.md");
        std::fs::write(&own, "<!-- measured:load -->\n<!-- /measured -->\n").unwrap();

        write(root, &out, "load", &format!("{TEXT}\n\n![p](p.svg)")).unwrap();
        let measured = std::fs::read_to_string(&own).unwrap();
        assert!(measured.contains("| a | 3 |"));
        let quoted = "<!-- quoted:load -->\n\n| B <!-- b --> | 4 | 3 to 5 |\n\n<!-- /quoted -->\n";
        assert_eq!(QUOTING.map(|name| files::read(&page(name)).unwrap()), [quoted; 2]);
        assert!(page("docs/benchmarks/p.svg").is_file());

        write(root, &out, "load", "| a | 5 |").unwrap_err();
        assert_eq!(std::fs::read_to_string(&own).unwrap(), measured);
    }

    /// A run of some SDKs adds its summary to the real page, and leaves the complete tables alone.
    #[test]
    fn selected_sdks_keep_the_complete_tables() {
        let folder = tempfile::tempdir().unwrap();
        let (root, name) = (folder.path(), "docs/benchmarks/sdks.md");
        let old = files::read(&crate::root().join(name)).unwrap();
        files::write(&root.join(name), &old).unwrap();
        write_selected_sdks(root, &format!("{TEXT}\n\n## C\n\n| details |")).unwrap();
        let new = files::read(&root.join(name)).unwrap();
        let (before, after) = new.split_once(&mark("measured", "selected-sdks")).unwrap();
        assert!(old.starts_with(before) && before.contains("| WebAssembly |"));
        assert!(after.starts_with(&format!("\n{TEXT}\n\n<!-- /measured -->")));
    }

    /// Each experiment has its page, and every quoted row is one of its figures.
    #[test]
    fn pages_hold_the_figures_that_are_quoted() {
        let root = crate::root();
        for experiment in crate::bench::Experiment::each().map(|one| crate::process::name_of(&one))
        {
            let page = std::fs::read_to_string(root.join(format!("{FOLDER}/{experiment}.md")));
            let page = page.unwrap();
            let mut text = String::new();
            replace(&page, "measured", &experiment, |figures| {
                text = figures.to_owned();
                Ok(String::new())
            })
            .unwrap();
            for name in QUOTING {
                let page = files::read(&root.join(name)).unwrap();
                if page.contains(&mark("quoted", &experiment)) {
                    let renewed =
                        replace(&page, "quoted", &experiment, |old| renew(name, old, &text));
                    assert!(renewed.unwrap() == page, "{name} misquotes {experiment}");
                }
            }
        }
    }

    /// The real pages take a run of `aged`, whose table comes before their other figures.
    #[test]
    fn aged_leads_the_quoted_figures() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        files::create(&root.join(FOLDER)).unwrap();
        for name in QUOTING.into_iter().chain(["docs/benchmarks/aged.md"]) {
            files::copy(&crate::root().join(name), &root.join(name)).unwrap();
        }
        write(root, root, "aged", &TEXT.replace("| a |", "| command |")).unwrap();
        for name in QUOTING {
            let page = files::read(&root.join(name)).unwrap();
            let first = page.split_once("<!-- quoted:").unwrap().1;
            assert!(first.starts_with("aged -->\n\nMeasured on 2 cores.\n\n| command"), "{name}");
        }
    }
}
