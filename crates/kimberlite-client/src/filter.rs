//! The filter of a read or a subscription.
//!
//! In the protocol, an empty condition matches every event. This type remembers which conditions
//! were given, so that a list which happens to be empty cannot disclose everything.

use std::ops::Deref;

use kimberlite_wire::{DataClass, Error, EventFilter as WireFilter};

/// Selects the events that meet all of its conditions. The default has none, and matches every
/// event. A call fails with INVALID_ARGUMENT if a condition was given but is empty.
///
/// Pass a computed list to [`EventFilter::subjects`] or [`EventFilter::event_types`] as a whole. A
/// loop over an empty list would set no condition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventFilter {
    conditions: WireFilter,
    has_prefix: bool,
    has_classes: bool,
    has_types: bool,
    has_subjects: bool,
}

impl EventFilter {
    /// Selects the streams whose names start with this prefix, ignoring ASCII case.
    pub fn stream_prefix(mut self, prefix: impl Into<String>) -> EventFilter {
        self.conditions.stream_prefix = prefix.into();
        EventFilter { has_prefix: true, ..self }
    }

    /// Adds a data class to those of which a stream must have one.
    pub fn data_class(self, class: DataClass) -> EventFilter {
        self.data_classes([class])
    }

    /// Adds data classes to those of which a stream must have one.
    pub fn data_classes(self, classes: impl IntoIterator<Item = DataClass>) -> EventFilter {
        let conditions = classes.into_iter().fold(self.conditions, WireFilter::data_class);
        EventFilter { conditions, has_classes: true, ..self }
    }

    /// Adds a type to those of which an event must have one.
    pub fn event_type(self, event_type: impl Into<String>) -> EventFilter {
        self.event_types([event_type])
    }

    /// Adds types to those of which an event must have one.
    pub fn event_types(mut self, types: impl IntoIterator<Item: Into<String>>) -> EventFilter {
        self.conditions.types.extend(types.into_iter().map(Into::into));
        EventFilter { has_types: true, ..self }
    }

    /// Adds a subject to those of which an event must have one.
    pub fn subject(self, subject: impl Into<String>) -> EventFilter {
        self.subjects([subject])
    }

    /// Adds subjects to those of which an event must have one.
    pub fn subjects(mut self, subjects: impl IntoIterator<Item: Into<String>>) -> EventFilter {
        self.conditions.subjects.extend(subjects.into_iter().map(Into::into));
        EventFilter { has_subjects: true, ..self }
    }

    /// Rejects empty conditions, values that no stream or event can have, and too many values. A
    /// filter for `one_stream` must not select streams.
    pub fn check(&self, one_stream: bool) -> Result<(), Error> {
        let conditions = &self.conditions;
        for (name, is_given, is_empty) in [
            ("stream_prefix", self.has_prefix, conditions.stream_prefix.is_empty()),
            ("data_classes", self.has_classes, conditions.data_classes == 0),
            ("types", self.has_types, conditions.types.is_empty()),
            ("subjects", self.has_subjects, conditions.subjects.is_empty()),
        ] {
            if is_given && is_empty {
                return Err(Error::invalid(format!("{name} is empty; omit it to select all")));
            }
        }
        conditions.check(one_stream)
    }

    /// For bindings whose own types have already rejected empty conditions.
    #[doc(hidden)]
    pub fn from_wire(conditions: WireFilter) -> EventFilter {
        EventFilter { conditions, ..EventFilter::default() }
    }

    /// The protocol's form of an optional filter that has passed [`EventFilter::check`].
    pub(crate) fn wire_of(filter: Option<&EventFilter>) -> WireFilter {
        filter.map(|filter| filter.conditions.clone()).unwrap_or_default()
    }

    pub(crate) fn types_mut(&mut self) -> &mut Vec<String> {
        &mut self.conditions.types
    }
}

/// The conditions can be read, but not assigned.
impl Deref for EventFilter {
    type Target = WireFilter;

    fn deref(&self) -> &WireFilter {
        &self.conditions
    }
}
