//! One aggregate of a command: which events it has, and which of them its state reflects.

use kimberlite_wire::constant::{PART_APPEND_ONLY, PART_MODIFIED, PART_SKIP_REMOVED, PART_WHOLE};
use kimberlite_wire::{CommandPart, DataClass, Error, HistoryVersion};

use crate::types::StreamRef;

/// The numbers that a snapshot stores with its state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The offset at which the next read continues.
    pub resume_offset: u64,
    /// The position up to which the state reflects removals.
    pub position: u64,
    /// The number of events that the state reflects, including ignored ones; 0 if that is unknown.
    pub event_count: u64,
    /// The offset of the last of those events, or 0.
    pub last_offset: u64,
    /// The commit time of that event, or 0.
    pub last_timestamp_ns: u64,
    /// Identifies the state; 0 without events. Only the database computes it.
    pub version: u64,
}

/// One aggregate of a command.
#[derive(Clone)]
pub struct Part {
    /// A combination of the `PART_*` flags, except those for which a field is an `Option`.
    pub flags: u32,
    /// The stream of its events.
    pub stream: StreamRef,
    /// Their subject, or `None` for the whole stream.
    pub subject: Option<String>,
    /// A load starts at the newest event that has any of these types.
    pub summary_types: Vec<String>,
    /// Lets a missing stream name load as empty, and the commit create it.
    pub create_stream: Option<DataClass>,
    /// How often the command may decide on a current state; 0 for the default.
    pub max_attempts: u64,
    /// The version that the state must have.
    pub expected_version: Option<u64>,
    /// How many of the next step's events belong to this part.
    pub new_events: u64,
    /// How many events of the last step's page belong to this part.
    pub page_events: u64,
    /// The events that the state reflects.
    pub progress: Progress,
}

impl Part {
    /// Returns a part without a snapshot or options.
    pub fn new(stream: StreamRef, subject: Option<String>) -> Part {
        Part {
            flags: 0,
            stream,
            subject,
            summary_types: Vec::new(),
            create_stream: None,
            max_attempts: 0,
            expected_version: None,
            new_events: 0,
            page_events: 0,
            progress: Progress::default(),
        }
    }

    pub(super) fn has(&self, flag: u32) -> bool {
        self.flags & flag != 0
    }

    pub(super) fn is_loaded(&self) -> bool {
        !self.has(PART_APPEND_ONLY)
    }

    pub(super) fn check(&self) -> Result<(), Error> {
        if self.subject.as_deref() == Some("") {
            return Err(Error::invalid(
                "subject must be non-empty; omit it to load the whole stream",
            ));
        }
        if !self.is_loaded() && self.expected_version.is_some() {
            return Err(Error::invalid("an append-only part cannot have an expected version"));
        }
        Ok(())
    }

    /// Whether a commit can validate the caller's state. One of an earlier release has no version.
    pub(super) fn has_usable_snapshot(&self) -> bool {
        let Progress { version, last_timestamp_ns, position, .. } = self.progress;
        let is_empty_history = last_timestamp_ns == 0 && position != 0 && self.has(PART_WHOLE);
        (version != 0 || is_empty_history)
            && self.has(PART_WHOLE | PART_SKIP_REMOVED)
            && !self.has(PART_MODIFIED)
    }

    /// Returns the history that the state reflects, without the events of a decision.
    pub(super) fn known(&self) -> HistoryVersion {
        if !self.is_loaded() {
            return HistoryVersion::default();
        }
        HistoryVersion {
            version: self.progress.version,
            resume_offset: self.progress.resume_offset,
            position: self.progress.position,
            event_count: self.progress.event_count,
            last_offset: self.progress.last_offset,
            last_timestamp_ns: self.progress.last_timestamp_ns,
            is_whole: self.has(PART_WHOLE),
        }
    }

    /// Records the history that the state reflects once the caller has applied the step.
    pub(super) fn set_version(&mut self, version: HistoryVersion) {
        self.flags &= !(PART_WHOLE | PART_MODIFIED);
        if version.is_whole {
            self.flags |= PART_WHOLE;
        }
        self.progress = Progress {
            resume_offset: version.resume_offset,
            position: version.position,
            event_count: version.event_count,
            last_offset: version.last_offset,
            last_timestamp_ns: version.last_timestamp_ns,
            version: version.version,
        };
    }

    /// Returns the part as a load requests it.
    pub(super) fn to_wire(&self) -> CommandPart {
        let (stream_id, stream, class) = match &self.stream {
            StreamRef::Id(id) => (id.0, String::new(), None),
            StreamRef::Name(name) => (0, name.clone(), self.create_stream),
        };
        let mut known = self.known();
        if self.has(PART_MODIFIED) {
            // The load then starts over. The other numbers still reveal events that have expired.
            known.version = 0;
        }
        CommandPart {
            stream_id,
            stream,
            creates_stream: class.is_some(),
            data_class: class.map_or(0, DataClass::number),
            subject: self.subject.clone().unwrap_or_default(),
            summary_types: self.summary_types.clone(),
            skips_removed: self.has(PART_SKIP_REMOVED),
            is_append_only: !self.is_loaded(),
            known,
            ..CommandPart::default()
        }
    }
}
