//! A copy of a table's rows in a [`RowIndex`] by subject.

use std::ffi::c_int;
use std::sync::Arc;

use kimberlite_value::Scalar;
use kimberlite_wire::{Error, ErrorCode};

use super::block_reader::READ_COST;
use super::cell::Cell;
use crate::execution::running::{QueryState, RowCursor, RowIndex};

/// The cost of reading a row from memory.
const ROW_COST: u64 = 128;
/// A row has its id, and then its encoded cells.
const ID_BYTES: usize = 8;

pub(super) struct JoinTable {
    state: Arc<QueryState>,
    /// The columns that rows have, a bit for each. The last bit stands for all further ones.
    columns: u64,
    index: RowIndex,
    cursor: RowCursor,
    /// Whether the cursor's row has been returned.
    is_on_row: bool,
    /// The cost of all probes so far.
    pub(super) cost: u64,
}

impl JoinTable {
    pub(super) fn new(state: &Arc<QueryState>, columns: u64) -> JoinTable {
        let (state, index, cursor) =
            (Arc::clone(state), RowIndex::optional(), RowCursor::default());
        JoinTable { state, columns, index, cursor, is_on_row: false, cost: 0 }
    }

    /// The columns that each row must have.
    pub(super) fn columns(&self) -> Vec<c_int> {
        let most = 64 + self.state.paths().len() as c_int;
        (0..most).filter(|column| self.columns >> column.min(&63) & 1 == 1).collect()
    }

    /// Adds a row; false if there is no space for it.
    pub(super) fn insert(&mut self, hash: u32, row: &mut Vec<u8>) -> bool {
        let (key, state) = (key_of(hash), &self.state);
        self.index.insert(key, row, &state.account, &|| state.temporary_file()) == Ok(true)
    }

    /// Makes all rows readable. `check` is called now and then, and its error stops the work.
    pub(super) fn finish(&mut self, check: &dyn Fn() -> Result<(), Error>) -> Result<(), Error> {
        self.index.finish(&self.state.account, check)
    }

    /// Goes before the first row with a hash.
    pub(super) fn probe(&mut self, hash: u32) {
        self.cursor.seek(&self.index, key_of(hash), (i64::MIN..=i64::MAX, i64::MIN), false);
        self.is_on_row = false;
    }

    /// Goes to the next row with that hash; false if there is none.
    #[inline]
    pub(super) fn next_row(&mut self) -> Result<bool, Error> {
        if std::mem::replace(&mut self.is_on_row, true) {
            self.cursor.advance(&self.index);
        }
        let page = self.cursor.page();
        self.cursor.refill(&self.index)?;
        self.cost += if page == self.cursor.page() { ROW_COST } else { READ_COST };
        Ok(!self.cursor.is_at_end())
    }

    /// The row id of the current row.
    pub(super) fn id(&self) -> i64 {
        self.cursor.fields(&self.index).first_chunk().map_or(0, |id| i64::from_le_bytes(*id))
    }

    /// A column of the current row.
    #[inline]
    pub(super) fn cell(&self, column: c_int) -> Result<Cell<'_>, Error> {
        let bit = 1 << column.min(63);
        let cells = self.cursor.fields(&self.index).get(ID_BYTES..);
        let cells = cells.filter(|_| self.columns & bit != 0);
        let number = (self.columns & (bit - 1)).count_ones() + (column - 63).max(0) as u32;
        cells.and_then(|cells| Cell::decode_nth(cells, number)).ok_or_else(|| {
            Error::new(ErrorCode::Internal, "a row that was copied for a join cannot be read")
        })
    }
}

impl Drop for JoinTable {
    fn drop(&mut self) {
        self.state.account.release(self.index.charged_bytes);
    }
}

/// Integers in this range are their own hash, which is quickest. The scan rechecks the subject.
fn key_of(hash: u32) -> Scalar<'static> {
    Scalar::Integer(100_000_000 + i64::from(hash % 900_000_000))
}
