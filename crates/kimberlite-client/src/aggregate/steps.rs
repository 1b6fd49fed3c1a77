//! The steps of an aggregate's command: each validates its arguments, then loads or appends.

use kimberlite_wire::Error;
use kimberlite_wire::constant::{
    AGGREGATE_DECIDE, AGGREGATE_MODIFIED, AGGREGATE_REPEATED, AGGREGATE_SKIP_REMOVED,
    AGGREGATE_STARTED, AGGREGATE_UNCHECKED,
};

use super::calls::Calls;
use super::command::{Command, unless_stopped};
use super::page_view::PageView;
use super::progress::Progress;

/// The flags that outlast a step. The others tell the caller what to do after it.
pub(super) const LASTING_FLAGS: u32 = AGGREGATE_SKIP_REMOVED
    | AGGREGATE_STARTED
    | AGGREGATE_REPEATED
    | AGGREGATE_MODIFIED
    | AGGREGATE_UNCHECKED;

/// Fails unless the state is loaded, and no earlier command had the request id.
pub(super) fn check_decided(progress: Progress) -> Result<(), Error> {
    if progress.has(AGGREGATE_DECIDE) && !progress.has(AGGREGATE_REPEATED) {
        return Ok(());
    }
    Err(Error::invalid(
        "events require an aggregate with the flag AGGREGATE_DECIDE, and without AGGREGATE_REPEATED",
    ))
}

impl<C: Calls> Command<'_, C> {
    /// See [`super::step`].
    pub(super) async fn step(
        &self,
        mut progress: Progress,
        events: Option<C::Events>,
    ) -> Result<(C::Page, Progress), Error> {
        self.scope.check()?;
        if events.is_some() {
            check_decided(progress)?;
            if self.as_of() != 0 {
                return Err(Error::invalid(
                    "a state that was loaded as of a position cannot append",
                ));
            }
        }
        progress.flags &= LASTING_FLAGS;
        match events {
            Some(events) => Ok((C::Page::empty()?, self.append(progress, &events).await?)),
            None => unless_stopped(self.stop, self.load(progress)).await,
        }
    }
}
