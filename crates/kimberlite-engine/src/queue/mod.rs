//! What waits for the committer: jobs, the replies to them, and the deadlines of calls.
//!
//! Writes and the audit push jobs into [`CommitQueue`]; only `commit` takes them out. Invariant:
//! jobs leave in the order in which they came, and the bytes that wait are bounded.

mod batch_contents;
mod commit_queue;
mod deadline;
mod guards;
mod job;
pub(crate) mod reply;
mod subject_watch;
mod unique_guards;

pub(crate) use self::batch_contents::BatchContents;
pub(crate) use self::commit_queue::{CommitQueue, Wakeup};
pub(crate) use self::deadline::Deadline;
pub(crate) use self::guards::{
    CommandGuard, IdGuard, MatchedEvent, Matches, SubjectGuard, UsedIds, VersionGuard, WriteGuards,
};
pub(crate) use self::job::{
    AppendEvents, AppendOperation, BlockBodies, BlockBody, CommitJob, CommitResult, EventsRequest,
    FilingBatch, Heartbeat, MeasuredUsage, MoveKind, MoveRequest, PolicyTags, QuotaRequest,
    ReaderChange, RemovalBatch, RemovalChange, ReplyTo, RetentionChange, StreamEvents, Transaction,
    WriteOperation,
};
pub(crate) use self::subject_watch::{ExpirySurvivors, SubjectWatch};
pub(crate) use self::unique_guards::{
    CheckedStream, ClaimPin, LapsingOwners, OwnerCandidate, OwnerSearch, UniqueGuard,
};
