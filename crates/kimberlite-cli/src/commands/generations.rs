//! `kimberlite backup --list`: the generations of a backup.

use indicatif::HumanBytes;
use kimberlite::{QueryResult, Value};
use kimberlite_backup::{GenerationInfo, GenerationState, Store, list_generations};

use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, escape};
use crate::rows::{self, RowFormat, integer, text};
use crate::stores::failure;
use crate::time;

const COLUMNS: [&str; 7] =
    ["generation", "started", "position", "bytes", "key", "state", "directories"];

/// Prints the generations, and the directories that can be deleted.
pub(super) async fn list(store: &Store, format: RowFormat) -> CliResult<()> {
    rows::check_printable(format)?;
    let generations = list_generations(store).await.map_err(failure)?;
    let with_state = |state| generations.iter().filter(move |found| found.state == state);
    if format == RowFormat::Table {
        let mut out = Output::stdout();
        out.line(&row(["generation", "started", "position", "size", "key", "state"]))?;
        generations.iter().try_for_each(|generation| out.line(&describe(generation)))?;
        if with_state(GenerationState::Deletable).next().is_some() {
            out.line("run `kimberlite backup TO --verify` before deleting, and again afterwards")?;
        }
        for directory in with_state(GenerationState::Deletable).flat_map(|it| &it.directories) {
            out.line(&format!("can be deleted: {}", escape::text(directory)))?;
        }
        out.flush()?;
    } else {
        let cells: Vec<_> = generations.iter().map(cells).collect();
        rows::print(format, &QueryResult::from_rows(&COLUMNS, &cells)?)?;
    }
    with_state(GenerationState::Damaged).next().map_or(Ok(()), |damaged| {
        let message = format!("generation {} has missing or truncated objects", damaged.number);
        Err(Failure::new(exit::NOT_VERIFIED, message)
            .hint("`kimberlite backup TO --renew now` writes a complete new generation"))
    })
}

fn describe(generation: &GenerationInfo) -> String {
    let GenerationInfo { number, started_ns, position, bytes, key, state, .. } = *generation;
    // A partly deleted generation may have lost its header.
    let no_key = if number > 0 && started_ns == 0 { "unknown" } else { "none" };
    row([
        &number.to_string(),
        &if started_ns == 0 { "unknown".to_owned() } else { time::short(started_ns) },
        &position.to_string(),
        &HumanBytes(bytes).to_string(),
        &key.map_or(no_key.to_owned(), |key| key.to_string()),
        state_name(state),
    ])
}

fn cells(generation: &GenerationInfo) -> Vec<Value> {
    let GenerationInfo { number, started_ns, position, bytes, key, state, .. } = *generation;
    vec![
        integer(number),
        text((started_ns > 0).then(|| time::rfc3339(started_ns))),
        integer(position),
        integer(bytes),
        text(key),
        text(Some(state_name(state))),
        text(Some(generation.directories.join(" "))),
    ]
}

fn state_name(state: GenerationState) -> &'static str {
    match state {
        GenerationState::Needed => "needed",
        GenerationState::Incomplete => "incomplete",
        GenerationState::Damaged => "damaged",
        GenerationState::Deletable => "deletable",
    }
}

fn row([number, started, position, size, key, state]: [&str; 6]) -> String {
    format!("{number:>10}  {started:24}  {position:>10}  {size:>11}  {key:16}  {state}")
}
