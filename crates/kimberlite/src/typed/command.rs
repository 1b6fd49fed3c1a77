//! The loop over the core's step, which runs every load and command.

use kimberlite_client::aggregate::{Command, step};
use kimberlite_client::constant::{
    COMMAND_COMMITTED, COMMAND_DECIDE, COMMAND_DECLINED, COMMAND_DONE, COMMAND_REPEATED,
};
use kimberlite_client::{Error, EventBatch, Page, Stop};

use super::options::CommandOptions;
use super::part::{AggregateParts, AnyPart, HAS_STRAY_EVENT};
use crate::client::Client;

pub(super) struct CommandOutcome {
    pub(super) position: u64,
    pub(super) repeated: bool,
}

pub(super) async fn execute<P: AggregateParts, X: From<Error>>(
    client: &Client,
    parts: &mut P,
    options: &CommandOptions,
    decide: impl FnMut(&mut P) -> Result<(), X>,
) -> Result<CommandOutcome, X> {
    let command = Command {
        request_id: options.request_id.clone(),
        fingerprint: options.fingerprint.clone(),
        ..Command::default()
    };
    run(client, parts, command, options.metadata.as_deref(), decide).await
}

pub(super) async fn run<P: AggregateParts, X: From<Error>>(
    client: &Client,
    parts: &mut P,
    mut command: Command,
    metadata: Option<&str>,
    mut decide: impl FnMut(&mut P) -> Result<(), X>,
) -> Result<CommandOutcome, X> {
    parts.visit(&mut |part| {
        command.parts.push(part.join(command.parts.len())?);
        Ok(())
    })?;
    let stop = Stop::default();
    // An error stands only once the core has confirmed that its states were current.
    let mut failure = None;
    while !command.has(COMMAND_DONE) {
        let mut events = None;
        if command.has(COMMAND_DECIDE) {
            let decided = take_decision(parts, &mut decide)
                .and_then(|()| Ok(apply_decision(parts, &mut command, metadata)?));
            failure = decided.map(|decided| events = decided).err();
        }
        let page = step(client.as_core(), &stop, &mut command, events, &client.options).await?;
        apply_step(parts, &command, &page)?;
    }
    if let Some(failure) = failure.filter(|_| command.has(COMMAND_DECLINED)) {
        return Err(failure);
    }
    each_part(parts, command.parts.len(), |index, part| {
        part.leave(&command.parts[index]);
        Ok(())
    })?;
    Ok(CommandOutcome {
        position: command.commit_position,
        repeated: command.has(COMMAND_REPEATED),
    })
}

/// Visits the parts with their places in the command, because a decision may have reordered them.
fn each_part(
    parts: &mut impl AggregateParts,
    count: usize,
    mut visit: impl FnMut(usize, &mut dyn AnyPart) -> Result<(), Error>,
) -> Result<(), Error> {
    let changed = || Error::invalid("the decision has added or removed a part of the command");
    let mut visited = 0;
    parts.visit(&mut |part| {
        visited += 1;
        visit(part.index().filter(|index| *index < count).ok_or_else(changed)?, part)
    })?;
    if visited == count { Ok(()) } else { Err(changed()) }
}

fn take_decision<P, X: From<Error>>(
    parts: &mut P,
    decide: &mut impl FnMut(&mut P) -> Result<(), X>,
) -> Result<(), X> {
    // This command may itself run inside another's decision.
    let outer = HAS_STRAY_EVENT.replace(false);
    let decided = decide(parts);
    if HAS_STRAY_EVENT.replace(outer) {
        let detail = "the decision has emitted to a part that is not one of the command's parts";
        return Err(Error::invalid(detail).into());
    }
    decided
}

/// Applies the emitted events to the states, and returns them in the order of the parts.
fn apply_decision(
    parts: &mut impl AggregateParts,
    command: &mut Command,
    metadata: Option<&str>,
) -> Result<Option<EventBatch>, Error> {
    let mut decisions = vec![Vec::new(); command.parts.len()];
    each_part(parts, decisions.len(), |index, part| {
        decisions[index] = part.apply_decision(&mut command.parts[index])?;
        Ok(())
    })?;
    if decisions.iter().all(Vec::is_empty) {
        return Ok(None);
    }
    for event in decisions.iter_mut().flatten() {
        event.metadata = metadata.map(String::from);
    }
    let counts = Vec::from_iter(decisions.iter().map(Vec::len));
    let events = EventBatch::from_events(decisions.into_iter().flatten())?;
    for (part, count) in command.parts.iter_mut().zip(counts) {
        part.new_events = count as u64;
    }
    Ok(Some(events))
}

fn apply_step(
    parts: &mut impl AggregateParts,
    command: &Command,
    page: &Page,
) -> Result<(), Error> {
    let mut bounds = vec![0];
    for (index, part) in command.parts.iter().enumerate() {
        bounds.push(bounds[index] + part.page_events as usize);
    }
    let is_committed = command.has(COMMAND_COMMITTED);
    each_part(parts, command.parts.len(), |index, part| {
        let events = bounds[index]..bounds[index + 1];
        part.apply_step(&command.parts[index], is_committed, page, events)
    })
}
