//! How a scan of a stream was planned: which conditions become a range of ids, which go to the
//! index of attributes, and the direction.

use std::ffi::c_int;

use rusqlite::ffi;

use super::bounds::{Comparison, KeyColumn};
use super::columns::{
    COLUMN_ID, COLUMN_ROWID, COLUMN_SUBJECT, COLUMN_TIMESTAMP, COLUMN_TIMESTAMP_NS, COLUMN_TYPE,
};
use super::virtual_table::MAX_OPERANDS;

/// A plan. SQLite keeps it with the statement as a number: four bits for each consumed condition,
/// in the order of the operands, one for the direction, one for groups, and one for each attribute
/// that is searched. The operands of these come last.
#[derive(Clone, Copy, Debug, Default)]
pub struct ScanPlan {
    conditions: u32,
    count: usize,
    pub(super) backwards: bool,
    /// Whether the table groups the rows, as the plan's text says.
    pub(super) groups: bool,
    /// For each of [`SEARCHED_COLUMNS`], whether the index is asked for its value.
    pub(super) searched: [bool; 2],
}

/// The attributes that the index lists.
pub(super) const SEARCHED_COLUMNS: [c_int; 2] = [COLUMN_TYPE, COLUMN_SUBJECT];

const KEYS: [KeyColumn; 3] = [KeyColumn::Id, KeyColumn::Seconds, KeyColumn::Nanos];
const COMPARISONS: [Comparison; 5] = [
    Comparison::Equal,
    Comparison::Below,
    Comparison::AtMost,
    Comparison::Above,
    Comparison::AtLeast,
];
const BITS: usize = 4;
const BACKWARDS: u32 = 1 << (BITS * MAX_OPERANDS);
const GROUPS: u32 = BACKWARDS << 1;
const SEARCHED: [u32; 2] = [GROUPS << 1, GROUPS << 2];
const _: () = assert!(KEYS.len() * COMPARISONS.len() < 1 << BITS);
const _: () = assert!(BITS * MAX_OPERANDS + 4 <= 32);

impl ScanPlan {
    /// Adds a condition and returns the number of its operand; `None` if the plan is full.
    pub fn push(&mut self, key: KeyColumn, comparison: Comparison) -> Option<c_int> {
        if self.count == MAX_OPERANDS {
            return None;
        }
        let key = KEYS.iter().position(|&k| k == key)?;
        let comparison = COMPARISONS.iter().position(|&c| c == comparison)?;
        let code = u32::try_from(1 + key * COMPARISONS.len() + comparison).ok()?;
        self.conditions |= code << (BITS * self.count);
        self.count += 1;
        c_int::try_from(self.count - 1).ok()
    }

    pub fn number(self) -> c_int {
        let direction = if self.backwards { BACKWARDS } else { 0 };
        let groups = if self.groups { GROUPS } else { 0 };
        let [types, subjects] = [0, 1].map(|at| if self.searched[at] { SEARCHED[at] } else { 0 });
        (self.conditions | direction | groups | types | subjects).cast_signed()
    }

    pub fn from_number(number: c_int) -> ScanPlan {
        let number = number.cast_unsigned();
        let conditions = number & (BACKWARDS - 1);
        let bits = usize::try_from(u32::BITS - conditions.leading_zeros()).unwrap_or(0);
        let (backwards, groups) = (number & BACKWARDS != 0, number & GROUPS != 0);
        let searched = SEARCHED.map(|bit| number & bit != 0);
        ScanPlan { conditions, count: bits.div_ceil(BITS), backwards, groups, searched }
    }

    /// The number of the operand for one of [`SEARCHED_COLUMNS`].
    pub(super) fn searched_operand(self, at: usize) -> usize {
        self.count + self.searched[..at].iter().filter(|is_searched| **is_searched).count()
    }

    /// The number of the first operand of the conditions on event times.
    pub(super) fn time_operand(self) -> usize {
        self.searched_operand(SEARCHED_COLUMNS.len())
    }

    pub fn conditions(self) -> impl Iterator<Item = (KeyColumn, Comparison)> {
        (0..self.count).filter_map(move |at| {
            let code =
                usize::try_from((self.conditions >> (BITS * at)) & 15).ok()?.checked_sub(1)?;
            let key = KEYS.get(code / COMPARISONS.len())?;
            Some((*key, COMPARISONS[code % COMPARISONS.len()]))
        })
    }
}

/// Estimates how many rows a plan returns, for SQLite's choice between plans. The operands are
/// unknown while it plans, so that each kind of condition has a fixed share.
pub struct RowEstimate {
    pub rows: u64,
    pub(super) is_one_row: bool,
    /// How many events are read for them.
    read: u64,
}

impl RowEstimate {
    pub fn new(count: u64) -> RowEstimate {
        RowEstimate { rows: count.max(1), is_one_row: false, read: count.max(1) }
    }

    pub fn narrow(&mut self, key: KeyColumn, comparison: Comparison) {
        let share = match (key, comparison) {
            (KeyColumn::Id, Comparison::Equal) => {
                self.is_one_row = true;
                u64::MAX
            }
            (_, Comparison::Equal) => 1024,
            _ => 4,
        };
        self.rows = (self.rows / share).max(1);
        self.read = (self.read / share).max(1);
    }

    /// Notes that the index is asked for an attribute. A type may be in every block, so it promises
    /// no less reading: SQLite would search for each side of an OR, and remember every row.
    pub(super) fn search(&mut self, column: c_int) {
        let (share, read_share) = if column == COLUMN_SUBJECT { (1024, 256) } else { (4, 1) };
        self.rows = (self.rows / share).max(1);
        self.read = (self.read / read_share).max(1);
    }

    /// Notes a condition on the event time. Times may be in any order, so shares are small.
    pub(super) fn search_times(&mut self, share: u64) {
        self.rows = (self.rows / share).max(1);
        self.read = (self.read / share).max(1);
    }

    pub fn cost(&self) -> f64 {
        // The first row costs reading a block, and each further one little.
        20.0 + self.read as f64
    }
}

/// The key that a column is, if conditions on it can become a range of ids.
pub(super) fn key_of(column: c_int) -> Option<KeyColumn> {
    match column {
        COLUMN_ID | COLUMN_ROWID => Some(KeyColumn::Id),
        COLUMN_TIMESTAMP => Some(KeyColumn::Seconds),
        COLUMN_TIMESTAMP_NS => Some(KeyColumn::Nanos),
        _ => None,
    }
}

/// The comparison of SQLite's operator, if it can become a range.
pub fn comparison_of(operator: u8) -> Option<Comparison> {
    match c_int::from(operator) {
        ffi::SQLITE_INDEX_CONSTRAINT_EQ => Some(Comparison::Equal),
        ffi::SQLITE_INDEX_CONSTRAINT_LT => Some(Comparison::Below),
        ffi::SQLITE_INDEX_CONSTRAINT_LE => Some(Comparison::AtMost),
        ffi::SQLITE_INDEX_CONSTRAINT_GT => Some(Comparison::Above),
        ffi::SQLITE_INDEX_CONSTRAINT_GE => Some(Comparison::AtLeast),
        _ => None,
    }
}

/// Whether a scan by id returns rows in this order, and if so, whether it goes backwards. Time
/// grows with the id, and rows with the same id need no further order.
pub(super) fn direction_of(terms: &[(c_int, bool)]) -> Option<bool> {
    let (_, backwards) = *terms.first()?;
    for (column, descends) in terms {
        let key = key_of(*column).filter(|_| *descends == backwards)?;
        if key == KeyColumn::Id {
            break;
        }
    }
    Some(backwards)
}
