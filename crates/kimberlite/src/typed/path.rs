//! Names a field in errors.

use std::fmt;

/// One step from a value to a value inside it. It holds no event data.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Field(&'static str),
    Index(usize),
    /// The value under some key of a map.
    Entry,
}

/// The path of a field, such as `owner.tags[2]`. Errors collect it from the inside out.
#[derive(Debug, Default)]
pub(super) struct FieldPath(String);

impl FieldPath {
    pub(super) fn named(name: &str) -> Self {
        FieldPath(format!(".{name}"))
    }

    pub(super) fn inside(self, step: Step) -> Self {
        let outer = match step {
            Step::Field(name) => FieldPath::named(name),
            Step::Index(index) => FieldPath(format!("[{index}]")),
            Step::Entry => FieldPath::named("*"),
        };
        outer.join(self)
    }

    pub(super) fn join(self, inner: FieldPath) -> Self {
        FieldPath(self.0 + &inner.0)
    }

    /// Returns `None` for the event's data as a whole.
    pub(super) fn into_name(self) -> Option<String> {
        (!self.0.is_empty()).then(|| self.to_string())
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.strip_prefix('.').unwrap_or(&self.0))
    }
}

impl std::error::Error for FieldPath {}

/// Drops the message, which can contain event data.
impl serde_core::ser::Error for FieldPath {
    fn custom<T: fmt::Display>(_: T) -> Self {
        FieldPath::default()
    }
}
