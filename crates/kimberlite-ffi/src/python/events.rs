//! Builds events from a page's columns; see `_columns.py`. The columns may come from a pickle, so
//! every index is checked.

use kimberlite_wire::Attribute;

use super::api::Object;
use super::object::{
    Failure, Outcome, Owned, bytes, dict, list, named_tuple, none, require, string, tuple, unsigned,
};

fn buffer(column: &Object) -> Outcome<&[u8]> {
    // SAFETY: columns are read-only, and a page hands out only new views of them.
    unsafe { column.as_buffer() }
}

#[inline]
fn u32_at(column: &[u8], index: usize) -> Outcome<usize> {
    Ok(u32::from_ne_bytes(*column.as_chunks().0.get(index).ok_or(Failure::Declined)?) as usize)
}

#[inline]
fn u64_at(column: &[u8], index: usize) -> Outcome<u64> {
    Ok(u64::from_ne_bytes(*column.as_chunks().0.get(index).ok_or(Failure::Declined)?))
}

/// Concatenated values, and where each ends.
struct Values<'a> {
    data: &'a [u8],
    ends: &'a [u8],
}

impl<'a> Values<'a> {
    fn new(data: &'a Object, ends: &'a Object) -> Outcome<Self> {
        Ok(Values { data: buffer(data)?, ends: buffer(ends)? })
    }

    #[inline]
    fn get(&self, index: usize) -> Outcome<&'a [u8]> {
        let start = if index == 0 { 0 } else { u32_at(self.ends, index - 1)? };
        self.data.get(start..u32_at(self.ends, index)?).ok_or(Failure::Declined)
    }
}

/// The object for the previous event's value, which neighboring events often share.
#[derive(Default)]
struct Previous<T>(Option<(T, Owned)>);

impl<T: Copy + PartialEq> Previous<T> {
    #[inline]
    fn get(&mut self, value: T, create: impl FnOnce(T) -> Outcome) -> Outcome {
        match &self.0 {
            Some((previous, object)) if *previous == value => Ok(object.share()),
            _ => Ok(self.0.insert((value, create(value)?)).1.share()),
        }
    }
}

/// An entry of the dict that is copied for each event. It is set only when its value changes.
struct Entry<'a, T> {
    dict: &'a Object,
    key: &'a Object,
    value: Option<T>,
}

impl<'a, T: Copy + PartialEq> Entry<'a, T> {
    fn new(dict: &'a Object, key: &'a Object) -> Self {
        Entry { dict, key, value: None }
    }

    #[inline]
    fn set(&mut self, value: T, create: impl FnOnce(T) -> Outcome) -> Outcome<()> {
        if self.value.replace(value) == Some(value) {
            return Ok(());
        }
        self.dict.set_item(self.key, &*create(value)?)
    }
}

/// Comparing empty slices passes dangling pointers to `memcmp`, which is slow on some processors.
fn present(value: &[u8]) -> Option<&[u8]> {
    (!value.is_empty()).then_some(value)
}

fn optional_string(utf8: Option<&[u8]>) -> Outcome {
    utf8.map_or_else(|| Ok(none()), string)
}

struct Origins<'a> {
    offsets: &'a [u8],
    positions: &'a [u8],
    sources: &'a [u8],
    stream_ids: &'a [u8],
    texts: Values<'a>,
    writer: [Previous<Option<&'a [u8]>>; 3],
}

impl<'a> Origins<'a> {
    fn new(columns: &'a Object) -> Outcome<Self> {
        let [offsets, positions, sources, stream_ids, text, text_ends] = columns.unpack()?;
        Ok(Origins {
            offsets: buffer(offsets)?,
            positions: buffer(positions)?,
            sources: buffer(sources)?,
            stream_ids: buffer(stream_ids)?,
            texts: Values::new(text, text_ends)?,
            writer: Default::default(),
        })
    }

    fn source(&mut self, number: usize) -> Outcome {
        let id = unsigned(u64_at(self.stream_ids, number)?)?;
        let text = |i: usize| self.texts.get(4 * number + i).map(present);
        let mut writer = |i: usize| self.writer[i].get(text(1 + i)?, optional_string);
        tuple([id, optional_string(text(0)?)?, writer(0)?, writer(1)?, writer(2)?])
    }
}

pub(super) fn build_events(constants: &Object, arguments: &Object) -> Outcome {
    let [plain, with_attributes, sourced, new_tuple, keys] = constants.unpack()?;
    let [type_key, subject_key, extras_key, position_key, origin_key] = keys.unpack()?;
    let [columns, start, end] = arguments.unpack()?;
    let [count, first_offset, _, data, ends, _, timestamps, bits, values, value_ends, origins] =
        columns.unpack()?;
    let (count, range) = (count.to_usize()?, start.to_usize()?..end.to_usize()?);
    let (first_offset, bits) = (first_offset.to_u64()?, bits.to_u64()? as u32);
    let (data, values) = (Values::new(data, ends)?, Values::new(values, value_ends)?);
    let timestamps = buffer(timestamps)?;
    require(range.end <= count && count == data.ends.len() / 4)?;
    let mut origins = origins.optional().map(Origins::new).transpose()?;
    let class = match (&origins, bits) {
        (Some(_), _) => sourced,
        (None, 0) => plain,
        (None, _) => with_attributes,
    };
    let starts = Attribute::ALL.map(|attribute| {
        let earlier = (bits & (attribute.bit() - 1)).count_ones() as usize;
        (bits & attribute.bit() != 0).then_some(earlier * count)
    });
    let has_extras = starts[2..].iter().any(Option::is_some);

    let dict = dict()?;
    let (mut event_type, mut subject) =
        (Entry::new(&dict, type_key), Entry::new(&dict, subject_key));
    let (mut position, mut origin) =
        (Entry::new(&dict, position_key), Entry::new(&dict, origin_key));
    let mut timestamp = Previous::default();
    let mut events = Vec::with_capacity(range.len());
    for index in range {
        let mut offset = first_offset.checked_add(index as u64).ok_or(Failure::Declined)?;
        if let Some(origins) = &mut origins {
            offset = u64_at(origins.offsets, index)?;
            position.set(u64_at(origins.positions, index)?, unsigned)?;
            origin.set(u32_at(origins.sources, index)?, |number| origins.source(number))?;
        }
        let timestamp = timestamp.get(u64_at(timestamps, index)?, unsigned)?;
        let fields = [unsigned(offset)?, bytes(data.get(index)?)?, timestamp];
        let event = named_tuple(new_tuple, class, fields)?;
        if !class.is(plain) {
            let value = |i: usize| starts[i].map_or(Ok(&[][..]), |start| values.get(start + index));
            event_type.set(present(value(0)?), optional_string)?;
            subject.set(present(value(1)?), optional_string)?;
            if has_extras {
                let extras = tuple([bytes(value(2)?)?, bytes(value(3)?)?, bytes(value(4)?)?])?;
                dict.set_item(extras_key, &extras)?;
            }
            event.set_attributes(&dict)?;
        }
        events.push(event);
    }
    list(events)
}

pub(super) fn split(_: &Object, arguments: &Object) -> Outcome {
    let [data, ends] = arguments.unpack()?;
    let values = Values::new(data, ends)?;
    let mut parts = Vec::with_capacity(values.ends.len() / 4);
    for index in 0..values.ends.len() / 4 {
        parts.push(bytes(values.get(index)?)?);
    }
    list(parts)
}
