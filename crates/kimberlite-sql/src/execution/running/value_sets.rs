//! The right sides of IN operators that compare by value.
//!
//! SQLite's own sets cannot hold them, because that equality is not transitive: 7 equals both `'7'`
//! and `'007'`, which differ from each other. A set that outgrows its memory moves to a file.

use std::collections::HashMap;
use std::iter;

use kimberlite_value::Scalar;
use kimberlite_wire::Error;

use super::fields::{Field, extend_key, values};
use super::sorted_file::SortedFile;
use crate::execution::resources::MemoryAccount;
use crate::execution::resources::temporary_space::TemporaryFile;

/// The approximate memory for a row in addition to its fields.
const ROW_OVERHEAD_BYTES: usize = 64;
/// In a file, all rows with a NULL have this key.
const NULL_KEY: i64 = i64::MIN;

/// A query's sets, by the number that the generated statement gives each. In a set with a negative
/// number, 1 and 0 are known not to be booleans.
#[derive(Default)]
pub(crate) struct ValueSets {
    filling: HashMap<i64, ValueSet>,
    finished: HashMap<i64, ValueSet>,
}

#[derive(Default)]
struct ValueSet {
    /// The encoded fields of all distinct rows.
    bytes: Vec<u8>,
    /// Each row's offset in `bytes`, and the previous row with the same key, or else itself.
    rows: Vec<(usize, usize)>,
    last_by_key: HashMap<i64, usize>,
    offsets_with_null: Vec<usize>,
    charged_bytes: usize,
    /// If there is a file, a finished set has all its rows there.
    file: Option<SortedFile>,
    has_tried_file: bool,
}

impl ValueSets {
    /// Adds a row to an unfinished set; false if the query has no memory for it.
    pub(crate) fn insert<'a>(
        &mut self,
        number: i64,
        mut row: impl Iterator<Item = Option<Scalar<'a>>> + Clone,
        account: &MemoryAccount,
        open_file: impl FnOnce() -> Option<TemporaryFile>,
    ) -> Result<bool, Error> {
        let (set, key) = (self.filling.entry(number).or_default(), key_of(row.clone()));
        if set.offsets(key).any(|at| row.clone().zip(values(&set.bytes[at..])).all(|(a, b)| a == b))
        {
            return Ok(true);
        }
        let limit = account.limit_bytes();
        if account.used_bytes() > limit / 3 && set.charged_bytes as u64 > limit / 32 {
            if !std::mem::replace(&mut set.has_tried_file, true) {
                set.file = open_file().map(SortedFile::new);
            }
            set.spill(account)?;
        }
        let (offset, index) = (set.bytes.len(), set.rows.len());
        row.clone().for_each(|field| Field::Value(field).encode(&mut set.bytes));
        set.rows.push((offset, set.last_by_key.insert(key, index).unwrap_or(index)));
        set.offsets_with_null.extend(row.any(|field| field.is_none()).then_some(offset));
        let bytes = set.bytes.len() - offset + ROW_OVERHEAD_BYTES;
        let is_charged = account.charge(bytes);
        set.charged_bytes += if is_charged { bytes } else { 0 };
        Ok(is_charged)
    }

    /// Replaces a set's previous contents by the rows that were added since.
    pub(crate) fn finish(
        &mut self,
        number: i64,
        account: &MemoryAccount,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let set = self.finished.entry(number).or_default();
        account.release(set.charged_bytes);
        *set = self.filling.remove(&number).unwrap_or_default();
        set.spill(account)?;
        set.file.as_mut().map_or(Ok(()), |file| file.merge(check))
    }

    /// The result of IN. Unless `may_be_null`, false is returned instead of NULL.
    pub(crate) fn contains<'a>(
        &self,
        number: i64,
        row: impl Iterator<Item = Option<Scalar<'a>>> + Clone,
        may_be_null: bool,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<Option<bool>, Error> {
        let Some(set) = self.finished.get(&number) else { return Ok(None) };
        let equals = |(a, b): (Scalar<'_>, Scalar<'_>)| {
            if number < 0 { a.compare(b).is_eq() } else { a.equals_with_booleans(b) }
        };
        let matches = |other: &[u8], if_null| {
            let mut pairs = row.clone().zip(values(other));
            pairs.all(|(a, b)| a.zip(b).map_or(if_null, equals))
        };
        let search = |offsets: &mut dyn Iterator<Item = usize>,
                      (low, high): (i64, i64),
                      if_null| match &set.file {
            Some(file) => {
                file.any(low.into()..=high.into(), |other| matches(other, if_null), check)
            }
            None => Ok(offsets.map(|at| &set.bytes[at..]).any(|other| matches(other, if_null))),
        };
        let key = key_of(row.clone());
        let is_found = search(&mut set.offsets(key), (key, key), false)?;
        if is_found || !may_be_null {
            return Ok(Some(is_found));
        }
        let is_unknown = match row.clone().any(|field| field.is_none()) {
            true => search(&mut set.rows.iter().map(|row| row.0), (i64::MIN, i64::MAX), true)?,
            false => {
                search(&mut set.offsets_with_null.iter().copied(), (NULL_KEY, NULL_KEY), true)?
            }
        };
        Ok((!is_unknown).then_some(false))
    }

    pub(super) fn charged_bytes(&self) -> usize {
        self.filling.values().chain(self.finished.values()).map(|set| set.charged_bytes).sum()
    }
}

impl ValueSet {
    /// The offsets of the rows with this key.
    fn offsets(&self, key: i64) -> impl Iterator<Item = usize> {
        let previous = |index: &usize| Some(self.rows[*index].1).filter(|other| other != index);
        iter::successors(self.last_by_key.get(&key).copied(), previous).map(|at| self.rows[at].0)
    }

    /// Moves the rows in memory to the file, if there is one.
    fn spill(&mut self, account: &MemoryAccount) -> Result<(), Error> {
        let Some(mut file) = self.file.take() else { return Ok(()) };
        let ValueSet { bytes, rows, charged_bytes, .. } = std::mem::take(self);
        account.release(charged_bytes);
        let row = |at: usize| &bytes[rows[at].0..rows.get(at + 1).map_or(bytes.len(), |r| r.0)];
        let key = |row| match values(row).any(|field| field.is_none()) {
            true => NULL_KEY,
            false => key_of(values(row)),
        };
        let mut order: Vec<_> = (0..rows.len()).map(|at| (key(row(at)), at)).collect();
        order.sort_unstable();
        file.add_run(order.into_iter().map(|(key, at)| (key.into(), row(at))))?;
        (self.file, self.has_tried_file) = (Some(file), true);
        Ok(())
    }
}

fn key_of<'a>(row: impl Iterator<Item = Option<Scalar<'a>>>) -> i64 {
    row.fold(0, extend_key)
}
