//! The language of scenarios: every operation with its arguments and result fields.
//!
//! The table drives validation and the interpreter; test-fixtures/README.md explains it.

mod generated_calls;
mod generated_options;

use Kind::*;

/// The value of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Text,
    Number,
    Bool,
    /// A name of the contract's enum, or a number.
    DataClass,
    /// A stream's name, its id, or a reference.
    Stream,
    /// A tenant by the scenario's own count.
    Tenant,
    /// A token's name, or any other text.
    Token,
    /// Connect options by name.
    Options,
    /// Bytes.
    Data,
    /// One SQL value.
    Value,
    /// A nested result of an administrative call, as the list of its fields.
    Record,
    /// A step that the driver performs within a call.
    Step,
    /// Several of a kind.
    List(&'static Kind),
}

/// A key and its value.
pub type Key = (&'static str, Kind);

/// One operation of the language.
pub struct Shape {
    pub name: &'static str,
    /// The contract's operation that it shows; empty where it shows the client alone.
    pub shows: &'static str,
    /// How many of the first arguments a step must have.
    pub required: usize,
    pub arguments: &'static [Key],
    pub results: &'static [Key],
}

const TEXTS: Kind = List(&Text);
const NUMBERS: Kind = List(&Number);
const EVENTS: Kind = List(&Data);
const VALUES: Kind = List(&Value);
const ROWS: Kind = List(&VALUES);

/// Arguments that every operation takes.
pub const COMMON: &[Key] = &[("client", Text), ("timeout_ms", Number)];

/// Result fields of a step that failed.
pub const FAILURE: &[Key] = &[
    ("error", Text),
    ("error_detail", Text),
    ("error_retryable", Bool),
    ("error_reason", Number),
    ("error_stream_id", Number),
];

const APPENDED: &[Key] = &[
    ("first_offset", Number),
    ("count", Number),
    ("timestamp_ns", Number),
    ("position", Number),
    ("repeated", Bool),
];

const PAGE: &[Key] = &[
    ("count", Number),
    ("offsets", NUMBERS),
    ("events", EVENTS),
    ("types", VALUES),
    ("subjects", VALUES),
    ("event_ids", VALUES),
    ("times", VALUES),
    ("metadata", VALUES),
];

/// Events that say where they are and who wrote them.
const SOURCED_PAGE: &[Key] = &[
    ("count", Number),
    ("offsets", NUMBERS),
    ("events", EVENTS),
    ("types", VALUES),
    ("subjects", VALUES),
    ("event_ids", VALUES),
    ("times", VALUES),
    ("metadata", VALUES),
    ("streams", TEXTS),
    ("positions", NUMBERS),
    ("written_by", VALUES),
    ("acting_for", VALUES),
    ("purposes", VALUES),
    // Only of `read_filtered`.
    ("resume_offset", Number),
    ("stream_end_offset", Number),
    // Only of `next`.
    ("state", Text),
];

/// The operations of the contract that a step shows when it has a certain argument.
pub const SHOWN_BY_ARGUMENT: &[(&str, &str, &str)] = &[
    ("aggregate", "request_id", "commit_command"),
    ("aggregate", "subject", "load_histories"),
    ("append", "idempotent", "append_if"),
    ("read", "backwards", "read_backwards"),
    ("reader", "prefix", "check_reader"),
    ("subscribe", "last_timestamp_ns", "check_history"),
];

/// Every operation except the calls of the contract.
pub const OPERATIONS: &[Shape] = &[
    Shape {
        name: "connect",
        shows: "hello",
        required: 0,
        arguments: &[
            ("tenant", Tenant),
            ("token", Token),
            ("addresses", TEXTS),
            ("options", Options),
        ],
        results: &[],
    },
    Shape {
        name: "close",
        shows: "",
        required: 0,
        arguments: &[("subscription", Text)],
        results: &[],
    },
    Shape {
        name: "create_stream",
        shows: "create_stream",
        required: 2,
        arguments: &[("name", Text), ("data_class", DataClass), ("exact_name", Bool)],
        results: &[("stream_id", Number)],
    },
    Shape {
        name: "append",
        shows: "append",
        required: 2,
        arguments: &[
            ("stream", Stream),
            ("events", EVENTS),
            ("types", VALUES),
            ("subjects", VALUES),
            ("event_ids", VALUES),
            ("times", VALUES),
            ("metadata", VALUES),
            ("expected_offset", Number),
            ("condition_subjects", TEXTS),
            ("condition_offsets", NUMBERS),
            ("condition_streams", List(&Stream)),
        ],
        results: APPENDED,
    },
    Shape {
        name: "append_with_key",
        shows: "append",
        required: 4,
        arguments: &[
            ("producer_id", Number),
            ("sequence", Number),
            ("stream", Stream),
            ("events", EVENTS),
            ("types", VALUES),
            ("subjects", VALUES),
            ("event_ids", VALUES),
            ("times", VALUES),
            ("metadata", VALUES),
            ("expected_offset", Number),
            ("condition_subjects", TEXTS),
            ("condition_offsets", NUMBERS),
        ],
        results: APPENDED,
    },
    Shape {
        name: "read",
        shows: "read",
        required: 1,
        arguments: &[
            ("stream", Stream),
            ("from_offset", Number),
            ("max_events", Number),
            ("max_bytes", Number),
            ("min_position", Number),
        ],
        results: &[
            ("count", Number),
            ("offsets", NUMBERS),
            ("events", EVENTS),
            ("types", VALUES),
            ("subjects", VALUES),
            ("event_ids", VALUES),
            ("times", VALUES),
            ("metadata", VALUES),
            ("timestamps", NUMBERS),
            ("resume_offset", Number),
            ("stream_end_offset", Number),
        ],
    },
    Shape {
        name: "read_all",
        shows: "read",
        required: 1,
        arguments: &[
            ("stream", Stream),
            ("from_offset", Number),
            ("page_events", Number),
            ("with_types", TEXTS),
            ("with_subjects", TEXTS),
        ],
        results: SOURCED_PAGE,
    },
    Shape {
        name: "subscribe",
        shows: "subscribe",
        required: 1,
        arguments: &[
            ("stream", Stream),
            ("from_offset", Number),
            ("subscription", Text),
            ("with_types", TEXTS),
            ("with_subjects", TEXTS),
        ],
        results: &[],
    },
    Shape {
        name: "next",
        shows: "subscribe",
        required: 0,
        arguments: &[("subscription", Text), ("wanted", Number)],
        results: SOURCED_PAGE,
    },
    Shape {
        name: "take",
        shows: "subscribe",
        required: 0,
        arguments: &[("subscription", Text), ("wanted", Number)],
        results: &[
            ("count", Number),
            ("offsets", NUMBERS),
            ("events", EVENTS),
            ("transaction_ends", List(&Bool)),
            ("state", Text),
        ],
    },
    Shape {
        name: "query",
        shows: "query",
        required: 1,
        arguments: &[
            ("sql", Text),
            ("params", VALUES),
            ("times", NUMBERS),
            ("at_position", Number),
            ("at_timestamp_ns", Number),
            ("min_position", Number),
        ],
        results: &[
            ("rows", Number),
            ("values", ROWS),
            ("times", ROWS),
            ("columns", TEXTS),
            ("position", Number),
        ],
    },
    Shape {
        name: "stream_info",
        shows: "stream_info",
        required: 0,
        arguments: &[("stream", Stream), ("name", Text)],
        results: &[
            ("stream_id", Number),
            ("name", Text),
            ("data_class", Text),
            ("next_offset", Number),
            ("data_bytes", Number),
            ("created_ns", Number),
            ("last_timestamp_ns", Number),
            ("head", Data),
        ],
    },
    Shape {
        name: "from_cloud_events",
        shows: "",
        required: 1,
        arguments: &[("json", Text)],
        results: PAGE,
    },
    Shape {
        name: "to_cloud_events",
        shows: "",
        required: 2,
        arguments: &[("stream", Stream), ("source", Text)],
        results: &[("lines", TEXTS)],
    },
    Shape {
        name: "acting_for",
        shows: "",
        required: 2,
        arguments: &[("user", Text), ("as", Text), ("purpose", Text)],
        results: &[],
    },
    Shape {
        name: "transact",
        shows: "transact",
        required: 3,
        arguments: &[
            ("streams", List(&Stream)),
            ("counts", NUMBERS),
            ("events", EVENTS),
            ("offsets", VALUES),
            ("types", VALUES),
            ("subjects", VALUES),
            ("unchanged_streams", List(&Stream)),
            ("unchanged_offsets", NUMBERS),
            ("producer_id", Number),
            ("sequence", Number),
            ("condition_subjects", TEXTS),
            ("condition_offsets", NUMBERS),
            ("condition_streams", List(&Stream)),
            ("event_ids", VALUES),
        ],
        results: &[
            ("first_offsets", NUMBERS),
            ("repeated", Bool),
            ("timestamp_ns", Number),
            ("position", Number),
        ],
    },
    Shape {
        name: "read_filtered",
        shows: "read_filtered",
        required: 1,
        arguments: &[
            ("stream", Stream),
            ("from_offset", Number),
            ("max_events", Number),
            ("with_types", TEXTS),
            ("with_subjects", TEXTS),
        ],
        results: SOURCED_PAGE,
    },
    Shape {
        name: "follow",
        shows: "follow",
        required: 0,
        arguments: &[
            ("subscription", Text),
            ("prefix", Text),
            ("data_classes", List(&DataClass)),
            ("with_types", TEXTS),
            ("with_subjects", TEXTS),
            ("from_position", Number),
            ("from_stream", Stream),
            ("from_offset", Number),
        ],
        results: &[],
    },
    Shape {
        name: "place",
        shows: "",
        required: 0,
        arguments: &[("subscription", Text)],
        results: &[("position", Number), ("stream_id", Number), ("next_offset", Number)],
    },
    Shape {
        name: "reader",
        shows: "claim_reader",
        required: 1,
        arguments: &[
            ("name", Text),
            ("subscription", Text),
            ("prefix", Text),
            ("data_classes", List(&DataClass)),
            ("with_types", TEXTS),
            ("with_subjects", TEXTS),
            ("from_position", Number),
        ],
        results: &[],
    },
    Shape {
        name: "commit",
        shows: "commit_reader",
        required: 1,
        arguments: &[("event", Number), ("subscription", Text)],
        results: &[],
    },
    Shape {
        name: "consume",
        shows: "group_heartbeat",
        required: 1,
        arguments: &[
            ("name", Text),
            ("prefix", Text),
            ("with_types", TEXTS),
            ("with_subjects", TEXTS),
            ("wanted", Number),
            ("fail_offsets", NUMBERS),
            ("removals", Bool),
            ("partitions", Number),
            ("max_attempts", Number),
            ("backoff_ms", Number),
            ("max_backoff_ms", Number),
            ("handler_timeout_ms", Number),
            ("batch_size", Number),
            ("unordered_streams", Bool),
            ("accept_gap", Bool),
            ("signal", Text),
        ],
        results: &[
            ("offsets", NUMBERS),
            ("removed_offsets", NUMBERS),
            ("batches", NUMBERS),
            ("identities", List(&Text)),
        ],
    },
    Shape {
        name: "aggregate",
        shows: "",
        required: 1,
        arguments: &[
            ("stream", Stream),
            ("subject", Text),
            ("add", NUMBERS),
            ("snapshot", NUMBERS),
            ("false_total", Number),
            ("skip_removed", Bool),
            ("max_attempts", Number),
            ("during_decide", List(&Step)),
            ("request_id", Text),
            ("fingerprint", Text),
            ("command_metadata", Text),
            ("if_version", Number),
            ("as_of", Number),
            ("as_of_time_ns", Number),
            ("reject_below", Number),
            ("skip_below", Number),
            ("append_only", Bool),
            ("stray", Bool),
            ("summaries", Bool),
            ("close", Bool),
            ("without_copy", Bool),
            ("other_stream", Stream),
            ("other_subject", Text),
            ("other_add", NUMBERS),
            ("other_snapshot", NUMBERS),
            ("other_if_version", Number),
            ("other_append_only", Bool),
        ],
        results: &[
            ("total", Number),
            ("resume_offset", Number),
            ("position", Number),
            ("event_count", Number),
            ("last_offset", Number),
            ("last_timestamp_ns", Number),
            ("version", Number),
            ("whole", Number),
            ("snapshot", NUMBERS),
            ("decided_on", NUMBERS),
            ("commit_position", Number),
            ("repeated", Bool),
        ],
    },
    // The interpreter performs it, without a driver.
    Shape { name: "cluster", shows: "", required: 1, arguments: &[("do", Text)], results: &[] },
];

/// What a key of a step means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Argument(Kind),
    /// `expected_X`: the kind of the field.
    Equal(Kind),
    /// `expected_X_contains`: the kind of what it contains.
    Contains(Kind),
    /// `expected_X_at_least`.
    AtLeast,
    /// `save_X`: under which name.
    Save,
}

impl Shape {
    /// The operation of this name.
    pub fn find(name: &str) -> Option<&'static Shape> {
        OPERATIONS.iter().chain(generated_calls::CALLS).find(|shape| shape.name == name)
    }

    /// Returns the result field that an expectation or a `save_` key refers to.
    pub fn field_of<'a>(&self, key: &'a str) -> Option<&'a str> {
        match self.role(key)? {
            Role::Argument(_) => None,
            Role::Save => key.strip_prefix("save_"),
            Role::Equal(_) => key.strip_prefix("expected_"),
            Role::Contains(_) => key.strip_prefix("expected_")?.strip_suffix("_contains"),
            Role::AtLeast => key.strip_prefix("expected_")?.strip_suffix("_at_least"),
        }
    }

    /// Whether it is an administrative call. Basic calls name the operation that they show.
    pub fn is_administrative(&self) -> bool {
        self.shows.is_empty() && generated_calls::CALLS.iter().any(|call| call.name == self.name)
    }

    /// What this key means in a step of this operation.
    pub fn role(&self, key: &str) -> Option<Role> {
        let arguments = self.arguments.iter().chain(generated_options::of(self.name)).chain(COMMON);
        if let Some((_, kind)) = arguments.clone().find(|(name, _)| *name == key) {
            return Some(Role::Argument(*kind));
        }
        if let Some(field) = key.strip_prefix("save_") {
            return self.results.iter().any(|(name, _)| *name == field).then_some(Role::Save);
        }
        let field = key.strip_prefix("expected_")?;
        if let Some(kind) = self.field(field) {
            return Some(Role::Equal(kind));
        }
        if let Some(kind) = field.strip_suffix("_contains").and_then(|f| self.field(f)) {
            return match kind {
                Kind::Text => Some(Role::Contains(Kind::Text)),
                Kind::List(inner) => Some(Role::Contains(*inner)),
                Kind::Record => Some(Role::Contains(Kind::Record)),
                _ => None,
            };
        }
        let kind = field.strip_suffix("_at_least").and_then(|f| self.field(f))?;
        (kind == Kind::Number).then_some(Role::AtLeast)
    }

    fn field(&self, name: &str) -> Option<Kind> {
        self.results.iter().chain(FAILURE).find(|(field, _)| *field == name).map(|(_, kind)| *kind)
    }
}
