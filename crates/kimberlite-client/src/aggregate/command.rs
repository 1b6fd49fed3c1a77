//! A command, as an SDK keeps it between steps.

use kimberlite_wire::block::content_hash;
use kimberlite_wire::constant::{
    AGGREGATE_MAX_ATTEMPTS, COMMAND_AS_OF_POSITION, COMMAND_AS_OF_TIME, COMMAND_DECIDE,
    COMMAND_DONE, COMMAND_LOAD_ONLY,
};
use kimberlite_wire::{CommandPart, Error};

use super::part::Part;
use crate::append_options::check_request_id;

/// A load or a command on one or more aggregates.
#[derive(Clone, Default)]
pub struct Command {
    /// A combination of the `COMMAND_*` flags, except those for which a field is an `Option`.
    pub flags: u32,
    /// With its flag, the position or the time in nanoseconds after which events are omitted.
    pub as_of: u64,
    /// Makes the command safe to repeat.
    pub request_id: Option<String>,
    /// The contents of the request, which a repeat must have too.
    pub fingerprint: Option<Vec<u8>>,
    /// The trace context for the next step's events.
    pub traceparent: Option<String>,
    /// The number of decisions on current states that have conflicted.
    pub conflicts: u64,
    /// The position of the command's events, even of a repeated one. Without any, that of its read.
    pub commit_position: u64,
    /// Its aggregates.
    pub parts: Vec<Part>,
}

impl Command {
    /// Whether any of these `COMMAND_*` flags is set.
    pub fn has(&self, flags: u32) -> bool {
        self.flags & flags != 0
    }

    /// The number of events that the next step takes.
    pub fn event_count(&self) -> u64 {
        self.parts.iter().map(|part| part.new_events).fold(0, u64::saturating_add)
    }

    pub(super) fn loaded_parts(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().filter(|part| part.is_loaded())
    }

    /// The fingerprint as the database compares it; empty without one.
    pub(super) fn fingerprint_hash(&self) -> Vec<u8> {
        self.fingerprint.as_ref().map(|bytes| content_hash(bytes).to_vec()).unwrap_or_default()
    }

    /// The lowest limit of the parts that can conflict.
    pub(super) fn max_attempts(&self) -> u64 {
        let limit = |part: &Part| match part.max_attempts {
            0 => AGGREGATE_MAX_ATTEMPTS.into(),
            given => given,
        };
        self.loaded_parts().map(limit).min().unwrap_or(1)
    }

    /// Validates the command for a step that has this many events.
    pub(super) fn check(&self, event_count: u64) -> Result<(), Error> {
        if self.has(COMMAND_DONE) {
            return Err(Error::invalid("the command is done, and takes no further step"));
        }
        if event_count != self.event_count() {
            return Err(Error::invalid("the parts' new_events do not add up to the step's events"));
        }
        if event_count > 0 && (!self.has(COMMAND_DECIDE) || self.has(COMMAND_LOAD_ONLY)) {
            return Err(Error::invalid("events require a command with the flag COMMAND_DECIDE"));
        }
        if self.has(COMMAND_AS_OF_POSITION) && self.has(COMMAND_AS_OF_TIME) {
            return Err(Error::invalid("as_of is either a position or a time"));
        }
        if self.has(COMMAND_AS_OF_POSITION | COMMAND_AS_OF_TIME) {
            if !self.has(COMMAND_LOAD_ONLY) {
                return Err(Error::invalid("a state that is loaded with as_of cannot append"));
            }
        } else if self.as_of != 0 {
            return Err(Error::invalid("as_of requires the flag of a position or of a time"));
        }
        match &self.request_id {
            Some(request_id) => check_request_id(request_id)?,
            None if self.fingerprint.is_some() => {
                return Err(Error::invalid("a fingerprint requires a request_id"));
            }
            None => {}
        }
        self.check_parts()
    }

    fn check_parts(&self) -> Result<(), Error> {
        for part in &self.parts {
            part.check()?;
            if self.has(COMMAND_LOAD_ONLY) && !part.is_loaded() {
                return Err(Error::invalid("an append-only part cannot be loaded"));
            }
        }
        CommandPart::check_all(&Vec::from_iter(self.parts.iter().map(Part::to_wire)))
    }
}
