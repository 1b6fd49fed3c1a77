//! The transitions of a command, as the module's table lists them.

use std::pin::pin;
use std::task::Poll;

use kimberlite_wire::constant::{
    AGGREGATE_MAX_ATTEMPTS, COMMAND_COMMITTED, COMMAND_CONFIRM, COMMAND_CURRENT, COMMAND_DECIDE,
    COMMAND_DECLINED, COMMAND_DONE, COMMAND_LOAD_ONLY, COMMAND_REPEATED, COMMAND_STARTED,
    PART_MODIFIED, PART_RESET,
};
use kimberlite_wire::{CommitCommandResponse, Error, ErrorCode, ErrorReason, EventBatch};

use super::backoff::pause_after;
use super::command::Command;
use super::commit::{commit, is_conflict};
use super::load::{Finding, Loaded, load};
use super::part::Part;
use crate::backend::Backend;
use crate::cancellation::{Stop, cancelled};
use crate::config::CallOptions;
use crate::read::page::Page;
use crate::wait::timer::sleep;

/// The database and the options of one step.
pub(super) struct Step<'a> {
    pub(super) backend: &'a Backend,
    pub(super) stop: &'a Stop,
    pub(super) options: &'a CallOptions,
}

impl Step<'_> {
    pub(super) async fn take(
        &self,
        command: &mut Command,
        events: Option<EventBatch>,
    ) -> Result<Page, Error> {
        command.check(events.as_ref().map_or(0, |events| events.count().into()))?;
        // A commit that has begun reports its outcome instead of the cancellation.
        self.unless_stopped(std::future::ready(Ok(()))).await?;
        let has_decided = command.has(COMMAND_DECIDE) && !command.has(COMMAND_LOAD_ONLY);
        command.flags &= !COMMAND_DECIDE;
        for part in &mut command.parts {
            part.flags &= !PART_RESET;
            part.page_events = 0;
        }
        let page = match events {
            Some(events) => self.commit(command, events).await.map(|()| None)?,
            None if has_decided => self.decline(command).await?,
            None if command.loaded_parts().next().is_none() => {
                // Without a state, nothing can be stale.
                command.flags |= COMMAND_DECIDE | COMMAND_CURRENT;
                None
            }
            None if can_decide_first(command) => {
                command.flags |= COMMAND_DECIDE;
                None
            }
            None => Some(self.load(command).await?),
        };
        command.parts.iter_mut().for_each(|part| part.new_events = 0);
        page.map_or_else(|| Page::of_batch(None), Ok)
    }

    /// Loads the next page. Only a decision may rest on a load that no majority has confirmed.
    async fn load(&self, command: &mut Command) -> Result<Page, Error> {
        if !command.has(COMMAND_CONFIRM | COMMAND_LOAD_ONLY) {
            match self.unless_stopped(load(self.backend, command, true, self.options)).await {
                Ok(loaded) if loaded.response.is_current => return apply(command, loaded),
                Ok(loaded) => {
                    if let Finding::Incomplete | Finding::Complete = loaded.finding(command) {
                        return apply(command, loaded);
                    }
                }
                Err(error) if !depends_on_state(&error) => return Err(error),
                Err(_) => {}
            }
        }
        let loaded = self.load_current(command).await?;
        apply(command, loaded)
    }

    async fn load_current(&self, command: &mut Command) -> Result<Loaded, Error> {
        command.flags |= COMMAND_CONFIRM;
        let mut interruptions = 0;
        loop {
            match self.unless_stopped(load(self.backend, command, false, self.options)).await {
                Err(error)
                    if error.reason() == ErrorReason::HistoryChanged
                        && interruptions < AGGREGATE_MAX_ATTEMPTS =>
                {
                    interruptions += 1;
                }
                loaded => return loaded,
            }
        }
    }

    /// Ends a command whose decision has failed or has no events, unless its states were stale.
    async fn decline(&self, command: &mut Command) -> Result<Option<Page>, Error> {
        if !command.has(COMMAND_CURRENT) {
            let loaded = self.load_current(command).await?;
            if !loaded.confirms(command) {
                return apply(command, loaded).map(Some);
            }
            command.commit_position = loaded.response.position;
        }
        command.flags |= COMMAND_DONE | COMMAND_DECLINED | COMMAND_CURRENT;
        Ok(None)
    }

    async fn commit(&self, command: &mut Command, events: EventBatch) -> Result<(), Error> {
        let was_current = command.has(COMMAND_CURRENT);
        match commit(self.backend, self.stop, command, events, self.options).await {
            Ok(response) if !response.repeated => {
                add_commit(command, &response);
                return Ok(());
            }
            // The next steps load the states, which may include later commands.
            Ok(response) => {
                command.commit_position = response.position;
                command.flags |= COMMAND_REPEATED;
                if command.loaded_parts().next().is_none() {
                    command.flags |= COMMAND_DONE;
                }
            }
            // A state that was not known to be current uses up no attempt.
            Err(error) if is_conflict(&error) && !was_current => {}
            Err(error) if is_conflict(&error) => {
                command.conflicts = command.conflicts.saturating_add(1);
                if command.conflicts >= command.max_attempts() {
                    return Err(error);
                }
                let pause = pause_after(command.conflicts);
                if !pause.is_zero() {
                    self.unless_stopped(sleep(pause)).await?;
                }
            }
            Err(error) if was_current || !depends_on_state(&error) => return Err(error),
            // On the current states, the decision may have other events, which are accepted.
            Err(error) => {
                if self.load_current(command).await?.confirms(command) {
                    return Err(error);
                }
            }
        }
        command.flags = command.flags & !COMMAND_CURRENT | COMMAND_CONFIRM;
        Ok(())
    }

    async fn unless_stopped<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let mut work = pin!(work);
        std::future::poll_fn(|context| match self.stop.poll(context) {
            Poll::Ready(()) => Poll::Ready(Err(cancelled())),
            Poll::Pending => work.as_mut().poll(context),
        })
        .await
    }
}

/// Whether the first decision can use the caller's snapshots, which its commit then validates.
fn can_decide_first(command: &Command) -> bool {
    let is_expected =
        |part: &Part| part.expected_version.is_none_or(|version| version == part.progress.version);
    !command.has(COMMAND_STARTED | COMMAND_CONFIRM | COMMAND_LOAD_ONLY)
        && command.loaded_parts().all(|part| part.has_usable_snapshot() && is_expected(part))
}

/// Whether the database has rejected a request, and might accept it on a newer state.
fn depends_on_state(error: &Error) -> bool {
    let is_interrupted = matches!(
        error.code,
        ErrorCode::Timeout | ErrorCode::Cancelled | ErrorCode::Closed | ErrorCode::VersionMismatch
    );
    error.outcome_unknown.is_none() && !error.is_retryable() && !is_interrupted
}

/// Advances the command by a loaded page.
fn apply(command: &mut Command, loaded: Loaded) -> Result<Page, Error> {
    let finding = loaded.finding(command);
    let Loaded { page, response } = loaded;
    debug_assert!(
        response.is_current || matches!(finding, Finding::Incomplete | Finding::Complete)
    );
    command.flags |= match finding {
        Finding::Incomplete => 0,
        Finding::Repeated(position) => {
            command.commit_position = position;
            COMMAND_DONE | COMMAND_REPEATED
        }
        // The commit has found the request, and its events may have been removed since.
        Finding::Complete if command.has(COMMAND_REPEATED) => COMMAND_DONE,
        Finding::Complete if command.has(COMMAND_LOAD_ONLY) => COMMAND_DONE,
        Finding::Complete => COMMAND_DECIDE,
        Finding::Rejected(error) => return Err(error),
    };
    if !command.has(COMMAND_REPEATED) {
        command.commit_position = response.position;
    }
    command.flags = command.flags & !COMMAND_CURRENT | COMMAND_STARTED;
    if response.is_current {
        command.flags |= COMMAND_CURRENT;
    }
    for (part, history) in command.parts.iter_mut().zip(&response.parts) {
        if part.is_loaded() {
            // A modified state is useless even if its history is empty, and so has not changed.
            if history.resets || part.has(PART_MODIFIED) {
                part.flags |= PART_RESET;
            }
            part.page_events = history.count.into();
            part.set_version(history.version);
        }
    }
    Ok(page)
}

fn add_commit(command: &mut Command, response: &CommitCommandResponse) {
    command.flags |= COMMAND_DONE | COMMAND_COMMITTED;
    command.commit_position = response.position;
    for (part, version) in command.parts.iter_mut().zip(&response.versions) {
        part.set_version(*version);
    }
}
