//! Attributes as Rust programs give and get them. Names and meanings are those of CloudEvents.

use std::fmt;

use super::value::check_unusual;
use crate::error::Error;
use crate::generated_contract::Attribute;

/// The attributes of one event.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Attributes<'a> {
    /// What has happened, such as `visit.created`.
    pub event_type: Option<&'a str>,
    /// Whom or what it is about: a pseudonym such as `patient/7`, never a name.
    pub subject: Option<&'a str>,
    /// The writer's id for it. The database does not compare ids.
    pub event_id: Option<&'a str>,
    /// When it happened, in nanoseconds since the Unix epoch; negative before 1970.
    pub time_ns: Option<i64>,
    /// A JSON object, for trace context, correlation and the content type.
    pub metadata: Option<&'a str>,
}

impl<'a> Attributes<'a> {
    /// From values as they are stored. One that is empty or invalid is absent.
    pub fn from_stored(mut value_of: impl FnMut(Attribute) -> &'a [u8]) -> Attributes<'a> {
        let text = |value| std::str::from_utf8(value).ok().filter(|text| !text.is_empty());
        Attributes {
            event_type: text(value_of(Attribute::Type)),
            subject: text(value_of(Attribute::Subject)),
            event_id: text(value_of(Attribute::EventId)),
            time_ns: value_of(Attribute::Time).try_into().ok().map(i64::from_le_bytes),
            metadata: text(value_of(Attribute::Metadata)),
        }
    }

    /// Validates lengths and characters as an append does. In the error, `owner` precedes the
    /// attribute's name, as in "line 7's subject".
    pub fn check(&self, owner: &str) -> Result<(), Error> {
        for attribute in Attribute::ALL.into_iter().filter(|a| *a != Attribute::Time) {
            check_unusual(attribute, format_args!("{owner}"), self.stored(attribute).as_ref())?;
        }
        Ok(())
    }

    /// A value as it is stored; empty if it is absent.
    #[inline]
    pub fn stored(&self, attribute: Attribute) -> impl AsRef<[u8]> + use<'a> {
        let text = |text: Option<&'a str>| StoredValue::Text(text.unwrap_or_default());
        match attribute {
            Attribute::Type => text(self.event_type),
            Attribute::Subject => text(self.subject),
            Attribute::EventId => text(self.event_id),
            Attribute::Time => {
                self.time_ns.map_or(text(None), |ns| StoredValue::Time(ns.to_le_bytes()))
            }
            Attribute::Metadata => text(self.metadata),
        }
    }
}

enum StoredValue<'a> {
    Text(&'a str),
    Time([u8; 8]),
}

impl AsRef<[u8]> for StoredValue<'_> {
    fn as_ref(&self) -> &[u8] {
        match self {
            StoredValue::Text(text) => text.as_bytes(),
            StoredValue::Time(bytes) => bytes,
        }
    }
}

impl fmt::Debug for Attributes<'_> {
    /// Shows which are there, never their values.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let present = Attribute::ALL.into_iter().filter(|a| !self.stored(*a).as_ref().is_empty());
        f.debug_set().entries(present).finish()
    }
}

/// An event with attributes, to be appended. An empty text counts as absent.
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewEvent {
    /// Its data.
    pub data: Vec<u8>,
    /// See [`Attributes::event_type`].
    pub event_type: Option<String>,
    /// See [`Attributes::subject`].
    pub subject: Option<String>,
    /// See [`Attributes::event_id`].
    pub event_id: Option<String>,
    /// See [`Attributes::time_ns`].
    pub time_ns: Option<i64>,
    /// See [`Attributes::metadata`].
    pub metadata: Option<String>,
}

impl NewEvent {
    /// An event without attributes.
    pub fn new(data: impl Into<Vec<u8>>) -> NewEvent {
        NewEvent { data: data.into(), ..NewEvent::default() }
    }

    /// Sets what has happened.
    pub fn event_type(self, event_type: impl Into<String>) -> NewEvent {
        NewEvent { event_type: Some(event_type.into()), ..self }
    }

    /// Sets whom or what it is about.
    pub fn subject(self, subject: impl Into<String>) -> NewEvent {
        NewEvent { subject: Some(subject.into()), ..self }
    }

    /// Sets the writer's id for it.
    pub fn event_id(self, event_id: impl Into<String>) -> NewEvent {
        NewEvent { event_id: Some(event_id.into()), ..self }
    }

    /// Sets when it happened, in nanoseconds since the Unix epoch.
    pub fn time_ns(self, time_ns: i64) -> NewEvent {
        NewEvent { time_ns: Some(time_ns), ..self }
    }

    /// Sets its metadata: the text of a JSON object.
    pub fn metadata(self, json: impl Into<String>) -> NewEvent {
        NewEvent { metadata: Some(json.into()), ..self }
    }
}

impl fmt::Debug for NewEvent {
    /// Shows the shape, never the data.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewEvent")
            .field("data_bytes", &self.data.len())
            .field("attributes", &self.event_attributes())
            .finish()
    }
}

/// What can be appended: bytes, text, a [`NewEvent`], or a type of your own.
pub trait AsEvent {
    /// Its data.
    fn event_data(&self) -> &[u8];

    /// Its attributes.
    fn event_attributes(&self) -> Attributes<'_> {
        Attributes::default()
    }
}

impl<T: AsRef<[u8]>> AsEvent for T {
    fn event_data(&self) -> &[u8] {
        self.as_ref()
    }
}

impl AsEvent for NewEvent {
    fn event_data(&self) -> &[u8] {
        &self.data
    }

    #[inline]
    fn event_attributes(&self) -> Attributes<'_> {
        Attributes {
            event_type: self.event_type.as_deref(),
            subject: self.subject.as_deref(),
            event_id: self.event_id.as_deref(),
            time_ns: self.time_ns,
            metadata: self.metadata.as_deref(),
        }
    }
}

impl AsEvent for &NewEvent {
    fn event_data(&self) -> &[u8] {
        &self.data
    }

    #[inline]
    fn event_attributes(&self) -> Attributes<'_> {
        NewEvent::event_attributes(self)
    }
}
