//! The fields of requests and responses.

use kimberlite_wire::limit;

/// The type of a field.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Text,
    /// An unsigned 64-bit integer.
    Number,
    /// A small integer in a response.
    Integer,
    Time,
    Flag,
    Class,
    Base64,
    /// Any JSON value, which is kept as it was written.
    Json,
    /// The same, which must be an object.
    JsonObject,
    /// A SQL value.
    Value,
    /// SQL values in an array, or by name in an object.
    Params,
    /// The type of the elements, and their maximum number.
    List(&'static Kind, u64),
    Object(&'static Shape),
}

use Kind::{Base64, Class, Flag, Json, JsonObject, List, Number, Object, Params, Text, Time};

/// A field's name, type and description.
pub(super) type Field = (&'static str, Kind, &'static str);

/// The fields of an object, in groups that several objects can share.
pub(super) struct Shape {
    /// It must not collide with the names that generators derive, such as `NewEvent`.
    pub(super) name: &'static str,
    pub(super) groups: &'static [&'static [Field]],
    /// The names of the required fields, separated by spaces.
    pub(super) required: &'static str,
}

const fn shape(name: &'static str, groups: Groups, required: &'static str) -> Shape {
    Shape { name, groups, required }
}

pub(super) type Groups = &'static [&'static [Field]];

pub(super) fn fields(groups: Groups) -> impl Iterator<Item = &'static Field> {
    groups.iter().copied().flatten()
}

/// The largest integer that is exact in JavaScript, and has no larger one rounded to it.
pub(super) const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;
const ANY_COUNT: u64 = u64::MAX;

pub(super) const ACTOR_HEADERS: &[Field] = &[
    ("Kimberlite-Acting-For", Text, "The person behind the request, percent-encoded."),
    ("Kimberlite-Purpose", Text, "Why that person needs it, percent-encoded."),
];
pub(super) const APPEND_HEADERS: &[Field] = &[
    ("Idempotency-Key", Text, "Makes a repeat return the first result. The events get its ids."),
    ("Kimberlite-Conditions", CONDITIONS, "The subject conditions in JSON, for CloudEvents."),
    ("traceparent", Text, "A W3C trace context for the events' metadata; ignored if invalid."),
];
pub(super) const RESUME_HEADERS: &[Field] =
    &[("Last-Event-ID", Text, "Resumes after the message with this id, instead of the start.")];

pub(super) const TIMEOUT: &[Field] =
    &[("timeout_ms", Number, "The deadline; by default 30 s, or the server's limit for queries.")];
const FRESHNESS: &[Field] = &[
    ("min_position", Number, "The result must reflect at least this position."),
    ("stale", Flag, "Lets a member respond that may lag behind."),
];
const SELECTION: &[Field] = &[
    ("types", List(&Text, limit::FILTER_VALUES), "Only events of these types."),
    ("subjects", List(&Text, limit::FILTER_VALUES), "Only events about these subjects."),
    ("from_offset", Number, "The offset in the stream to start at."),
    ("skip_expired", Flag, "Skips expired events instead of failing with REMOVED."),
    ("last_timestamp", Time, "Fails unless the history has an event with this timestamp."),
];
const STREAM: &[Field] = &[("stream", Text, "The stream's name.")];

const CONTENT: &[Field] = &[
    ("type", Text, "What has happened."),
    ("subject", Text, "Whom or what it is about."),
    ("event_id", Text, "The writer's id for it."),
    ("time", Time, "When it happened."),
    ("metadata", JsonObject, "Trace context, correlation ids and CloudEvents extensions."),
    ("data", Json, "Any JSON value. Responses use it only if common parsers accept it."),
    ("data_base64", Base64, "Any other data. An event has either this or data."),
];
const NEW_EVENT: Shape = shape("EventInput", &[CONTENT], "");
const CONDITION_FIELDS: &[Field] = &[
    ("subject", Text, "The subject that must have no new events."),
    ("since_offset", Number, "The resume_offset of the read; 0 if the subject must be new."),
];
const CONDITION: Shape = shape("SubjectCondition", &[CONDITION_FIELDS], "subject since_offset");
const CONDITIONS: Kind = List(&Object(&CONDITION), limit::SUBJECT_CONDITIONS);
pub(super) const APPEND_OPTIONS: &[Field] = &[
    ("expected_offset", Number, "The offset that the first event must get."),
    ("read_position", Number, "Fails if the stream's events were erased after this position."),
    ("idempotent", Flag, "Deduplicates the append by the ids of its events."),
    ("create_stream", Class, "Creates the stream with this data class if it does not exist."),
];
const BATCH: &[Field] = &[
    ("events", List(&Object(&NEW_EVENT), limit::BATCH_EVENTS), "A batch, instead of one event."),
    ("conditions", CONDITIONS, "Subjects that must have no new events."),
];
pub(super) const APPEND: Shape =
    shape("AppendRequest", &[BATCH, CONTENT, APPEND_OPTIONS, TIMEOUT], "");
const APPENDED_FIELDS: &[Field] = &[
    ("first_offset", Number, "The offset of the first event."),
    ("count", Number, "The number of events."),
    ("timestamp", Time, "The commit time."),
    ("position", Number, "The position of the append."),
    ("repeated", Flag, "Whether an idempotent append found its events already stored."),
];
pub(super) const APPENDED: Shape =
    shape("AppendResult", &[APPENDED_FIELDS], "first_offset count timestamp position");

const PAGING: &[Field] = &[
    ("max_events", Number, "The maximum number of events; 1000 by default."),
    ("backwards", Flag, "Returns the newest events first."),
    ("before_offset", Number, "The exclusive upper bound of a backward read."),
];
pub(super) const READ_OPTIONS: Groups = &[SELECTION, PAGING, FRESHNESS, TIMEOUT];
pub(super) const READ: Shape =
    shape("ReadRequest", &[STREAM, SELECTION, PAGING, FRESHNESS, TIMEOUT], "stream");
const ORIGIN: &[Field] = &[
    ("offset", Number, "Its offset in the stream."),
    ("position", Number, "The position of its append."),
    ("timestamp", Time, "The commit time."),
    ("written_by", Text, "The holder of the writer's token."),
    ("acting_for", Text, "The person behind the append."),
    ("purpose", Text, "Why that person made it."),
    ("metadata_base64", Base64, "Metadata that common JSON parsers would reject."),
];
pub(super) const EVENT: Shape =
    shape("StoredEvent", &[STREAM, ORIGIN, CONTENT], "stream offset position timestamp");
const EVENTS_FIELDS: &[Field] = &[
    ("events", List(&Object(&EVENT), ANY_COUNT), "Fewer than max_events only at the end."),
    ("resume_offset", Number, "The from_offset, or before_offset, of the next read."),
    ("position", Number, "The position at the start of the read, for read_position."),
];
pub(super) const EVENTS: Shape =
    shape("EventPage", &[EVENTS_FIELDS], "events resume_offset position");

const FOLLOWING: &[Field] = &[
    ("stream", Text, "The stream's name. Without it, all streams are followed."),
    ("from_now", Flag, "Starts after the existing events."),
    ("from_position", Number, "For all streams: the position to start at."),
    ("until_now", Flag, "For all streams: ends after the existing events."),
    ("stream_prefix", Text, "For all streams: only those whose names begin with this."),
    ("data_classes", List(&Class, 3), "For all streams: only those of these data classes."),
    ("removal_notices", Flag, "Also reports erasures and expiries."),
];
pub(super) const SUBSCRIBE: Shape = shape("SubscribeRequest", &[FOLLOWING, SELECTION, TIMEOUT], "");

const NAMING: &[Field] =
    &[("name", Text, "The stream's name."), ("data_class", Class, "Its data class.")];
const EXACT_NAME: &[Field] =
    &[("exact_name", Flag, "Has no effect: a name that exists in another case always fails.")];
pub(super) const NEW_STREAM: Shape =
    shape("CreateStreamRequest", &[NAMING, EXACT_NAME, TIMEOUT], "name data_class");
const STREAM_ID: &[Field] = &[("stream_id", Number, "The stream's id, which is never reused.")];
const WAS_CREATED: &[Field] = &[("created", Flag, "False if it already existed.")];
pub(super) const CREATED: Shape =
    shape("CreateStreamResult", &[STREAM_ID, WAS_CREATED], "stream_id created");
const SIZES: &[Field] = &[
    ("next_offset", Number, "The offset of its next event."),
    ("data_bytes", Number, "The size of its data and attributes."),
    ("created_at", Time, "When it was created."),
    ("last_timestamp", Time, "The commit time of its newest event, if it has one."),
];
const STREAM_INFO: Shape = shape(
    "StreamInfo",
    &[STREAM_ID, NAMING, SIZES],
    "stream_id name data_class next_offset data_bytes created_at",
);
const STREAM_LIST: &[Field] = &[("streams", List(&Object(&STREAM_INFO), ANY_COUNT), "By id.")];
pub(super) const STREAMS: Shape = shape("StreamList", &[STREAM_LIST], "streams");

const STATEMENT: &[Field] = &[
    ("sql", Text, "One read-only statement."),
    ("params", Params, "SQL values: an array for ? placeholders, or an object for :name."),
    ("as_of_time", Time, "Queries the database as it was at this time."),
    ("as_of_position", Number, "Queries the database as it was at this position."),
];
pub(super) const QUERY: Shape = shape("QueryRequest", &[STATEMENT, FRESHNESS, TIMEOUT], "sql");
const TYPED_VALUE_FIELDS: &[Field] = &[
    ("int64", Text, "An integer in decimal. Results use it beyond ±(2^53 - 1)."),
    ("float64", Text, "A real in decimal, Infinity or -Infinity. Results use it for those two."),
    ("base64", Base64, "Bytes."),
];
pub(super) const TYPED_VALUE: Shape = shape("TypedValue", &[TYPED_VALUE_FIELDS], "");
const COLUMN_FIELDS: &[Field] =
    &[("name", Text, "Its name."), ("type", Text, "Its declared type; empty for an expression.")];
const COLUMN: Shape = shape("QueryColumn", &[COLUMN_FIELDS], "name type");
const ROWS_FIELDS: &[Field] = &[
    ("columns", List(&Object(&COLUMN), ANY_COUNT), "The columns in order."),
    ("rows", List(&List(&Kind::Value, ANY_COUNT), ANY_COUNT), "Each has a value per column."),
    ("position", Number, "The position that the rows reflect."),
];
pub(super) const ROWS: Shape = shape("QueryResult", &[ROWS_FIELDS], "columns rows position");

const CONFLICT_FIELDS: &[Field] = &[
    ("index", Kind::Integer, "The index of the event in the request, from 0."),
    ("event_id", Text, "Its id, unless that comes from an Idempotency-Key."),
];
const CONFLICTS: Kind =
    List(&Object(&shape("EventConflict", &[CONFLICT_FIELDS], "index")), ANY_COUNT);
const PROBLEM_FIELDS: &[Field] = &[
    ("type", Text, "The URL of the error's page."),
    ("title", Text, "The meaning of the code."),
    ("status", Kind::Integer, "The HTTP status."),
    ("detail", Text, "What was wrong, and what to do."),
    ("code", Text, "The name of the error, such as OFFSET_MISMATCH."),
    ("reason", Text, "The cause, for codes that have several."),
    ("value", Number, "Depends on the code, such as the next offset or a limit; otherwise 0."),
    ("retryable", Flag, "Whether nothing has changed, and the same request may succeed later."),
    ("outcome_unknown", Flag, "Whether a write may have committed despite the error."),
    ("conflicts", CONFLICTS, "For EVENT_ID_CONFLICT: the first 1,000 events whose ids are in use."),
];
pub(super) const PROBLEM: Shape = shape(
    "Problem",
    &[PROBLEM_FIELDS],
    "type title status detail code value retryable outcome_unknown",
);
