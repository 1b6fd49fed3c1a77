//! Converts between events and the variants of an enum.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::mem::discriminant;

use kimberlite_client::{Error, ErrorReason, Event, NewEvent, system_event_type};
use serde_core::Serialize;
use serde_core::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;

use super::path::FieldPath;
use super::tagged::decode_variant;
use super::tree::Node;
use super::variants::variants_of;

/// An event that could not be decoded. It converts to an [`Error`] with INVALID_ARGUMENT, and
/// omits serde's message, which can contain event data.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventDecodeError {
    /// Why decoding failed.
    pub reason: ErrorReason,
    /// The event's offset.
    pub offset: u64,
    /// The event's stored type.
    pub event_type: Option<String>,
    /// The path of the field that does not match, such as `owner.tags[2]`, if it is known. A key of
    /// a map, or a field of a struct with a flattened field, appears as `*`.
    pub field: Option<String>,
}

impl fmt::Display for EventDecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let problem = match self.reason {
            ErrorReason::UnknownType => "the type is unknown. Register or ignore it.".to_owned(),
            _ => format!("{} does not match the type.", describe(self.field.as_deref())),
        };
        let (offset, name) = (self.offset, self.event_type.as_deref().unwrap_or_default());
        write!(f, "cannot decode the event of type {name:?} at offset {offset}: {problem}")
    }
}

impl std::error::Error for EventDecodeError {}

impl From<EventDecodeError> for Error {
    fn from(error: EventDecodeError) -> Error {
        Error::invalid(error.to_string()).with_reason(error.reason)
    }
}

#[derive(Clone, Debug)]
enum Rule {
    Variant,
    Upcast(String, fn(Value) -> Option<Value>),
    Ignore,
}

/// Maps event types to the variants of the enum `E`. A variant's serde name is the event type, and
/// its fields are the event's JSON object.
///
/// Decoding accepts what other languages store: a key that differs from a field's name only in
/// case, `_` and `-`, Base64 for bytes, and ISO 8601 for a [`Duration`](std::time::Duration).
/// With `flatten`, `tag` or `untagged`, serde hides what it expects. A required field of such a
/// type fails to decode unless it has its exact name, and so do these two formats.
#[derive(Clone, Debug)]
pub struct EventCodec<E> {
    rules: BTreeMap<String, Rule>,
    ignore_unknown: bool,
    events: PhantomData<fn() -> E>,
}

impl<E: Serialize + DeserializeOwned> EventCodec<E> {
    /// Registers all variants. Fails unless `E` is an enum in serde's default representation.
    pub fn new() -> Result<Self, Error> {
        let variant = |name: &&str| ((*name).to_owned(), Rule::Variant);
        let rules: BTreeMap<_, _> = variants_of::<E>().iter().map(variant).collect();
        if rules.is_empty() {
            return Err(Error::invalid("events must be an enum without serde's tag or untagged"));
        }
        Ok(EventCodec { rules, ignore_unknown: false, events: PhantomData })
    }

    /// Decodes the type `old` by converting its JSON to that of `new`, which must be a variant or
    /// already have an upcaster. `convert` returns `None` for invalid data.
    pub fn upcast(
        self,
        old: &str,
        new: &str,
        convert: fn(Value) -> Option<Value>,
    ) -> Result<Self, Error> {
        if matches!(self.rules.get(new), None | Some(Rule::Ignore)) {
            return Err(Error::invalid(format!("the upcaster's target {new:?} is not registered")));
        }
        self.with_rule(old, Rule::Upcast(new.to_owned(), convert))
    }

    /// Decodes events of this type to `None`.
    pub fn ignore(self, event_type: &str) -> Result<Self, Error> {
        self.with_rule(event_type, Rule::Ignore)
    }

    /// Decodes events of all unknown types to `None`.
    pub fn ignore_unknown(self) -> Self {
        EventCodec { ignore_unknown: true, ..self }
    }

    pub(super) fn is_registered(&self, name: &str) -> bool {
        matches!(self.rules.get(name), Some(Rule::Variant))
    }

    /// Adds the types that upcasters convert to any of these, directly or in several steps.
    pub(crate) fn add_old_types(&self, types: &mut Vec<String>) {
        let mut next = 0;
        while let Some(wanted) = types.get(next).cloned() {
            for (old, rule) in &self.rules {
                if matches!(rule, Rule::Upcast(new, _) if *new == wanted) && !types.contains(old) {
                    types.push(old.clone());
                }
            }
            next += 1;
        }
    }

    fn with_rule(mut self, name: &str, rule: Rule) -> Result<Self, Error> {
        if name.is_empty() || self.rules.insert(name.to_owned(), rule).is_some() {
            return Err(Error::invalid(format!("the type {name:?} is empty or registered twice")));
        }
        Ok(self)
    }

    /// Returns the event to append. A field that would decode to another value, such as
    /// `Some(f64::NAN)` or `Some(None)`, is INVALID_ARGUMENT, which names it.
    ///
    /// Values are compared by what their `Serialize` shows. This cannot detect what `Serialize`
    /// itself omits, such as the variant of an untagged enum whose variants have the same fields.
    pub fn encode(&self, value: &E) -> Result<NewEvent, Error> {
        Ok(self.round_trip(value)?.0)
    }

    /// Returns the event, and the value that its readers will get.
    pub(super) fn round_trip(&self, value: &E) -> Result<(NewEvent, E), Error> {
        let failure = |event: &str, path: FieldPath, problem: &str| {
            let field = describe(path.into_name().as_deref());
            Error::invalid(format!("cannot encode {event}: {field} {problem}"))
        };
        let unwritable = |path| failure("the event", path, "cannot be serialized as JSON");
        let before = Node::of_event(value).map_err(unwritable)?;
        let (name, data) = split(value).ok_or_else(|| unwritable(FieldPath::default()))?;
        let changed = |path| {
            let problem = "would not decode from a JSON object to the same value";
            failure(&format!("the event of type {name:?}"), path, problem)
        };
        let decoded = self.parse(&name, data.as_bytes()).map_err(changed)?;
        if discriminant(&decoded) != discriminant(value) {
            return Err(changed(FieldPath::default()));
        }
        if let Some(path) = before.difference(&Node::of_event(&decoded).map_err(changed)?) {
            return Err(changed(path));
        }
        Ok((NewEvent::new(data).event_type(name), decoded))
    }

    /// Returns an event's value, or `None` if it is erased or ignored. `event_type` is that of its
    /// [`Attributes`](crate::Attributes).
    pub fn decode(
        &self,
        event: Event<'_>,
        event_type: Option<&str>,
    ) -> Result<Option<E>, EventDecodeError> {
        let name = event_type.unwrap_or_default();
        let decoded = match self.rules.get(name) {
            Some(Rule::Ignore) => Ok(None),
            Some(rule) => self
                .apply(rule, name, event.data)
                .map(Some)
                .map_err(|path| (ErrorReason::InvalidData, path.into_name())),
            None if self.ignore_unknown || is_erased(event_type) => Ok(None),
            None => Err((ErrorReason::UnknownType, None)),
        };
        decoded.map_err(|(reason, field)| EventDecodeError {
            reason,
            offset: event.offset,
            event_type: event_type.map(str::to_owned),
            field,
        })
    }

    fn parse(&self, name: &str, data: &[u8]) -> Result<E, FieldPath> {
        self.apply(self.rules.get(name).ok_or_else(FieldPath::default)?, name, data)
    }

    fn apply(&self, rule: &Rule, name: &str, data: &[u8]) -> Result<E, FieldPath> {
        if !data.trim_ascii_start().starts_with(b"{") {
            return Err(FieldPath::default());
        }
        match rule {
            Rule::Variant => decode_variant(name, data),
            Rule::Upcast(new, convert) => {
                let converted = serde_json::from_slice(data).ok().and_then(convert);
                self.parse(new, converted.ok_or_else(FieldPath::default)?.to_string().as_bytes())
            }
            Rule::Ignore => Err(FieldPath::default()),
        }
    }
}

fn describe(field: Option<&str>) -> String {
    field.map_or_else(|| "its data".to_owned(), |path| format!("the field {path}"))
}

/// Returns the name of a variant and the JSON of its fields.
fn split(value: &impl Serialize) -> Option<(String, String)> {
    let json = serde_json::to_string(value).ok()?;
    if json.starts_with('"') {
        return Some((serde_json::from_str(&json).ok()?, "{}".to_owned()));
    }
    let mut tagged: BTreeMap<String, &RawValue> = serde_json::from_str(&json).ok()?;
    let (name, data) = tagged.pop_first()?;
    Some((name, data.get().to_owned()))
}

fn is_erased(event_type: Option<&str>) -> bool {
    matches!(event_type, Some(system_event_type::ERASED | system_event_type::PLACEHOLDER))
}
