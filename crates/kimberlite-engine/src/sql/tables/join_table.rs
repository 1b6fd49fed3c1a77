//! A transient hash table of rows by subject, which continues in a temporary file once it has used
//! its share of the query's memory.
//!
//! Rows are only appended. Each refers to the previous row of its bucket, so a probe returns rows
//! in the reverse order of insertion.

use std::ffi::c_int;
use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};

use super::block_reader::READ_COST;
use super::cell::Cell;
use crate::sql::resources::temporary_space::TemporaryFile;
use crate::sql::running::QueryState;

/// A row begins with the link to the previous one, its row id, and its subject's hash.
const HEADER_BYTES: usize = 20;
/// A link has a row's length in these low bits, and its position in the others; 0 is no row.
const LENGTH_BITS: u32 = 25;
/// How much is written to the file at a time, and the least by which the memory grows.
const STEP_BYTES: usize = 64 << 10;
/// The cost of reading a row from memory.
const ROW_COST: u64 = 128;

pub(super) struct JoinTable {
    state: Arc<QueryState>,
    charged_bytes: usize,
    /// The columns that rows have, a bit for each.
    columns: u64,
    buckets: Vec<u64>,
    /// The rows are in `memory`, then in `file`, then in `unwritten`.
    memory: Vec<u8>,
    file: Option<TemporaryFile>,
    unwritten: Vec<u8>,
    end: u64,
    /// A copy of the current row.
    row: Vec<u8>,
    next: u64,
    /// The cost of all probes so far.
    pub(super) cost: u64,
}

impl JoinTable {
    /// An empty table for about this many rows; `None` if the query has no memory to spare.
    pub(super) fn new(state: &Arc<QueryState>, columns: u64, rows: u64) -> Option<JoinTable> {
        let buckets = usize::try_from(rows.min(state.account.limit_bytes() / 64).max(1)).ok()?;
        let charged_bytes = buckets * size_of::<u64>() + STEP_BYTES;
        state.account.charge_optional(charged_bytes).then(|| JoinTable {
            state: Arc::clone(state),
            charged_bytes,
            columns,
            buckets: vec![0; buckets],
            memory: Vec::new(),
            file: None,
            unwritten: Vec::new(),
            end: 0,
            row: Vec::new(),
            next: 0,
            cost: 0,
        })
    }

    fn bucket(&self, hash: u32) -> usize {
        ((u128::from(hash) * self.buckets.len() as u128) >> 32) as usize
    }

    /// Adds a row of encoded cells; `None` if there is no space for it.
    pub(super) fn insert(&mut self, hash: u32, id: i64, cells: &[u8]) -> Option<()> {
        let (bucket, length) = (self.bucket(hash), HEADER_BYTES + cells.len());
        (length < 1 << LENGTH_BITS).then_some(())?;
        let link = self.end.checked_mul(1 << LENGTH_BITS)? | length as u64;
        if self.file.is_none() && !self.reserve(length) {
            self.file = Some(self.state.temporary_file()?);
        }
        if self.unwritten.len() + length > STEP_BYTES {
            self.flush()?;
        }
        let out = if self.file.is_some() { &mut self.unwritten } else { &mut self.memory };
        out.extend_from_slice(&std::mem::replace(&mut self.buckets[bucket], link).to_le_bytes());
        out.extend_from_slice(&id.to_le_bytes());
        out.extend_from_slice(&hash.to_le_bytes());
        out.extend_from_slice(cells);
        self.end += length as u64;
        Some(())
    }

    fn reserve(&mut self, bytes: usize) -> bool {
        let spare = self.memory.capacity() - self.memory.len();
        if bytes > spare {
            let more = bytes.max(STEP_BYTES).max(self.memory.len() / 4);
            if !self.state.account.charge_optional(more) {
                return false;
            }
            self.charged_bytes += more;
            self.memory.reserve_exact(spare + more);
        }
        true
    }

    /// Makes all rows readable; `None` if there is no space for them.
    pub(super) fn flush(&mut self) -> Option<()> {
        if let Some(file) = &mut self.file {
            file.write_at(file.len(), &self.unwritten).ok()?;
            self.unwritten.clear();
        }
        Some(())
    }

    /// Goes before the first row in the bucket of a hash.
    pub(super) fn probe(&mut self, hash: u32) {
        self.next = self.buckets[self.bucket(hash)];
    }

    /// Goes to the next row of the bucket and returns its hash; `None` after the last one.
    pub(super) fn next_row(&mut self) -> Result<Option<u32>, Error> {
        if self.next == 0 {
            return Ok(None);
        }
        let (at, length) = (self.next >> LENGTH_BITS, (self.next % (1 << LENGTH_BITS)) as usize);
        self.row.clear();
        if let Some((file, at)) = self.file.as_ref().zip(at.checked_sub(self.memory.len() as u64)) {
            self.cost += READ_COST;
            self.row.resize(length, 0);
            if file.read_at(at, &mut self.row)? < length {
                return Err(unreadable());
            }
        } else {
            self.cost += ROW_COST;
            self.row.extend_from_slice(&self.memory[at as usize..][..length]);
        }
        self.next = u64::from_le_bytes(self.header(0));
        Ok(Some(u32::from_le_bytes(self.header(16))))
    }

    fn header<const N: usize>(&self, at: usize) -> [u8; N] {
        self.row.get(at..).and_then(<[u8]>::first_chunk).copied().unwrap_or([0; N])
    }

    /// The row id of the current row.
    pub(super) fn id(&self) -> i64 {
        i64::from_le_bytes(self.header(8))
    }

    /// A column of the current row.
    pub(super) fn cell(&self, column: c_int) -> Result<Cell<'_>, Error> {
        let bit = 1 << column;
        let cells = self.row.get(HEADER_BYTES..).filter(|_| self.columns & bit != 0);
        let number = (self.columns & (bit - 1)).count_ones();
        cells.and_then(|cells| Cell::decode_nth(cells, number)).ok_or_else(unreadable)
    }
}

impl Drop for JoinTable {
    fn drop(&mut self) {
        self.state.account.release(self.charged_bytes);
    }
}

fn unreadable() -> Error {
    Error::new(ErrorCode::Internal, "a row that was copied for a join cannot be read")
}
