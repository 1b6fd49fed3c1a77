//! `kimberlite backup --list`: the generations of a backup.

use indicatif::HumanBytes;
use kimberlite_backup::{GenerationInfo, GenerationState, Store, list_generations};

use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, escape};
use crate::stores::failure;
use crate::time;

/// Prints the generations, and the directories that can be deleted.
pub(super) async fn list(store: &Store) -> CliResult<()> {
    let generations = list_generations(store).await.map_err(failure)?;
    let mut out = Output::stdout();
    out.line(&row(["generation", "started", "position", "size", "key", "state"]))?;
    generations.iter().try_for_each(|generation| out.line(&describe(generation)))?;
    let with_state = |state| generations.iter().filter(move |found| found.state == state);
    if with_state(GenerationState::Deletable).next().is_some() {
        out.line("run `kimberlite backup TO --verify` before deleting, and again afterwards")?;
    }
    for directory in with_state(GenerationState::Deletable).flat_map(|found| &found.directories) {
        out.line(&format!("can be deleted: {}", escape::text(directory)))?;
    }
    out.flush()?;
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
        match state {
            GenerationState::Needed => "needed",
            GenerationState::Incomplete => "incomplete",
            GenerationState::Damaged => "damaged",
            GenerationState::Deletable => "deletable",
        },
    ])
}

fn row([number, started, position, size, key, state]: [&str; 6]) -> String {
    format!("{number:>10}  {started:24}  {position:>10}  {size:>11}  {key:16}  {state}")
}
