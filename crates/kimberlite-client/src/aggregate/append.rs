//! Appends the events of a command on one aggregate, unless its history has changed.

use kimberlite_wire::constant::AGGREGATE_UNCHECKED;
use kimberlite_wire::{Error, ErrorCode, SubjectCondition};

use super::calls::Calls;
use super::command::{Command, unless_stopped};
use super::progress::Progress;
use crate::append_options::AppendOptions;

/// A concurrent command with the same request id came first, and the next read finds it.
pub(super) fn repeat_conflict() -> Error {
    Error::new(ErrorCode::EventIdConflict, "an earlier event has the request id")
}

impl<C: Calls> Command<'_, C> {
    pub(super) async fn append(
        &self,
        mut progress: Progress,
        events: &C::Events,
    ) -> Result<Progress, Error> {
        // A number that matched the remaining events would hide the gap from other commands.
        let has_gap = unless_stopped(self.stop, self.has_gap(progress)).await?;
        let earlier = progress.event_count.saturating_add(has_gap.into());
        let common = AppendOptions {
            create_stream: self.scope.created_class(),
            traceparent: self.scope.append.traceparent.clone(),
            request_id: self.scope.request_id(),
            ..AppendOptions::default()
        };
        let append = common.clone().read_position(progress.position);
        let append = match self.scope.subject {
            Some(subject) => {
                append.condition(SubjectCondition::new(subject, progress.resume_offset))
            }
            None => append.expected_offset(progress.resume_offset),
        };
        let mut result = self.calls.append(events, earlier, append).await;
        // The check of one subject searches back to its last event, so it is only the second try.
        if let (Err(error), Some(subject)) = (&result, self.scope.subject)
            && error.code == ErrorCode::Removed
            && progress.position != 0
            && !progress.has(AGGREGATE_UNCHECKED)
        {
            let condition = SubjectCondition::new(subject, progress.end_offset());
            let append = common.history_position(progress.position).condition(condition);
            result = self.calls.append(events, earlier, append).await;
        }
        let error = match result {
            Ok(result) if result.repeated == Some(true) => repeat_conflict(),
            Ok(result) => {
                progress.add(result.appended);
                return Ok(progress);
            }
            Err(error) => error,
        };
        let next = progress.after_conflict(&error).ok_or(error)?;
        unless_stopped(self.stop, self.calls.pause(progress.longest_pause_ms())).await?;
        Ok(next)
    }
}
