//! Conversions that need no client: cells to times, and SQL to its masked form.

use kimberlite_ffi::*;

use super::World;
use crate::input::Input;

impl World {
    pub(super) fn conversions(&mut self, input: &mut Input<'_>) {
        let bytes = input.short();
        let (text, len) = (bytes.as_ptr(), bytes.len());
        let (mut masked, mut masked_len) = (vec![0; len], 0);
        self.called(|detail| unsafe {
            kmb_mask_sql(text.cast(), len, masked.as_mut_ptr(), &raw mut masked_len, detail)
        });
        assert!(masked_len <= len, "masked SQL overflows its buffer");

        let (types, values) = ([input.u8() % 8; 2], [input.number(), len as u64]);
        let (name, name_len) = self.arena.text(input, &["at", "at_ms", "at_us", "at_ns"]);
        let (column, mut time) = (input.below(3), [0; 2]);
        self.called(|detail| unsafe {
            let (types, values, out) = (types.as_ptr(), values.as_ptr(), time.as_mut_ptr());
            kmb_cells_to_times(types, values, 1, 2, text, len, column, name, name_len, out, detail)
        });
        assert!((-1..1_000_000_000).contains(&time[1]), "nanoseconds are out of range");
    }
}
