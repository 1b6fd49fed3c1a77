//! The content of a block that remains after an erasure, and its tombstone.

use crate::attributes::{ERASED_FIELD, ERASED_TYPE, SALT_FIELD, write_column};
use crate::block::BlockView;
use crate::generated_contract::Attribute;
use crate::generated_contract::constant::ORIGIN_FIELD;
use crate::sha256::Sha256;

const SALT_DOMAIN: &[u8] = b"kmb-salt-1";

/// Fields of later versions are dropped, because they may describe erased events.
#[derive(Default)]
pub(super) struct Survivors<'a> {
    /// The data of each event; `None` if it is erased.
    pub events: Vec<Option<&'a [u8]>>,
    /// A value for each event, which is empty if the event is erased.
    pub columns: Vec<(Attribute, Vec<&'a [u8]>)>,
    pub salt: Vec<u8>,
    pub origin: Option<&'a [u8]>,
    pub writer_number: u32,
}

impl<'a> Survivors<'a> {
    /// `None` if a column is malformed.
    pub(super) fn of(block: &BlockView<'a>) -> Option<Survivors<'a>> {
        let section = block.attributes();
        let field = |wanted| Some(section.fields().find(|(number, _)| *number == wanted)?.1);
        let columns = section.columns().map(|(attribute, mut values)| {
            let all = values.by_ref().collect();
            values.is_complete().then_some((attribute, all))
        });
        Some(Survivors {
            events: block.events().map(Some).collect(),
            columns: columns.collect::<Option<_>>()?,
            salt: field(SALT_FIELD).unwrap_or_default().to_vec(),
            origin: field(ORIGIN_FIELD),
            writer_number: block.writer_number(),
        })
    }

    /// The salt is hashed once for each erased event. No earlier hash of the body can then confirm
    /// a guess, and the result does not depend on how the erasures were grouped.
    pub(super) fn erase(&mut self, indexes: impl Iterator<Item = usize>) {
        let mut erased = 0;
        for index in indexes {
            erased += usize::from(self.events[index].take().is_some());
            self.columns.iter_mut().for_each(|(_, values)| values[index] = &[]);
        }
        if self.events.iter().all(Option::is_none) {
            *self = Survivors { events: std::mem::take(&mut self.events), ..Survivors::default() };
        }
        for _ in 0..if self.salt.is_empty() { 0 } else { erased } {
            let mut hash = Sha256::new();
            hash.update(SALT_DOMAIN);
            hash.update(&self.salt);
            self.salt = hash.finish()[..self.salt.len().min(32)].to_vec();
        }
    }

    /// Ledgers store hashes of these bytes, so they must never change.
    pub(super) fn tombstone_body(&self, original_len: u32) -> Vec<u8> {
        let (mut out, mut end) = (Vec::new(), 0);
        let mut bits = vec![0; self.events.len().div_ceil(8)];
        for (index, event) in self.events.iter().enumerate() {
            end += event.map_or(0, <[u8]>::len) as u32;
            out.extend_from_slice(&end.to_le_bytes());
            bits[index / 8] |= u8::from(event.is_none()) << (index % 8);
        }
        self.events.iter().flatten().for_each(|data| out.extend_from_slice(data));
        let types = self.columns.first().filter(|(attribute, _)| *attribute == Attribute::Type);
        let type_of = |index: usize| match self.events[index] {
            Some(_) => types.map_or(&[][..], |(_, values)| values[index]),
            None => ERASED_TYPE.as_bytes(),
        };
        write_column(&mut out, Attribute::Type, (0..self.events.len()).map(type_of));
        for (attribute, values) in &self.columns[usize::from(types.is_some())..] {
            write_column(&mut out, *attribute, values.iter());
        }
        put_field(&mut out, ERASED_FIELD, &[&original_len.to_le_bytes()[..], &bits].concat());
        self.put_salt_and_origin(&mut out);
        out
    }

    pub(super) fn put_salt_and_origin(&self, out: &mut Vec<u8>) {
        if !self.salt.is_empty() {
            put_field(out, SALT_FIELD, &self.salt);
        }
        if let Some(origin) = self.origin {
            put_field(out, ORIGIN_FIELD, origin);
        }
    }
}

pub(super) fn put_field(out: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    out.push(number);
    out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    out.extend_from_slice(bytes);
}
