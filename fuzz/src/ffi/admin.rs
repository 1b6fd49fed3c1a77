//! Administrative calls and their records.

use kimberlite_ffi::*;

use super::arguments::Slot;
use super::{World, results};
use crate::input::Input;

const NAMES: &[&str] = &[
    "name",
    "stream",
    "subject",
    "prefix",
    "keep_for_ms",
    "locked",
    "offset",
    "since",
    "proof",
    "checkpoint",
    "public_key",
    "origin",
    "reference",
    "offsets",
    "in_advance",
    "position",
    "",
];

impl World {
    /// Makes a call with fields that the library has encoded, or with arbitrary bytes.
    pub(super) fn invoke(&mut self, submit: bool, input: &mut Input<'_>) {
        let fields = Vec::from_iter((0..input.below(5)).map(|_| self.field(input)));
        let mut slot = Slot::<*mut KmbRecord>::new(input);
        let error = self.called(|detail| unsafe {
            kmb_record_new(fields.as_ptr(), fields.len(), slot.pointer(), detail)
        });
        let encoded = slot.take(error);
        let (data, len) = match encoded {
            Some(record) if input.below(4) < 3 => unsafe { ((*record).data, (*record).data_len) },
            _ => self.short_bytes(input),
        };
        self.look_up(data, len, input);
        let (number, is_offline) = (input.below(20) as u32, input.flag());
        let (client, call) = (self.handle(&self.clients, input), self.arena.call(input));
        let result = self.either(
            submit,
            input,
            |out, detail| unsafe {
                if is_offline {
                    kmb_invoke_offline(number, data, len, out, detail)
                } else {
                    kmb_invoke(client, number, data, len, call, out, detail)
                }
            },
            |queue, id, detail| unsafe {
                kmb_submit_invoke(client, queue, number, data, len, call, 0, id, detail)
            },
        );
        for record in result.into_iter().chain(encoded) {
            unsafe {
                self.look_up((*record).data, (*record).data_len, input);
                kmb_record_free(record);
            }
        }
    }

    fn short_bytes(&mut self, input: &mut Input<'_>) -> (*const u8, usize) {
        let bytes = input.short();
        (self.arena.keep(bytes), bytes.len())
    }

    fn field(&mut self, input: &mut Input<'_>) -> KmbField {
        let name = self.arena.c_text(input, NAMES);
        let (data, data_len) =
            if input.flag() { self.short_bytes(input) } else { (std::ptr::null(), 0) };
        KmbField { name, data: data.cast(), data_len, number: input.number() }
    }

    fn look_up(&mut self, data: *const u8, len: usize, input: &mut Input<'_>) {
        let (name, mut slot, mut used) = (self.arena.c_text(input, NAMES), Slot::new(input), 0);
        let error = self.called(|detail| unsafe {
            kmb_record_get(data.cast(), len, name, slot.pointer(), &raw mut used, detail)
        });
        if let Some(KmbField { data, data_len, .. }) = slot.take(error) {
            assert!(data_len < used && used <= len, "a field exceeds its record");
            unsafe { results::check_bytes(data.cast(), data_len) };
        }
    }
}
