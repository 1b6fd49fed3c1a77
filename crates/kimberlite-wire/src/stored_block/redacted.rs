//! The body of a redacted block. It depends only on the surviving events, and is never longer than
//! the original. Without survivors, it is all zeroes.
//!
//! ```text
//! per event, u32: 0 if it is erased; otherwise bit 31, and the data length in bits 0 to 23
//! the survivors' data | attribute fields | zeroes
//! ```
//! Columns have the usual codes, for survivors only. A value can be referred to only if bit
//! `23 + attribute number` of its event is set. Under the usual rule, "the first 64 values", a
//! column could grow when the first use of a frequent value is erased.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::survivors::{Survivors, put_field};
use crate::attributes::{AttributeSection, REPEATABLE_VALUES, SALT_FIELD, put_value, take_code};
use crate::generated_contract::constant::ORIGIN_FIELD;
use crate::generated_contract::{Attribute, limit};

const SURVIVES: u32 = 1 << 31;
const LENGTH_MASK: u32 = (1 << 24) - 1;

const _: () = assert!(limit::EVENT_BYTES <= LENGTH_MASK as u64 && Attribute::ALL.len() <= 7);

fn repeatable_bit(attribute: Attribute) -> u32 {
    1 << (23 + attribute.number())
}

pub(super) fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(512).all(|part| *part == [0; 512][..part.len()])
}

fn words(body: &[u8], count: u32) -> impl Iterator<Item = u32> {
    body.as_chunks().0.iter().take(count as usize).map(|word| u32::from_le_bytes(*word))
}

pub(super) fn erased_indexes(body: &[u8], count: u32) -> impl Iterator<Item = usize> {
    words(body, count).enumerate().filter_map(|(index, word)| (word == 0).then_some(index))
}

/// `None` if the survivors come from a longer body.
pub(super) fn encode(survivors: &Survivors<'_>, body_len: usize) -> Option<Vec<u8>> {
    let word = |event: &Option<&[u8]>| event.map_or(0, |data| SURVIVES | data.len() as u32);
    let mut words: Vec<u32> = survivors.events.iter().map(word).collect();
    let mut fields = Vec::new();
    for (attribute, values) in &survivors.columns {
        if values.iter().any(|value| !value.is_empty()) {
            let column = encode_column(values, &mut words, repeatable_bit(*attribute));
            put_field(&mut fields, attribute.number(), &column);
        }
    }
    survivors.put_salt_and_origin(&mut fields);
    let mut out: Vec<u8> = words.into_iter().flat_map(u32::to_le_bytes).collect();
    survivors.events.iter().flatten().for_each(|data| out.extend_from_slice(data));
    let zeroes = vec![0; body_len.checked_sub(out.len() + fields.len())?];
    Some([out, fields, zeroes].concat())
}

/// Refers to the values that save the most bytes, so no other encoding of them is shorter.
fn encode_column(values: &[&[u8]], words: &mut [u32], repeatable: u32) -> Vec<u8> {
    let mut savings = BTreeMap::<&[u8], usize>::new();
    for value in values.iter().filter(|value| value.len() as u64 <= limit::ATTRIBUTE_BYTES) {
        let saved = value.len() + usize::from(2 * value.len() >= 0x80);
        savings.entry(value).and_modify(|sum| *sum += saved).or_default();
    }
    let mut best = Vec::from_iter(savings.into_iter().filter(|(_, saved)| *saved > 0));
    best.sort_by_key(|(_, saved)| Reverse(*saved));
    let mut codes: BTreeMap<&[u8], Option<u8>> =
        best.into_iter().take(REPEATABLE_VALUES).map(|(value, _)| (value, None)).collect();
    let (mut out, mut next_code) = (Vec::new(), 1);
    for (value, word) in values.iter().zip(words).filter(|(_, word)| **word != 0) {
        match codes.get_mut(value) {
            Some(Some(code)) => out.push(*code),
            Some(code) => {
                (*code, *word) = (Some(next_code), *word | repeatable);
                next_code += 2;
                put_value(&mut out, value);
            }
            None => put_value(&mut out, value),
        }
    }
    out
}

/// `None` if the body is malformed.
pub(super) fn decode(body: &[u8], count: u32) -> Option<Survivors<'_>> {
    erased_indexes(body, count).next()?;
    let (mut survivors, mut rest) = (Survivors::default(), body.get(count as usize * 4..)?);
    for word in words(body, count) {
        let data = rest.split_off(..(word & LENGTH_MASK) as usize)?;
        let is_valid = word & SURVIVES != 0 && data.len() as u64 <= limit::EVENT_BYTES;
        survivors.events.push(if word == 0 { None } else { Some(is_valid.then_some(data)?) });
    }
    let mut previous = 0;
    for (number, field) in AttributeSection::parsed(rest, count).fields() {
        match number {
            _ if number <= previous => break,
            SALT_FIELD => survivors.salt = field.to_vec(),
            ORIGIN_FIELD => survivors.origin = Some(field),
            _ => {
                let attribute = Attribute::from_number(number)?;
                let values = decode_column(field, words(body, count), repeatable_bit(attribute))?;
                survivors.columns.push((attribute, values));
            }
        }
        (previous, rest) = (number, &rest[1 + size_of::<u32>() + field.len()..]);
    }
    is_zero(rest).then_some(survivors)
}

fn decode_column(
    mut rest: &[u8],
    words: impl Iterator<Item = u32>,
    repeatable: u32,
) -> Option<Vec<&[u8]>> {
    let (mut values, mut table) = (Vec::new(), Vec::new());
    for word in words {
        let code;
        (code, rest) = if word == 0 { (0, rest) } else { take_code(rest)? };
        let value = if code % 2 == 1 { *table.get(code / 2)? } else { rest.split_off(..code / 2)? };
        if word & repeatable != 0 {
            let fits = value.len() as u64 <= limit::ATTRIBUTE_BYTES;
            table.push((fits && table.len() < REPEATABLE_VALUES).then_some(value)?);
        }
        values.push(value);
    }
    rest.is_empty().then_some(values)
}
