//! Finds the event that holds a value which has failed a query.
//!
//! After a sort, a join or a window, a value has left its event. Carrying offsets along would slow
//! down every query, so a failed one runs again instead, while its tables watch for the value.

use memchr::memmem;

/// How closely a column resembles the sought value.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Likeness {
    /// The value may have been computed from it, as by `replace`.
    Contains,
    /// The value is the column without some punctuation, or in another case.
    Cleaned,
    /// The column is a document with the value as a string.
    HasString,
    Equal,
}

pub(super) struct ValueSearch {
    value: Vec<u8>,
    quoted: Vec<u8>,
    /// The description of the first event with the closest likeness.
    best: Option<(Likeness, String)>,
    /// The stream's number and the offset of the last event with that likeness.
    last: Option<(usize, u64)>,
}

impl ValueSearch {
    pub(super) fn new(value: Vec<u8>) -> ValueSearch {
        let quoted = match str::from_utf8(&value).map(serde_json::to_vec) {
            Ok(Ok(quoted)) => quoted,
            _ => value.clone(),
        };
        ValueSearch { value, quoted, best: None, last: None }
    }

    fn likeness(&self, column: &[u8]) -> Option<Likeness> {
        if column == self.value || column == self.quoted {
            Some(Likeness::Equal)
        } else if memmem::find(column, &self.quoted).is_some() {
            Some(Likeness::HasString)
        } else if self.is_cleaned(column) {
            Some(Likeness::Cleaned)
        } else {
            let is_part = !self.value.is_empty() && memmem::find(column, &self.value).is_some();
            is_part.then_some(Likeness::Contains)
        }
    }

    fn is_cleaned(&self, column: &[u8]) -> bool {
        let mut rest = self.value.iter().peekable();
        let is_explained = column.iter().all(|byte| {
            rest.next_if(|next| next.eq_ignore_ascii_case(byte)).is_some()
                || !byte.is_ascii_alphanumeric()
        });
        is_explained && rest.next().is_none()
    }

    /// Examines a column that a table returns for an event.
    pub(super) fn observe(
        &mut self,
        column: &[u8],
        event: (usize, u64),
        describe: impl FnOnce() -> Option<String>,
    ) {
        let best = self.best.as_ref().map(|best| best.0);
        let Some(likeness) = self.likeness(column).filter(|own| Some(*own) >= best) else { return };
        if Some(likeness) > best {
            self.best = describe().map(|description| (likeness, description));
        }
        self.last = Some(event);
    }

    /// Describes the event with the value, unless that is the `current` one or none was found.
    pub(super) fn other_than(&self, current: (usize, u64)) -> Option<String> {
        let (_, description) = self.best.as_ref().filter(|_| self.last != Some(current))?;
        Some(description.clone())
    }
}
