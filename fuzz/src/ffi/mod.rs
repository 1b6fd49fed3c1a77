//! The C ABI: a script calls its functions over a database in memory, with values that C programs
//! pass by mistake: NULL, handles that are stale, of another type or nonsense, bytes that are no
//! UTF-8, counts that no memory holds.
//!
//! Nothing crashes (the address sanitizer watches), nothing panics inside, outputs are written only
//! on success, and every failure has a detail. Memory that is passed is really there and exactly as
//! long as its length says, unless the length is one that the ABI promises to refuse.
#![allow(clippy::undocumented_unsafe_blocks)] // Every call here is one that a C program may make.

mod admin;
mod arguments;
mod arrow;
mod asking;
mod conversions;
mod events;
mod following;
mod library;
mod live;
mod options;
mod results;
mod writing;

use kimberlite_ffi::*;

use crate::input::Input;
use arguments::{Arena, Slot};

/// The input: calls until the bytes end.
pub fn run(input: &[u8]) {
    let mut input = Input::new(input);
    if input.is_empty() {
        return;
    }
    let mut world = World::default();
    world.begin();
    for _ in 0..60 {
        if input.is_empty() {
            break;
        }
        let byte = input.u8();
        match usize::from(byte % 40) {
            _ if byte >= FIRST_PAIR => world.paired(byte - FIRST_PAIR, &mut input),
            _ if byte >= FIRST_FRAMED => {
                world.framed(byte - FIRST_FRAMED, &mut Input::new(input.short()))
            }
            choice @ 0..=5 => world.connecting(choice, &mut input),
            choice @ 6..=13 => world.writing(choice - 6, &mut input),
            choice @ 14..=24 => world.asking(choice - 14, &mut input),
            choice @ 25..=33 => world.live(choice - 25, &mut input),
            choice @ 34..=38 => world.looking(choice - 34, &mut input),
            _ => world.arrow(&mut input),
        }
        world.arena.clear();
    }
    world.end();
}

/// From this byte on, each chooses a call whose arguments have a length prefix.
const FIRST_FRAMED: u8 = 213;

/// From this byte on, each two choose a call: in its blocking form, then in its submitted one.
const FIRST_PAIR: u8 = 224;

/// The stream that is there from the start: a tenant's first one is its audit record.
const STREAM: u64 = 2;

/// What a script has made so far. Handles stay in their lists when they are closed: stale ones are
/// what the calls are to meet. Results are freed once.
#[derive(Default)]
struct World {
    arena: Arena,
    clients: Vec<*mut KmbClient>,
    options: Vec<*mut KmbOptions>,
    queues: Vec<*mut KmbQueue>,
    readers: Vec<*mut KmbReader>,
    cursors: Vec<*mut KmbCursor>,
    subscriptions: Vec<*mut KmbSubscription>,
    pages: Vec<*mut KmbPage>,
    results: Vec<*mut KmbQueryResult>,
    operations: Vec<u64>,
    keys: Vec<(u64, u64)>,
}

impl World {
    /// A client of a fresh database, and a stream with a few events.
    fn begin(&mut self) {
        let addresses = [c"memory:".as_ptr()];
        let mut error = KMB_OK;
        let client = unsafe {
            kmb_client_connect(addresses.as_ptr(), 1, 1, std::ptr::null(), &raw mut error)
        };
        assert!(error == KMB_OK && !client.is_null(), "a database in memory opens: {error}");
        self.clients.push(client);
        let mut stream_id = 0;
        let made =
            unsafe { kmb_client_create_stream(client, c"orders".as_ptr(), 1, &raw mut stream_id) };
        assert!(made == KMB_OK && stream_id == STREAM, "stream {stream_id}");
        let (first, second) = (b"{\"n\":1}", b"\xff\0");
        let events = [first.as_ptr(), second.as_ptr()];
        let (lens, mut offset) = ([first.len(), second.len()], 9);
        let appended = unsafe {
            kmb_client_append(client, STREAM, 0, events.as_ptr(), lens.as_ptr(), 2, &raw mut offset)
        };
        assert!(appended == KMB_OK && offset == 0);
        let mut queue = std::ptr::null_mut();
        let made = self.called(|detail| unsafe { kmb_queue_new(false, &raw mut queue, detail) });
        self.queues.push(queue);
        assert_eq!(made, KMB_OK);
    }

    fn framed(&mut self, choice: u8, input: &mut Input<'_>) {
        match choice {
            0 | 1 => self.verify_locally(choice == 1, input),
            2 => self.submit_cursor_next(input),
            3 => self.submit_delete_tenant(input),
            4 => self.submit_close(input),
            5 => self.set_quiet(input),
            6 => self.look_at_boolean(input),
            7 => self.look_at_position(input),
            8 => self.set_log_callback(input),
            9 => _ = self.shutdown(input.u8().into()),
            _ => library::check_versions(),
        }
    }

    fn paired(&mut self, choice: u8, input: &mut Input<'_>) {
        let second = choice & 1 == 1;
        match choice / 2 {
            1 if input.flag() => self.command_step(second, input),
            1 if input.flag() => self.aggregate_step(second, input),
            0 | 1 => self.append_events(second, input),
            2 | 3 => self.transact(second, input),
            4 => self.read_filtered(second, input),
            5 | 8 => self.with_options(second, input),
            6 | 7 => self.follow(second, input),
            9 | 10 => self.commit(second, input),
            11 => self.list_readers(second, input),
            12 => self.delete_reader(second, input),
            13 if input.flag() => self.conversions(input),
            13 => self.cloud_events(second, input),
            14 => self.invoke(second, input),
            _ => self.acting_for(input),
        }
    }

    /// Calls the blocking form of a function and returns its output, or calls the submitted form.
    fn either<T>(
        &mut self,
        submit: bool,
        input: &mut Input<'_>,
        blocking: impl FnOnce(*mut T, *mut *mut KmbDetail) -> KmbError,
        submitted: impl FnOnce(*mut KmbQueue, *mut u64, *mut *mut KmbDetail) -> KmbError,
    ) -> Option<T> {
        if submit {
            self.submit_with(input, submitted);
            return None;
        }
        let mut slot = Slot::new(input);
        let error = self.called(|detail| blocking(slot.pointer(), detail));
        slot.take(error)
    }

    /// Calls a function that submits an operation to a queue.
    fn submit_with(
        &mut self,
        input: &mut Input<'_>,
        call: impl FnOnce(*mut KmbQueue, *mut u64, *mut *mut KmbDetail) -> KmbError,
    ) {
        let (queue, mut slot) = (self.handle(&self.queues, input), Slot::new(input));
        let error = self.called(|detail| call(queue, slot.pointer(), detail));
        self.operations.extend(slot.take(error));
    }

    /// Frees everything, as a careful program does.
    fn end(&mut self) {
        for page in std::mem::take(&mut self.pages) {
            self.check_columns(page);
            unsafe { kmb_page_free(page) };
        }
        for result in self.results.drain(..) {
            unsafe { kmb_query_result_free(result) };
        }
        let null = std::ptr::null_mut();
        for reader in &self.readers {
            unsafe { kmb_reader_close(*reader, null) };
        }
        for cursor in &self.cursors {
            unsafe { kmb_cursor_close(*cursor, null) };
        }
        for subscription in &self.subscriptions {
            unsafe { kmb_subscription_close(*subscription, null) };
        }
        for client in &self.clients {
            unsafe { kmb_client_disconnect(*client) };
            let again = unsafe { kmb_client_close(*client, 1000, null) };
            assert_eq!(again, KMB_OK, "a second close is harmless");
        }
        for queue in &self.queues {
            unsafe { kmb_queue_close(*queue, null) };
        }
        for options in &self.options {
            unsafe { kmb_options_free(*options) };
        }
        // The next input must not inherit the log callback.
        assert_eq!(self.shutdown(KMB_FOREVER), KMB_OK);
    }

    /// Calls a function that reads the library's own data, which is not damaged.
    fn called(&mut self, call: impl FnOnce(*mut *mut KmbDetail) -> KmbError) -> KmbError {
        let error = self.called_with_bytes(call);
        assert_ne!(error, KMB_ERR_CORRUPTION, "data in memory is damaged");
        error
    }

    /// Calls a function that has a detail, and checks the detail against its error.
    fn called_with_bytes(
        &mut self,
        call: impl FnOnce(*mut *mut KmbDetail) -> KmbError,
    ) -> KmbError {
        let mut detail = std::ptr::dangling_mut();
        let error = call(&raw mut detail);
        if error == KMB_OK {
            assert!(detail.is_null(), "a detail of a success");
            return error;
        }
        arguments::check_error(error);
        assert!(!detail.is_null(), "a failure without a detail");
        unsafe {
            assert_eq!((*detail).code, error, "a detail of another error");
            results::check_text((*detail).message, (*detail).message_len);
            let is_conflict = [KMB_ERR_OFFSET_MISMATCH, KMB_ERR_EVENT_ID_CONFLICT].contains(&error);
            assert_eq!(kmb_detail_stream_id(detail) != 0, is_conflict, "a conflict's stream");
            assert!(kmb_detail_reason(detail) == 0 || (*detail).retry_after_ms == 0);
            kmb_detail_free(detail);
        }
        error
    }

    /// Checks a function that keeps its detail for its thread.
    fn called_plainly(&mut self, error: KmbError) {
        if error == KMB_OK {
            return;
        }
        arguments::check_error(error);
        unsafe {
            let detail = kmb_last_error_detail();
            assert!(!detail.is_null() && (*detail).code == error, "the thread's detail is another");
            results::check_text((*detail).message, (*detail).message_len);
        }
    }
}
