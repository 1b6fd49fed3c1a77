//! Puts rows in the order of one column, without comparing rows.
//!
//! To group rows, SQLite sorts them all. Here a hash table finds each row's group, and only the
//! groups are sorted. The rows of a group keep their order, as they do in SQLite's sorter. If a
//! statement uses no other column, they are only counted.
//!
//! Each batch of rows becomes a *run*, which stays in memory or moves to a temporary file. The runs
//! are merged group by group. In a run, each group has these parts, where a field is a length of
//! four bytes and that many bytes:
//!
//! | part | content |
//! | --- | --- |
//! | a field | the key, whose bytes sort as SQLite sorts the value |
//! | a field | the value, as an encoded cell |
//! | eight bytes | the number of rows |
//! | a field for each row, unless rows are only counted | the other columns, as encoded cells |

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use foldhash::HashMap;
use kimberlite_wire::{Error, ErrorCode};

use super::cell::Cell;
use super::directed::Directed;
use crate::execution::resources::temporary_space::TemporaryFile;
use crate::execution::running::QueryState;

const LENGTH_BYTES: usize = size_of::<u32>();
/// What a group takes in a batch besides its key and its value.
const GROUP_BYTES: usize = 160;
/// A batch is charged in steps of this size, and is never smaller than one step, unless it is
/// the last.
const STEP_BYTES: usize = 32 << 10;
const MAX_BATCH_BYTES: usize = 16 << 20;
/// The bounds on what a run in the file reads at a time.
const MIN_READ_BYTES: usize = 1 << 10;
const MAX_READ_BYTES: usize = 64 << 10;

fn put_field(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    out.extend_from_slice(bytes);
}

struct Group {
    key: Rc<[u8]>,
    /// The encoded value of its first row.
    value: Vec<u8>,
    rows: u64,
    /// The length of its rows' fields.
    row_bytes: usize,
}

/// Rows in the order in which they were added.
#[derive(Default)]
struct Batch {
    groups: Vec<Group>,
    numbers: HashMap<Rc<[u8]>, usize>,
    /// A field for each row, and each one's group and length.
    fields: Vec<u8>,
    rows: Vec<(u32, u32)>,
    bytes: usize,
}

impl Batch {
    /// The number of a key's group, which it adds if there is none.
    fn number_of(&mut self, key: &[u8], value: Cell<'_>) -> usize {
        if let Some(number) = self.numbers.get(key) {
            return *number;
        }
        let mut group = Group { key: Rc::from(key), value: Vec::new(), rows: 0, row_bytes: 0 };
        value.encode(&mut group.value);
        self.bytes += GROUP_BYTES + key.len() + group.value.len();
        self.numbers.insert(Rc::clone(&group.key), self.groups.len());
        self.groups.push(group);
        self.groups.len() - 1
    }

    fn add(&mut self, key: &[u8], value: Cell<'_>, cells: &[u8]) {
        let number = self.number_of(key, value);
        let group = &mut self.groups[number];
        group.rows += 1;
        if !cells.is_empty() {
            let length = LENGTH_BYTES + cells.len();
            put_field(&mut self.fields, cells);
            self.rows.push((number as u32, length as u32));
            group.row_bytes += length;
            self.bytes += length + size_of::<(u32, u32)>();
        }
    }

    fn into_run(self, descends: bool) -> Vec<u8> {
        let mut order = Vec::from_iter(self.groups.iter().enumerate());
        order.sort_unstable_by_key(|&(_, group)| &group.key);
        if descends {
            order.reverse();
        }
        let fixed_bytes = 2 * LENGTH_BYTES + size_of::<u64>();
        let heads = self.groups.iter().map(|it| fixed_bytes + it.key.len() + it.value.len());
        let mut run = Vec::with_capacity(heads.sum::<usize>() + self.fields.len());
        // Where the next row of each group goes.
        let mut places = vec![0; self.groups.len()];
        for (number, group) in order {
            put_field(&mut run, &group.key);
            put_field(&mut run, &group.value);
            run.extend_from_slice(&group.rows.to_le_bytes());
            places[number] = run.len();
            run.resize(run.len() + group.row_bytes, 0);
        }
        let mut rest = &self.fields[..];
        for (number, length) in &self.rows {
            let (field, after) = rest.split_at(*length as usize);
            let place = &mut places[*number as usize];
            run[*place..*place + field.len()].copy_from_slice(field);
            *place += field.len();
            rest = after;
        }
        debug_assert!(rest.is_empty());
        run
    }
}

/// Takes rows in any order.
pub(super) struct GroupSorter {
    batch: Batch,
    /// What the query is charged for the batch, which is a part of the charge for `sorted`.
    batch_bytes: usize,
    max_batch_bytes: usize,
    sorted: GroupedRows,
}

impl GroupSorter {
    /// Without `has_cells`, rows are only counted.
    pub(super) fn new(state: Arc<QueryState>, descends: bool, has_cells: bool) -> GroupSorter {
        let share = usize::try_from(state.account.limit_bytes() / 16).unwrap_or(usize::MAX);
        let sorted = GroupedRows {
            state,
            descends,
            has_cells,
            runs: Vec::new(),
            file: None,
            waiting: BinaryHeap::new(),
            current: None,
            value: Vec::new(),
            rows_left: 0,
            cells: None,
            charged_bytes: 0,
        };
        let max_batch_bytes = share.clamp(STEP_BYTES, MAX_BATCH_BYTES);
        GroupSorter { batch: Batch::default(), batch_bytes: 0, max_batch_bytes, sorted }
    }

    /// Adds a row with a value, that value's key, and its other columns as encoded cells.
    pub(super) fn add(&mut self, key: &[u8], value: Cell<'_>, cells: &[u8]) -> Result<(), Error> {
        debug_assert_eq!(cells.is_empty(), !self.sorted.has_cells);
        self.batch.add(key, value, cells);
        if self.batch.bytes > self.max_batch_bytes {
            let run = self.take_run();
            return self.sorted.store(run);
        }
        if self.batch.bytes > self.batch_bytes + STEP_BYTES {
            self.sorted.charge(self.batch.bytes - self.batch_bytes)?;
            self.batch_bytes = self.batch.bytes;
        }
        Ok(())
    }

    fn take_run(&mut self) -> Vec<u8> {
        let released = std::mem::take(&mut self.batch_bytes);
        self.sorted.state.account.release(released);
        self.sorted.charged_bytes -= released;
        std::mem::take(&mut self.batch).into_run(self.sorted.descends)
    }

    /// Returns the rows, positioned at the first.
    pub(super) fn finish(mut self) -> Result<GroupedRows, Error> {
        // The last run needs no more memory than its batch did.
        let run = self.take_run();
        self.sorted.keep(run)?;
        self.sorted.start()?;
        Ok(self.sorted)
    }
}

/// The file with the runs that memory has no room for.
struct RunFile {
    file: TemporaryFile,
    read_bytes: usize,
}

/// The rest of a run.
#[derive(Default)]
struct Run {
    /// The bytes from `at` on come next. For a run in memory, they are all that remain.
    buffer: Vec<u8>,
    at: usize,
    /// The part of the file that follows them.
    unread: Range<u64>,
}

impl Run {
    fn is_at_end(&self) -> bool {
        self.at == self.buffer.len() && self.unread.is_empty()
    }

    /// Passes so many bytes, and returns their place in the buffer.
    #[inline]
    fn take(&mut self, length: usize, file: Option<&RunFile>) -> Result<Range<usize>, Error> {
        if self.buffer.len() - self.at < length {
            self.refill(length, file.ok_or_else(unreadable)?)?;
        }
        self.at += length;
        Ok(self.at - length..self.at)
    }

    #[inline]
    fn take_array<const N: usize>(&mut self, file: Option<&RunFile>) -> Result<[u8; N], Error> {
        let place = self.take(N, file)?;
        self.buffer[place].first_chunk().copied().ok_or_else(unreadable)
    }

    #[inline]
    fn take_field(&mut self, file: Option<&RunFile>) -> Result<Range<usize>, Error> {
        let length = u32::from_le_bytes(self.take_array(file)?);
        self.take(length as usize, file)
    }

    /// Makes the buffer have at least `length` bytes. It is a new one, so that a run which waits
    /// does not keep the memory of a large row.
    #[cold]
    fn refill(&mut self, length: usize, file: &RunFile) -> Result<(), Error> {
        let mut buffer = self.buffer[self.at..].to_vec();
        let kept = buffer.len();
        let wanted = (length - kept).max(file.read_bytes) as u64;
        let added = wanted.min(self.unread.end - self.unread.start) as usize;
        buffer.resize(kept + added, 0);
        let read = file.file.read_at(self.unread.start, &mut buffer[kept..])?;
        if read < added || buffer.len() < length {
            return Err(unreadable());
        }
        self.unread.start += added as u64;
        self.buffer = buffer;
        self.at = 0;
        Ok(())
    }
}

fn unreadable() -> Error {
    Error::new(ErrorCode::Storage, "a query's temporary file is truncated")
}

/// The key of a run's next group, and the run's number.
type WaitingRun = (Directed<Vec<u8>>, usize);

/// The rows of all groups, one after the other.
pub(super) struct GroupedRows {
    state: Arc<QueryState>,
    descends: bool,
    has_cells: bool,
    runs: Vec<Run>,
    file: Option<RunFile>,
    /// The runs that have groups left, except the current one.
    waiting: BinaryHeap<Reverse<WaitingRun>>,
    /// The run of the current row, and the encoded value of its group.
    current: Option<usize>,
    value: Vec<u8>,
    /// How many rows of that group follow the current one in its run.
    rows_left: u64,
    /// Where the current row's cells are in its run's buffer; `None` without a current row.
    cells: Option<Range<usize>>,
    charged_bytes: usize,
}

impl GroupedRows {
    fn charge(&mut self, bytes: usize) -> Result<(), Error> {
        if !self.state.account.charge(bytes) {
            return Err(self.state.memory_exceeded());
        }
        self.charged_bytes += bytes;
        Ok(())
    }

    /// Adds a run in memory.
    fn keep(&mut self, buffer: Vec<u8>) -> Result<(), Error> {
        self.charge(buffer.len())?;
        self.runs.push(Run { buffer, at: 0, unread: 0..0 });
        Ok(())
    }

    /// Adds a run. It stays in memory while the query has plenty, or if there is no file.
    fn store(&mut self, buffer: Vec<u8>) -> Result<(), Error> {
        let account = &self.state.account;
        if account.charge_below(buffer.len(), account.limit_bytes() / 4) {
            self.charged_bytes += buffer.len();
            self.runs.push(Run { buffer, at: 0, unread: 0..0 });
            return Ok(());
        }
        if self.file.is_none() {
            self.file = self.state.temporary_file().map(|file| RunFile { file, read_bytes: 0 });
        }
        let Some(RunFile { file, .. }) = &mut self.file else { return self.keep(buffer) };
        let start = file.len();
        file.write_at(start, &buffer)?;
        self.runs.push(Run { buffer: Vec::new(), at: 0, unread: start..file.len() });
        Ok(())
    }

    /// Starts the merge, and goes to the first row.
    fn start(&mut self) -> Result<(), Error> {
        if let Some(file) = &mut self.file {
            let share = self.state.account.limit_bytes() / 8 / self.runs.len() as u64;
            let share = usize::try_from(share).unwrap_or(usize::MAX);
            file.read_bytes = share.clamp(MIN_READ_BYTES, MAX_READ_BYTES);
            let buffer_bytes = file.read_bytes * self.runs.len();
            self.charge(buffer_bytes)?;
        }
        for number in 0..self.runs.len() {
            self.put_back(number)?;
        }
        self.find_more()
    }

    /// Lets a run wait with its next group, if it has one.
    fn put_back(&mut self, number: usize) -> Result<(), Error> {
        let run = &mut self.runs[number];
        if run.is_at_end() {
            *run = Run::default();
            return Ok(());
        }
        let key = run.take_field(self.file.as_ref())?;
        let key = Directed::new(run.buffer[key].to_vec(), self.descends);
        self.waiting.push(Reverse((key, number)));
        Ok(())
    }

    /// Leaves the current row. If that takes more work, it is at the end until `find_more`.
    #[inline]
    pub(super) fn advance(&mut self) {
        if self.has_cells || self.rows_left == 0 {
            self.cells = None;
        } else {
            self.rows_left -= 1;
        }
    }

    #[inline]
    pub(super) fn is_at_end(&self) -> bool {
        self.cells.is_none()
    }

    /// Goes to the next row, if there is one.
    pub(super) fn find_more(&mut self) -> Result<(), Error> {
        debug_assert!(self.is_at_end());
        if self.rows_left == 0 {
            self.next_group()?;
        }
        let Some(number) = self.current else { return Ok(()) };
        self.rows_left -= 1;
        self.cells = Some(match self.has_cells {
            true => self.runs[number].take_field(self.file.as_ref())?,
            false => 0..0,
        });
        Ok(())
    }

    /// Continues with the run that has the first of the remaining groups. Among equal groups that
    /// is the earliest run, so their rows keep their order.
    fn next_group(&mut self) -> Result<(), Error> {
        if let Some(number) = self.current.take() {
            self.put_back(number)?;
        }
        let Some(Reverse((_, number))) = self.waiting.pop() else { return Ok(()) };
        let run = &mut self.runs[number];
        let value = run.take_field(self.file.as_ref())?;
        run.buffer[value].clone_into(&mut self.value);
        self.rows_left = u64::from_le_bytes(run.take_array(self.file.as_ref())?);
        debug_assert!(self.rows_left > 0);
        self.current = Some(number);
        Ok(())
    }

    /// The value by which the current row is grouped.
    #[inline]
    pub(super) fn value(&self) -> Option<Cell<'_>> {
        Cell::decode_nth(&self.value, 0)
    }

    /// One of the current row's other cells.
    #[inline]
    pub(super) fn cell(&self, number: u32) -> Option<Cell<'_>> {
        let run = self.runs.get(self.current?)?;
        Cell::decode_nth(run.buffer.get(self.cells.clone()?)?, number)
    }
}

impl Drop for GroupedRows {
    fn drop(&mut self) {
        self.state.account.release(self.charged_bytes);
    }
}
