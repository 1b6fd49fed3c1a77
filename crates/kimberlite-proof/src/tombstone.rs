//! Validates what an erasure leaves in a block.

use std::ops::Range;

use kimberlite_wire::Attribute;
use kimberlite_wire::attributes::ERASED_TYPE;
use kimberlite_wire::block::BlockView;

/// The block's erased offsets; `None` if there are none, or if they are not all tombstones.
///
/// No hash covers the body of a fully erased block. Without this check, readers could be served
/// forged events at offsets that the ledger calls erased.
pub(crate) fn erased_ranges(block: &BlockView<'_>) -> Option<Vec<Range<u64>>> {
    let (erased, section) = (block.erased()?, block.attributes());
    let all_are = |values: &mut dyn Iterator<Item = &[u8]>, expected: &str| {
        let mut values = (block.header.first_offset..block.end_offset()).zip(values);
        erased.offsets().all(|offset| {
            values.find(|(at, _)| *at == offset).is_some_and(|(_, v)| v == expected.as_bytes())
        })
    };
    let is_valid = all_are(&mut block.events(), "")
        && all_are(&mut section.column(Attribute::Type)?, ERASED_TYPE)
        && section
            .columns()
            .all(|(of, mut values)| of == Attribute::Type || all_are(&mut values, ""))
        && (erased.count() < block.header.count || section.origin().is_none());
    is_valid.then(|| erased.ranges())
}
