//! Filters, followers, named readers, and clients that act for a person.

use std::iter::{from_fn, repeat_with};

use kimberlite_ffi::*;

use super::World;
use super::arguments::{ABSURD, Arena, Slot};
use super::options::{reading, subscribing};
use super::results::check_text;
use super::writing::stream_id;
use crate::input::Input;

const READERS: &[&str] = &["billing", "search", ""];

/// Opening a reader that has an owner waits until the deadline.
const SHORT_CALL: KmbCallOptions =
    KmbCallOptions { timeout_ms: 30, min_position: 0, flags: 0, reserved: 0, reserved_2: 0 };

/// None, one that is right, or one with a wrong field.
fn filter(arena: &mut Arena, input: &mut Input<'_>) -> Option<KmbFilter> {
    let (shape, type_count, subject_count) = (input.u8(), input.u8() % 3, input.u8() % 3);
    let mut word = |known: [&'static str; 2]| match input.u8() {
        200.. => input.short(),
        choice => known[usize::from(choice & 1)].as_bytes(),
    };
    let prefix = word(["", "ORD"]);
    let values: Vec<_> = (0..type_count + subject_count).map(|_| word(["x", "y"])).collect();
    let text = [prefix, &values.concat()].concat();
    let lens = arena.keep_words(values.iter().map(|value| value.len() as u32).collect());
    let made = KmbFilter {
        text: arena.keep(&text).cast(),
        text_len: text.len(),
        lens: if values.is_empty() { std::ptr::null() } else { lens },
        prefix_len: prefix.len() as u32,
        type_count: type_count.into(),
        subject_count: subject_count.into(),
        data_classes: 0,
    };
    Some(match shape {
        200..=219 => return None,
        220..=239 => KmbFilter { data_classes: input.number() as u32, ..made },
        250 => KmbFilter { text: std::ptr::null(), ..made },
        251 => KmbFilter { lens: std::ptr::null(), ..made },
        249 => KmbFilter { lens, ..made },
        252 => KmbFilter { text_len: ABSURD[input.below(ABSURD.len())], ..made },
        253 => KmbFilter { prefix_len: input.number() as u32, ..made },
        254 => KmbFilter { type_count: u32::MAX, ..made },
        255 => KmbFilter { subject_count: u32::MAX, ..made },
        _ => made,
    })
}

fn place(input: &mut Input<'_>) -> Option<KmbPlace> {
    (input.u8() < 250).then(|| KmbPlace {
        position: input.number(),
        stream_id: input.number(),
        offset: input.number(),
    })
}

/// Usually the struct's size; otherwise a smaller or an absurd one.
fn size<T>(input: &mut Input<'_>) -> u32 {
    match input.u8() {
        255 => u32::MAX,
        240.. => input.below(size_of::<T>()) as u32,
        _ => size_of::<T>() as u32,
    }
}

fn pointer<T>(value: Option<&T>) -> *const T {
    value.map_or(std::ptr::null(), std::ptr::from_ref)
}

impl World {
    pub(super) fn acting_for(&mut self, input: &mut Input<'_>) {
        let client = self.handle(&self.clients, input);
        let (user, user_len) = self.arena.text(input, &["ann", ""]);
        let (purpose, len) = self.arena.text(input, &["care", ""]);
        let mut slot = Slot::new(input);
        let error = self.called(|detail| unsafe {
            kmb_client_acting_for(client, user, user_len, purpose, len, slot.pointer(), detail)
        });
        self.clients.extend(slot.take(error));
    }

    /// A read or a reader with a filter.
    pub(super) fn read_filtered(&mut self, submit: bool, input: &mut Input<'_>) {
        let (client, by_pages) = (self.handle(&self.clients, input), input.flag());
        let (stream, from, call) = (stream_id(input), input.number(), self.arena.call(input));
        let (max, bytes) = (input.number().wrapping_add(1), input.number());
        let filter = filter(&mut self.arena, input);
        let options =
            &KmbReadOptions { filter: pointer(filter.as_ref()), ..reading(from, max, bytes) };
        if by_pages {
            let mut slot = Slot::new(input);
            let error = self.called(|detail| unsafe {
                let out = slot.pointer();
                kmb_reader_open(client, stream, options, call, out, detail)
            });
            return self.readers.extend(slot.take(error));
        }
        let page = self.either(
            submit,
            input,
            |out, detail| unsafe { kmb_stream_read(client, stream, options, call, out, detail) },
            |queue, out, detail| unsafe {
                kmb_submit_stream_read(client, queue, stream, options, call, 0, out, detail)
            },
        );
        self.pages.extend(page);
    }

    /// A subscription with a filter, a follower or a named reader.
    pub(super) fn follow(&mut self, submit: bool, input: &mut Input<'_>) {
        let (client, kind) = (self.handle(&self.clients, input), input.below(3));
        let (stream, from, call) = (stream_id(input), input.number(), self.arena.call(input));
        let (name, len) = self.arena.text(input, READERS);
        let (place, filter) = (place(input), filter(&mut self.arena, input));
        let (place, filter) = (pointer(place.as_ref()), pointer(filter.as_ref()));
        let short =
            if call.is_null() && kind == 2 { std::ptr::from_ref(&SHORT_CALL) } else { call };
        let start = KmbPlace { position: from, stream_id: 0, offset: 0 };
        let all_streams = KmbSubscribeOptions {
            filter,
            ..KmbSubscribeOptions::from_packed(KMB_SUBSCRIBE_ALL_STREAMS, [])
        };
        let options = &match kind {
            0 => KmbSubscribeOptions { filter, ..subscribing(stream, from) },
            1 => KmbSubscribeOptions { from: place, ..all_streams },
            _ => KmbSubscribeOptions { from: &raw const start, name, name_len: len, ..all_streams },
        };
        let subscription = self.either(
            submit,
            input,
            |out, detail| unsafe { kmb_subscription_open(client, options, short, out, detail) },
            |queue, out, detail| unsafe {
                kmb_submit_subscription_open(client, queue, options, call, 0, out, detail)
            },
        );
        self.subscriptions.extend(subscription);
    }

    /// A read or a reader with an options struct.
    fn read_with_options(&mut self, submit: bool, input: &mut Input<'_>) {
        let (client, stream) = (self.handle(&self.clients, input), stream_id(input));
        let (call, filter) = (self.arena.call(input), filter(&mut self.arena, input));
        let (stream_name, stream_name_len) = match stream {
            0 => self.arena.text(input, &["orders", "absent"]),
            _ => (std::ptr::null(), 0),
        };
        let options = &KmbReadOptions {
            size: size::<KmbReadOptions>(input),
            from_offset: input.number(),
            max_events: input.number().wrapping_add(1),
            max_bytes: input.number(),
            filter: pointer(filter.as_ref()),
            stream_name,
            stream_name_len,
            ..KmbReadOptions::from_packed(input.below(5) as u32, repeat_with(|| input.number()))
        };
        if input.flag() {
            let mut slot = Slot::new(input);
            let error = self.called(|detail| unsafe {
                kmb_reader_open(client, stream, options, call, slot.pointer(), detail)
            });
            return self.readers.extend(slot.take(error));
        }
        let page = self.either(
            submit,
            input,
            |out, detail| unsafe { kmb_stream_read(client, stream, options, call, out, detail) },
            |queue, out, detail| unsafe {
                kmb_submit_stream_read(client, queue, stream, options, call, 0, out, detail)
            },
        );
        self.pages.extend(page);
    }

    fn subscribe_with_options(&mut self, submit: bool, input: &mut Input<'_>) {
        let (client, call) = (self.handle(&self.clients, input), &SHORT_CALL);
        let (name, name_len) =
            if input.flag() { self.arena.text(input, READERS) } else { (std::ptr::null(), 0) };
        let (place, filter) = (place(input), filter(&mut self.arena, input));
        let options = &KmbSubscribeOptions {
            size: size::<KmbSubscribeOptions>(input),
            stream_id: if input.flag() { 0 } else { stream_id(input) },
            from_offset: input.number(),
            from: pointer(place.as_ref()),
            filter: pointer(filter.as_ref()),
            name,
            name_len,
            ..KmbSubscribeOptions::from_packed(
                input.below(3) as u32 | if input.below(4) == 1 { KMB_SUBSCRIBE_WORKER } else { 0 },
                from_fn(|| (input.below(4) == 1).then(|| input.number())),
            )
        };
        let subscription = self.either(
            submit,
            input,
            |out, detail| unsafe { kmb_subscription_open(client, options, call, out, detail) },
            |queue, out, detail| unsafe {
                kmb_submit_subscription_open(client, queue, options, call, 0, out, detail)
            },
        );
        self.subscriptions.extend(subscription);
    }

    fn poll_and_wait(&mut self, submit: bool, input: &mut Input<'_>) {
        let (open, flags) = (self.handle(&self.subscriptions, input), input.below(3) as u32);
        let (mut delivery, mut page) = (Slot::new(input), Slot::new(input));
        let error = self.called(|detail| unsafe {
            kmb_subscription_poll(open, flags, delivery.pointer(), page.pointer(), detail)
        });
        self.pages.extend(page.take(error).filter(|page| !page.is_null()));
        let (name, len) =
            if input.flag() { self.arena.text(input, &["Failure"]) } else { (std::ptr::null(), 0) };
        let outcome = input.below(6) as u32;
        self.called(|detail| unsafe {
            match outcome.checked_sub(1) {
                Some(outcome) => kmb_subscription_settle_with(open, outcome, name, len, detail),
                None => kmb_subscription_settle(open, name, len, detail),
            }
        });
        if input.flag() {
            let mut index = Slot::<usize>::new(input);
            let error = self.called(|detail| unsafe {
                kmb_subscription_next_in_page(open, index.pointer(), detail)
            });
            index.take(error);
        }
        let ticket = delivery.take(error).map_or(input.number(), |delivery| delivery.ticket);
        self.either::<()>(
            submit,
            input,
            |_, detail| unsafe { kmb_subscription_wait(open, ticket, 1, detail) },
            |queue, out, detail| unsafe {
                kmb_submit_subscription_wait(open, queue, ticket, 1, 0, out, detail)
            },
        );
    }

    fn leave(&mut self, submit: bool, input: &mut Input<'_>) {
        let (worker, call) = (self.handle(&self.subscriptions, input), self.arena.call(input));
        self.either::<()>(
            submit,
            input,
            |_, detail| unsafe { kmb_subscription_leave(worker, call, detail) },
            |queue, out, detail| unsafe {
                kmb_submit_subscription_leave(worker, queue, call, 0, out, detail)
            },
        );
    }

    fn create_with_flags(&mut self, submit: bool, input: &mut Input<'_>) {
        let (client, call) = (self.handle(&self.clients, input), self.arena.call(input));
        let (name, len) = self.arena.text(input, &["cased", "CASED"]);
        let (class, flags) = (input.u8() % 4, input.below(3) as u32);
        self.either(
            submit,
            input,
            |out, detail| unsafe {
                kmb_stream_create(client, name, len, class, flags, call, out, detail)
            },
            |queue, out, detail| unsafe {
                kmb_submit_stream_create(
                    client, queue, name, len, class, flags, call, 0, out, detail,
                )
            },
        );
    }

    /// One of the functions that take flags or an options struct.
    pub(super) fn with_options(&mut self, submit: bool, input: &mut Input<'_>) {
        match input.below(5) {
            0 => self.read_with_options(submit, input),
            1 => self.subscribe_with_options(submit, input),
            2 => self.poll_and_wait(submit, input),
            3 => self.create_with_flags(submit, input),
            _ => self.leave(submit, input),
        }
    }

    /// Commits a subscription's own place, or any.
    pub(super) fn commit(&mut self, submit: bool, input: &mut Input<'_>) {
        let (reader, call) = (self.handle(&self.subscriptions, input), self.arena.call(input));
        let mut slot = Slot::new(input);
        let error =
            self.called(|detail| unsafe { kmb_subscription_place(reader, slot.pointer(), detail) });
        let place = slot.take(error).filter(|_| !input.flag()).or_else(|| place(input));
        let place = pointer(place.as_ref());
        self.either::<()>(
            submit,
            input,
            |_, detail| unsafe { kmb_named_reader_commit(reader, place, call, detail) },
            |queue, out, detail| unsafe {
                kmb_submit_named_reader_commit(reader, queue, place, call, 0, out, detail)
            },
        );
    }

    pub(super) fn list_readers(&mut self, submit: bool, input: &mut Input<'_>) {
        let (client, call) = (self.handle(&self.clients, input), self.arena.call(input));
        let list: Option<*mut KmbReaderList> = self.either(
            submit,
            input,
            |out, detail| unsafe { kmb_list_readers(client, call, out, detail) },
            |queue, out, detail| unsafe {
                kmb_submit_list_readers(client, queue, call, 0, out, detail)
            },
        );
        let Some(list) = list else { return };
        unsafe {
            for index in 0..(*list).count {
                let reader = &*(*list).readers.add(index);
                check_text(reader.name, reader.name_len);
                check_text(reader.principal, reader.principal_len);
            }
            kmb_reader_list_free(list);
        }
    }

    pub(super) fn delete_reader(&mut self, submit: bool, input: &mut Input<'_>) {
        let (client, call) = (self.handle(&self.clients, input), self.arena.call(input));
        let (name, len) = self.arena.text(input, READERS);
        self.either::<()>(
            submit,
            input,
            |_, detail| unsafe { kmb_delete_reader(client, name, len, call, detail) },
            |queue, out, detail| unsafe {
                kmb_submit_delete_reader(client, queue, name, len, call, 0, out, detail)
            },
        );
    }
}
