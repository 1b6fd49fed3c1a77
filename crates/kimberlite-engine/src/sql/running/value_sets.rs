//! The right sides of IN operators that compare by value.
//!
//! SQLite's own sets cannot hold them, because that equality is not transitive: 7 equals both `'7'`
//! and `'007'`, which differ from each other.

use std::collections::HashMap;
use std::iter;

use kimberlite_sql::Scalar;

use crate::sql::resources::MemoryAccount;

/// The approximate memory for a row in addition to its fields.
const ROW_OVERHEAD_BYTES: usize = 48;

/// A query's sets, by the number that the generated statement gives each.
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
}

impl ValueSets {
    /// Adds a row to an unfinished set; false if the query has no memory for it.
    pub(crate) fn insert<'a>(
        &mut self,
        number: i64,
        mut row: impl Iterator<Item = Option<Scalar<'a>>> + Clone,
        account: &MemoryAccount,
    ) -> bool {
        let (set, key) = (self.filling.entry(number).or_default(), key_of(row.clone()));
        if set.offsets(key).any(|at| row.clone().zip(set.fields(at)).all(|(a, b)| a == b)) {
            return true;
        }
        let (offset, index) = (set.bytes.len(), set.rows.len());
        row.clone().for_each(|field| encode(field, &mut set.bytes));
        set.rows.push((offset, set.last_by_key.insert(key, index).unwrap_or(index)));
        set.offsets_with_null.extend(row.any(|field| field.is_none()).then_some(offset));
        let bytes = set.bytes.len() - offset + ROW_OVERHEAD_BYTES;
        let is_charged = account.charge(bytes);
        set.charged_bytes += if is_charged { bytes } else { 0 };
        is_charged
    }

    /// Replaces a set's previous contents by the rows that were added since.
    pub(crate) fn finish(&mut self, number: i64, account: &MemoryAccount) {
        let previous =
            self.finished.insert(number, self.filling.remove(&number).unwrap_or_default());
        account.release(previous.map_or(0, |set| set.charged_bytes));
    }

    /// The result of IN. Unless `may_be_null`, false is returned instead of NULL.
    pub(crate) fn contains<'a>(
        &self,
        number: i64,
        row: impl Iterator<Item = Option<Scalar<'a>>> + Clone,
        may_be_null: bool,
    ) -> Option<bool> {
        let set = self.finished.get(&number)?;
        let matches = |offset, if_null| {
            let mut pairs = row.clone().zip(set.fields(offset));
            pairs.all(|(a, b)| a.zip(b).map_or(if_null, |(a, b)| a.compare(b).is_eq()))
        };
        let is_found = set.offsets(key_of(row.clone())).any(|offset| matches(offset, false));
        if is_found || !may_be_null {
            return Some(is_found);
        }
        let is_unknown = match row.clone().any(|field| field.is_none()) {
            true => set.rows.iter().any(|(offset, _)| matches(*offset, true)),
            false => set.offsets_with_null.iter().any(|offset| matches(*offset, true)),
        };
        (!is_unknown).then_some(false)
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

    /// Decodes the fields from an offset on, past the end of its row.
    fn fields(&self, offset: usize) -> impl Iterator<Item = Option<Scalar<'_>>> {
        let mut rest = &self.bytes[offset..];
        iter::from_fn(move || {
            let tag = *rest.split_off_first()?;
            let word = u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?);
            Some(match tag {
                b'i' => Some(Scalar::Integer(word.cast_signed())),
                b'r' => Some(Scalar::Real(f64::from_bits(word))),
                b't' => Some(Scalar::Text(rest.split_off(..word as usize)?)),
                b'b' => Some(Scalar::Bytes(rest.split_off(..word as usize)?)),
                _ => None,
            })
        })
    }
}

fn encode(field: Option<Scalar<'_>>, output: &mut Vec<u8>) {
    let (tag, word, bytes): (u8, u64, &[u8]) = match field {
        None => (b'n', 0, &[]),
        Some(Scalar::Integer(value)) => (b'i', value.cast_unsigned(), &[]),
        Some(Scalar::Real(value)) => (b'r', value.to_bits(), &[]),
        Some(Scalar::Text(text)) => (b't', text.len() as u64, text),
        Some(Scalar::Bytes(bytes)) => (b'b', bytes.len() as u64, bytes),
    };
    output.push(tag);
    output.extend(word.to_le_bytes());
    output.extend(bytes);
}

fn key_of<'a>(row: impl Iterator<Item = Option<Scalar<'a>>>) -> i64 {
    row.fold(0, |key: i64, field| key.wrapping_mul(0x100_0000_01b3) ^ field.map_or(1, Scalar::key))
}
