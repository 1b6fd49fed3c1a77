//! Packs the events of an append; see `_batches.py`.

use kimberlite_wire::{Attribute, EventBatch, limit};

use super::api::{self, Object};
use super::object::{Failure, Outcome, Slots, batch_capsule, joined, require, tuple, unsigned};

/// The data, then each attribute. A column stays empty until an event has a value for it.
struct Columns<'a> {
    values: [Vec<&'a [u8]>; 1 + Attribute::ALL.len()],
    count: usize,
    bytes: usize,
}

impl<'a> Columns<'a> {
    #[inline(always)]
    fn set(&mut self, column: usize, index: usize, value: &'a [u8]) {
        if !value.is_empty() {
            if self.values[column].is_empty() {
                self.add(column);
            }
            self.values[column][index] = value;
            self.bytes = self.bytes.saturating_add(value.len());
        }
    }

    #[inline(never)]
    fn add(&mut self, column: usize) {
        self.values[column] = vec![&[]; self.count];
    }
}

/// Borrows the values of the events.
///
/// # Safety
/// No Python code may run until the values are copied.
unsafe fn gather<'a>(constants: &Object, arguments: &'a Object) -> Outcome<Columns<'a>> {
    let ([new_event, no_extras], [events]) = (constants.unpack()?, arguments.unpack()?);
    let slots = Slots::of(new_event, [c"_data", c"_extras", c"_subject", c"_type"])?;
    // SAFETY: guaranteed by the caller.
    let events = unsafe { events.items()? };
    let count = events.len();
    require(count as u64 <= limit::BATCH_EVENTS)?;
    let mut columns = Columns { values: Default::default(), count, bytes: 0 };
    columns.add(0);
    for (index, event) in events.enumerate() {
        let is_bytes = event.has_class(api::PyBytes_Type());
        // SAFETY: as above.
        let fields = if is_bytes { None } else { unsafe { slots.read(event) } };
        let Some([data, extras, subject, event_type]) = fields else {
            // SAFETY: as above.
            columns.set(0, index, unsafe { event.as_buffer()? });
            continue;
        };
        columns.set(0, index, data.as_bytes()?);
        columns.set(1, index, event_type.as_bytes()?);
        columns.set(2, index, subject.as_bytes()?);
        if !extras.is(no_extras) {
            for (column, value) in (3..).zip(extras.unpack::<{ Attribute::ALL.len() - 2 }>()?) {
                columns.set(column, index, value.as_bytes()?);
            }
        }
    }
    require(columns.bytes as u64 <= limit::BATCH_BYTES).map(|()| columns)
}

/// Returns Python's `Packed`. It creates no container until the values are copied.
fn concatenate(columns: &Columns<'_>) -> Outcome {
    let count = columns.count;
    let present = Attribute::ALL.iter().zip(&columns.values[1..]).filter(|(_, c)| !c.is_empty());
    let attributes: u32 = present.map(|(attribute, _)| attribute.bit()).sum();
    let values = columns.values.iter().flatten();
    let lens = values.clone().map(|value| (value.len() as u32).to_ne_bytes());
    let lens = joined(4 * count * (1 + attributes.count_ones() as usize), lens)?;
    let data = joined(columns.bytes, values)?;
    tuple([data, lens, unsigned(count as u64)?, unsigned(attributes.into())?])
}

pub(super) unsafe fn packed(constants: &Object, arguments: &Object) -> Outcome {
    // SAFETY: the values are copied first.
    concatenate(&unsafe { gather(constants, arguments)? })
}

pub(super) unsafe fn batch_of(constants: &Object, arguments: &Object) -> Outcome {
    // SAFETY: the values are copied first.
    let Columns { values: [data, attributes @ ..], count, .. } =
        unsafe { gather(constants, arguments)? };
    let batch = EventBatch::from_slices(&data, attributes.each_ref().map(Vec::as_slice));
    tuple([batch_capsule(batch.or(Err(Failure::Declined))?)?, unsigned(count as u64)?])
}

pub(super) fn to_packed(_: &Object, arguments: &Object) -> Outcome {
    let [batch] = arguments.unpack()?;
    let batch = batch.as_batch()?;
    let count = batch.count() as usize;
    let mut columns = Columns { values: Default::default(), count, bytes: 0 };
    columns.add(0);
    batch.iter().enumerate().for_each(|(index, data)| columns.set(0, index, data));
    for (attribute, values) in batch.attributes().columns() {
        let column = usize::from(attribute.number());
        values.enumerate().for_each(|(index, value)| columns.set(column, index, value));
    }
    concatenate(&columns)
}
