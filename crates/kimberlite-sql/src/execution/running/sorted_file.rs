//! Rows in a temporary file, which are written in sorted runs, merged once, and then found by key.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::iter;
use std::ops::{Range, RangeInclusive};

use kimberlite_wire::{Error, ErrorCode};

use crate::execution::resources::temporary_space::TemporaryFile;

/// A lookup reads about this much. The list of pages takes about 1 % of the file's size in memory.
const PAGE_BYTES: usize = 4 << 10;

/// Consecutive rows, each stored as its key, its length and its bytes.
struct Page {
    first_key: i128,
    last_key: i128,
    bytes: Range<u64>,
}

pub(super) struct SortedFile {
    file: TemporaryFile,
    runs: Vec<Vec<Page>>,
    /// The run that is being written; after the merge, all rows.
    pages: Vec<Page>,
    unwritten: Vec<u8>,
}

/// The rest of a run during the merge.
struct RunCursor {
    pages: std::vec::IntoIter<Page>,
    page: Vec<u8>,
    at: usize,
}

impl RunCursor {
    fn next_key(&self) -> Option<i128> {
        let next_page = self.pages.as_slice().first().map(|page| page.first_key);
        rows(&self.page[self.at..]).next().map(|(key, _)| key).or(next_page)
    }
}

pub(super) fn take_row<'a>(bytes: &mut &'a [u8]) -> Option<(i128, &'a [u8])> {
    let key = i128::from_le_bytes(bytes.split_off(..16)?.try_into().ok()?);
    let length = u32::from_le_bytes(bytes.split_off(..4)?.try_into().ok()?);
    Some((key, bytes.split_off(..length as usize)?))
}

fn rows(mut page: &[u8]) -> impl Iterator<Item = (i128, &[u8])> {
    iter::from_fn(move || take_row(&mut page))
}

impl SortedFile {
    pub(super) fn new(file: TemporaryFile) -> SortedFile {
        SortedFile { file, runs: Vec::new(), pages: Vec::new(), unwritten: Vec::new() }
    }

    /// Adds rows that are sorted by their keys.
    pub(super) fn add_run<'a>(
        &mut self,
        mut rows: impl Iterator<Item = (i128, &'a [u8])>,
    ) -> Result<(), Error> {
        rows.try_for_each(|(key, row)| self.push(key, row))?;
        self.write_page()?;
        self.runs.push(std::mem::take(&mut self.pages));
        Ok(())
    }

    fn push(&mut self, key: i128, row: &[u8]) -> Result<(), Error> {
        self.unwritten.extend(key.to_le_bytes());
        self.unwritten.extend((row.len() as u32).to_le_bytes());
        self.unwritten.extend(row);
        if self.unwritten.len() < PAGE_BYTES { Ok(()) } else { self.write_page() }
    }

    fn write_page(&mut self) -> Result<(), Error> {
        let keys = || rows(&self.unwritten).map(|(key, _)| key);
        let Some((first_key, last_key)) = keys().next().zip(keys().last()) else { return Ok(()) };
        let start = self.file.len();
        self.file.write_at(start, &self.unwritten)?;
        self.pages.push(Page { first_key, last_key, bytes: start..self.file.len() });
        self.unwritten.clear();
        Ok(())
    }

    fn read(&self, page: &Page) -> Result<Vec<u8>, Error> {
        let mut bytes = vec![0; (page.bytes.end - page.bytes.start) as usize];
        if self.file.read_at(page.bytes.start, &mut bytes)? < bytes.len() {
            return Err(Error::new(ErrorCode::Storage, "a query's temporary file is truncated"));
        }
        Ok(bytes)
    }

    /// Merges the runs. `check` is called for each page, and its error stops the work.
    pub(super) fn merge(&mut self, check: &dyn Fn() -> Result<(), Error>) -> Result<(), Error> {
        let (mut runs, mut next) = (Vec::new(), BinaryHeap::new());
        for pages in std::mem::take(&mut self.runs) {
            let run = RunCursor { pages: pages.into_iter(), page: Vec::new(), at: 0 };
            next.extend(run.next_key().map(|key| Reverse((key, runs.len()))));
            runs.push(run);
        }
        while let Some(Reverse((_, number))) = next.pop() {
            let run = &mut runs[number];
            if run.at == run.page.len()
                && let Some(page) = run.pages.next()
            {
                check()?;
                // A page that precedes all other rows stays where it is.
                if next.peek().is_none_or(|Reverse(other)| (page.last_key, number) < *other) {
                    self.write_page()?;
                    self.pages.push(page);
                } else {
                    (run.page, run.at) = (self.read(&page)?, 0);
                }
            }
            let mut rest = &run.page[run.at..];
            take_row(&mut rest).map_or(Ok(()), |(key, row)| self.push(key, row))?;
            run.at = run.page.len() - rest.len();
            next.extend(run.next_key().map(|key| Reverse((key, number))));
        }
        self.write_page()
    }

    /// The merged pages that may have these keys.
    pub(super) fn pages_with(&self, keys: RangeInclusive<i128>) -> Range<usize> {
        self.pages.partition_point(|page| page.last_key < *keys.start())
            ..self.pages.partition_point(|page| page.first_key <= *keys.end())
    }

    pub(super) fn read_page(&self, number: usize) -> Result<Vec<u8>, Error> {
        self.read(&self.pages[number])
    }

    /// For each merged page, the largest `value` of its rows.
    pub(super) fn page_maxima(
        &self,
        value: fn(&[u8]) -> i64,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<Vec<i64>, Error> {
        let maximum = |page| {
            check()?;
            Ok(rows(&self.read(page)?).map(|(_, row)| value(row)).fold(i64::MIN, i64::max))
        };
        self.pages.iter().map(maximum).collect()
    }

    /// Whether a merged row with one of these keys passes a test.
    pub(super) fn any(
        &self,
        keys: RangeInclusive<i128>,
        test: impl Fn(&[u8]) -> bool,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<bool, Error> {
        for page in self.pages_with(keys.clone()) {
            if rows(&self.read_page(page)?).any(|(key, row)| keys.contains(&key) && test(row)) {
                return Ok(true);
            }
            check()?;
        }
        Ok(false)
    }
}
