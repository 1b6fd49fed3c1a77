//! The value of a column, before it goes to SQLite or into a join table.

use kimberlite_wire::Error;

use super::virtual_table::ColumnOutput;
use crate::execution::running::QueryState;

/// The low bits of an encoded cell's first word hold its kind, and the others its length.
const KIND_BITS: u32 = 5;
const NULL: u8 = 0;
const INTEGER: u8 = 1;
const TEXT: u8 = 2;
const BLOB: u8 = 3;
/// These two kinds start with the number of the path.
const PATH_VALUE: u8 = 4;
const PATH_EVENT: u8 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cell<'a> {
    Null,
    Integer(i64),
    /// Valid UTF-8.
    Text(&'a [u8]),
    Blob(&'a [u8]),
    /// The JSON at the statement's path with this number.
    PathValue(u8, &'a [u8]),
    /// An event that is not strict JSON, in which SQLite has to look up that path.
    PathEvent(u8, &'a [u8]),
}

impl<'a> Cell<'a> {
    #[inline]
    pub fn unsigned(value: u64) -> Cell<'a> {
        Cell::Integer(i64::try_from(value).unwrap_or(i64::MAX))
    }

    /// An attribute, which is empty if the event does not have it.
    #[inline]
    pub fn text_or_null(text: &'a [u8]) -> Cell<'a> {
        if text.is_empty() { Cell::Null } else { Cell::Text(text) }
    }

    #[inline(always)]
    pub fn output(self, state: &QueryState, output: ColumnOutput<'_>) -> Result<(), Error> {
        self.show_to_search(state);
        self.output_copy(state, output)
    }

    /// Returns a cell whose event is no longer the current one.
    #[inline(always)]
    pub(super) fn output_copy(
        self,
        state: &QueryState,
        output: ColumnOutput<'_>,
    ) -> Result<(), Error> {
        let path = |number: u8| &state.paths()[usize::from(number)];
        match self {
            Cell::Null => output.null(),
            Cell::Integer(value) => output.integer(value),
            Cell::Text(text) => output.utf8(text),
            Cell::Blob(bytes) => output.blob(bytes),
            Cell::PathValue(number, json) => {
                output.path(path(number), json, Some(Some(0..json.len())))?;
            }
            Cell::PathEvent(number, event) => output.path(path(number), event, None)?,
        }
        Ok(())
    }

    /// Lets the search for a value that has failed the query see a cell of the current event.
    #[inline(always)]
    pub(super) fn show_to_search(self, state: &QueryState) {
        if state.current_event().is_searching()
            && let Cell::Text(bytes)
            | Cell::Blob(bytes)
            | Cell::PathValue(_, bytes)
            | Cell::PathEvent(_, bytes) = self
        {
            state.current_event().observe(bytes);
        }
    }

    pub(super) fn encode(self, out: &mut Vec<u8>) {
        let path = match self {
            Cell::PathValue(number, _) | Cell::PathEvent(number, _) => Some(number),
            _ => None,
        };
        let mut put = |kind: u8, bytes: &[u8]| {
            let word =
                (bytes.len() as u32 + u32::from(path.is_some())) << KIND_BITS | u32::from(kind);
            out.extend_from_slice(&word.to_le_bytes());
            out.extend(path);
            out.extend_from_slice(bytes);
        };
        match self {
            Cell::Null => put(NULL, &[]),
            Cell::Integer(value) => put(INTEGER, &value.to_le_bytes()),
            Cell::Text(text) => put(TEXT, text),
            Cell::Blob(bytes) => put(BLOB, bytes),
            Cell::PathValue(_, json) => put(PATH_VALUE, json),
            Cell::PathEvent(_, event) => put(PATH_EVENT, event),
        }
    }

    /// Decodes one of a sequence of encoded cells.
    pub(super) fn decode_nth(mut cells: &'a [u8], number: u32) -> Option<Cell<'a>> {
        let (mut kind, mut bytes) = (NULL, cells);
        for _ in 0..=number {
            let (word, rest) = cells.split_first_chunk()?;
            let word = u32::from_le_bytes(*word);
            kind = (word % (1 << KIND_BITS)) as u8;
            (bytes, cells) = rest.split_at_checked((word >> KIND_BITS) as usize)?;
        }
        Some(match kind {
            NULL => Cell::Null,
            INTEGER => Cell::Integer(i64::from_le_bytes(bytes.try_into().ok()?)),
            TEXT => Cell::Text(bytes),
            BLOB => Cell::Blob(bytes),
            PATH_VALUE => Cell::PathValue(*bytes.first()?, &bytes[1..]),
            _ => Cell::PathEvent(*bytes.first()?, &bytes[1..]),
        })
    }
}
