//! A query's [lookups](crate::Lookup), and the results of subqueries that probe them.

use std::collections::HashMap;
use std::sync::Arc;

use kimberlite_value::Scalar;
use kimberlite_wire::Error;

use super::fields::Field;
use super::row_index::{RowIndex, RowOrder};
use crate::Lookup;
use crate::execution::resources::MemoryAccount;
use crate::execution::resources::temporary_space::TemporaryFile;

/// Repeating a subquery that reads fewer rows costs about as much as storing its result.
const MIN_REMEMBERED_ROWS: u64 = 16;
/// The approximate memory for a result in addition to its bytes.
const RESULT_OVERHEAD_BYTES: usize = 128;

#[derive(Default)]
struct Slot {
    order: RowOrder,
    /// The fields of the next row.
    row: Vec<u8>,
    filling: Option<RowIndex>,
    built: Option<Arc<RowIndex>>,
}

#[derive(Default)]
pub(crate) struct Lookups {
    slots: Vec<Slot>,
    /// The field that is being computed, if its error is to be stored in its place.
    pub(crate) deferring: Option<usize>,
    pub(super) deferred: Vec<(usize, String)>,
    pub(crate) results: SubqueryResults,
}

impl Lookups {
    /// Sets the compiled statement's lookups.
    pub(crate) fn declare(&mut self, lookups: &[Lookup]) {
        let slot = |lookup: &Lookup| {
            let order = match (lookup.sorted_by, lookup.interval_end) {
                (None, _) => RowOrder::Inserted,
                (_, None) => RowOrder::FirstField,
                _ => RowOrder::Intervals,
            };
            Slot { order, ..Slot::default() }
        };
        self.slots = lookups.iter().map(slot).collect();
    }

    /// Drops everything but the declarations.
    pub(super) fn clear(&mut self, account: &MemoryAccount) {
        let Lookups { slots, results, .. } = std::mem::take(self);
        let mut bytes = results.charged_bytes;
        for Slot { order, filling, built, .. } in slots {
            bytes += built.as_deref().or(filling.as_ref()).map_or(0, |rows| rows.charged_bytes);
            self.slots.push(Slot { order, ..Slot::default() });
        }
        account.release(bytes);
    }

    /// Adds fields to a lookup's next row.
    pub(crate) fn push<'a>(&mut self, number: usize, fields: impl Iterator<Item = Field<'a>>) {
        for (at, field) in fields.enumerate() {
            let failure = self.deferred.iter().find(|(position, _)| *position == at);
            let field = failure.map_or(field, |(_, message)| Field::Failed(message.as_bytes()));
            field.encode(&mut self.slots[number].row);
        }
        self.deferred.clear();
        self.deferring = None;
    }

    /// Stores that row unless its key is NULL; false if the query has no memory for it.
    pub(crate) fn finish_row(
        &mut self,
        number: usize,
        key: Option<Scalar<'_>>,
        account: &MemoryAccount,
        open_file: &dyn Fn() -> Option<TemporaryFile>,
    ) -> Result<bool, Error> {
        let Slot { order, row, filling, .. } = &mut self.slots[number];
        let rows = filling.get_or_insert_with(|| RowIndex::new(*order));
        let result = key.map_or(Ok(true), |key| rows.insert(key, row, account, open_file));
        row.clear();
        result
    }

    pub(crate) fn build(
        &mut self,
        number: usize,
        account: &MemoryAccount,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let slot = &mut self.slots[number];
        slot.filling.get_or_insert_default().finish(account, check)?;
        (slot.built, slot.row) = (slot.filling.take().map(Arc::new), Vec::new());
        Ok(())
    }

    pub(crate) fn built(&self, number: usize) -> Option<Arc<RowIndex>> {
        self.slots[number].built.clone()
    }
}

/// The results of correlated subqueries, by their encoded number and inputs.
#[derive(Default)]
pub(crate) struct SubqueryResults {
    known: HashMap<Vec<u8>, Vec<u8>>,
    /// The inputs of the running subqueries, from the outermost.
    inputs: Vec<u8>,
    /// Where each one's inputs start, and how many rows lookups had returned before it.
    running: Vec<(usize, u64)>,
    charged_bytes: usize,
}

impl SubqueryResults {
    /// Starts a subquery. If this returns true, `recall` ends it, and otherwise `remember`.
    pub(crate) fn start<'a>(&mut self, inputs: impl Iterator<Item = Field<'a>>, rows: u64) -> bool {
        let start = self.inputs.len();
        inputs.for_each(|input| input.encode(&mut self.inputs));
        self.running.push((start, rows));
        self.known.contains_key(&self.inputs[start..])
    }

    pub(crate) fn recall(&mut self) -> Option<Field<'_>> {
        let (start, _) = self.running.pop()?;
        let result = self.known.get(&self.inputs[start..])?;
        self.inputs.truncate(start);
        Field::take(&mut &result[..], 0)
    }

    pub(crate) fn remember(&mut self, result: Field<'_>, rows: u64, account: &MemoryAccount) {
        let Some((start, rows_before)) = self.running.pop() else { return };
        if rows - rows_before >= MIN_REMEMBERED_ROWS {
            let (inputs, mut encoded) = (&self.inputs[start..], Vec::new());
            result.encode(&mut encoded);
            let bytes = inputs.len() + encoded.len() + RESULT_OVERHEAD_BYTES;
            // The lookups themselves may have taken half of the memory.
            if account.charge_below(bytes, account.limit_bytes() / 8 * 5) {
                self.charged_bytes += bytes;
                self.known.insert(inputs.to_vec(), encoded);
            }
        }
        self.inputs.truncate(start);
    }
}
