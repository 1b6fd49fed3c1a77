//! Delivers the completions of one JavaScript thread's queue.

use std::cell::{Cell, RefCell};
use std::ffi::c_void;
use std::mem::MaybeUninit;
use std::ptr::null_mut;
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use kimberlite_ffi::{
    KMB_COMPLETION_CONNECT, KMB_OK, KmbClient, KmbCompletion, KmbDetail, KmbError, KmbQueue,
    kmb_completion_free, kmb_queue_poll,
};
use napi::bindgen_prelude::{Either, FromNapiValue, Function, JsValue, Object, ToNapiValue};
use napi::{Env, Result, check_status, sys};
use napi_derive::napi;

use crate::failure::{Failure, call};
use crate::open_clients;
use crate::results::{RECORD_WORDS, success, undeliverable};
use crate::wakeup::{self, Wakeup};

/// Completions that JavaScript gets at once; `records` has room for them.
#[napi]
pub const BATCH: u32 = 64;

/// Batches after which other events of the loop get their turn.
const BATCHES_A_TURN: usize = 16;

/// Time that immediate deliveries may take in one turn of the event loop; see [`JsThread::start`].
const IMMEDIATE_TIME_A_TURN: Duration = Duration::from_millis(1);

/// The id of an operation that was started, or why it was not.
pub type Started = Either<f64, Failure>;

/// The state of one evaluation of the package in a JavaScript thread. Only that thread touches it.
///
/// Jest evaluates the package for each test file. The references to it are therefore weak unless
/// operations are pending, so that an evaluation that is no longer used can be collected.
pub struct JsThread {
    env: sys::napi_env,
    pub queue: *mut KmbQueue,
    wakeup: Rc<dyn Wakeup>,
    /// A BigUint64Array to which completions are written.
    records: sys::napi_ref,
    /// The function that takes them.
    deliver: sys::napi_ref,
    /// How many operations are pending.
    pending: Cell<usize>,
    /// Whether the event loop stays alive: while operations are pending, but not for an idle
    /// client.
    kept_alive: Cell<bool>,
    /// What immediate deliveries have taken since the event loop's last turn.
    immediate_time: Cell<Duration>,
    has_ended: Cell<bool>,
}

impl JsThread {
    pub fn new(
        env: &Env,
        records: &Object<'_>,
        deliver: &Function<'_, (), ()>,
        has_libuv: bool,
    ) -> Result<Rc<JsThread>> {
        let env = env.raw();
        let (mut kept_records, mut kept_deliver) = (null_mut(), null_mut());
        // SAFETY: the environment and both values are live.
        unsafe {
            let (records, deliver) = (records.raw(), deliver.raw());
            check_status!(sys::napi_create_reference(env, records, 0, &mut kept_records))?;
            check_status!(sys::napi_create_reference(env, deliver, 0, &mut kept_deliver))?;
        }
        let owner = Rc::new(RefCell::new(Weak::<JsThread>::new()));
        let woken = Rc::clone(&owner);
        let on_wake = move || {
            if let Some(thread) = woken.borrow().upgrade() {
                thread.next_turn();
            }
        };
        let (queue, wakeup) = wakeup::open(env, has_libuv, Box::new(on_wake))?;
        let thread = Rc::new(JsThread {
            env,
            queue,
            wakeup,
            records: kept_records,
            deliver: kept_deliver,
            pending: Cell::new(0),
            kept_alive: Cell::new(false),
            immediate_time: Cell::new(Duration::ZERO),
            has_ended: Cell::new(false),
        });
        owner.replace(Rc::downgrade(&thread));
        // Hooks run in reverse order, so this one runs before the wakeup is released.
        let hook_data = Rc::as_ptr(&thread).cast_mut().cast();
        // SAFETY: the environment is live, and `abandon` removes the hook before the state is freed.
        check_status!(unsafe { sys::napi_add_env_cleanup_hook(env, Some(ending), hook_data) })?;
        Ok(thread)
    }

    /// Releases everything, because JavaScript has no reference to the queue any more.
    pub fn abandon(&self) {
        if self.has_ended.get() {
            return;
        }
        self.wakeup.close();
        self.wakeup.release();
        for client in open_clients::take(self.queue) {
            discard(client);
        }
        let hook_data = std::ptr::from_ref(self).cast_mut().cast();
        // SAFETY: the environment has not ended, and no delivery follows the queue's closing.
        unsafe {
            sys::napi_remove_env_cleanup_hook(self.env, Some(ending), hook_data);
            sys::napi_delete_reference(self.env, self.records);
            sys::napi_delete_reference(self.env, self.deliver);
        }
    }

    /// Ends with the JavaScript thread: no callback runs afterwards, and its clients are closed.
    fn end(&self) {
        self.has_ended.set(true);
        self.wakeup.close();
        open_clients::close(open_clients::take(self.queue));
    }

    /// Starts an operation.
    ///
    /// If it ends within its submission, as a read of a database in this process may, its
    /// completion is delivered immediately, which saves waking two threads. A loop of such calls
    /// would starve the event loop, so after some time their completions go through it too.
    pub fn start(&self, submit: impl FnOnce(*mut u64, *mut *mut KmbDetail) -> KmbError) -> Started {
        let began = (self.immediate_time.get() < IMMEDIATE_TIME_A_TURN).then(Instant::now);
        if began.is_some() {
            self.wakeup.set_quiet(true);
        }
        let mut operation = 0;
        let started = call(|detail| submit(&mut operation, detail));
        if started.is_ok() {
            self.pending.set(self.pending.get() + 1);
        }
        if let Some(began) = began {
            self.drain();
            self.wakeup.set_quiet(false);
            self.immediate_time.set(self.immediate_time.get() + began.elapsed());
        }
        self.keep_alive();
        // Operations are numbered from 1, so a JavaScript number always holds the id exactly.
        started.map_or_else(Either::B, |()| Either::A(operation as f64))
    }

    /// Delivers completions in a new turn of the event loop.
    pub fn next_turn(&self) {
        self.immediate_time.set(Duration::ZERO);
        self.drain();
        self.keep_alive();
    }

    /// Delivers what has completed. After some batches the rest waits for the loop's next turn.
    fn drain(&self) {
        for left in (0..BATCHES_A_TURN).rev() {
            let mut batch = [const { MaybeUninit::<KmbCompletion>::uninit() }; BATCH as usize];
            let mut count = 0;
            // SAFETY: there is room for that many completions.
            let error = unsafe {
                let room = batch.as_mut_ptr().cast();
                kmb_queue_poll(self.queue, room, batch.len(), 0, &mut count, null_mut())
            };
            if error != KMB_OK || count == 0 {
                return;
            }
            self.pending.set(self.pending.get().saturating_sub(count));
            let whole = count == batch.len();
            // SAFETY: the library wrote `count` completions, which are ours now.
            let batch = unsafe {
                std::slice::from_raw_parts_mut(batch.as_mut_ptr().cast::<KmbCompletion>(), count)
            };
            // If this fails, an exception is pending, which Node reports as uncaught.
            if self.deliver_batch(batch, whole && left == 0).is_err() || !whole {
                return;
            }
        }
    }

    /// Tells the event loop and the garbage collector whether operations are pending.
    fn keep_alive(&self) {
        let wanted = self.pending.get() > 0;
        if self.kept_alive.replace(wanted) != wanted {
            self.wakeup.keep_alive(wanted);
            let count = if wanted { sys::napi_reference_ref } else { sys::napi_reference_unref };
            // SAFETY: the reference is this thread's, and the calls alternate.
            unsafe { count(self.env, self.deliver, &mut 0) };
        }
    }

    /// Gives completions to JavaScript; `more` asks it to call [`JsThread::next_turn`] in the
    /// loop's next turn.
    fn deliver_batch(&self, batch: &mut [KmbCompletion], more: bool) -> Result<()> {
        let env = self.env;
        let (mut records, mut deliver) = (null_mut(), null_mut());
        let (mut payloads, mut receiver) = (null_mut(), null_mut());
        let (mut count, mut again, mut last) = (null_mut(), null_mut(), null_mut());
        let is_last = batch.len() < BATCH as usize && self.wakeup.is_once_per_turn();
        // SAFETY: both references are this thread's, and every output is valid.
        unsafe {
            check_status!(sys::napi_get_reference_value(env, self.records, &mut records))?;
            check_status!(sys::napi_get_reference_value(env, self.deliver, &mut deliver))?;
            check_status!(sys::napi_get_undefined(env, &mut receiver))?;
            check_status!(sys::napi_create_array(env, &mut payloads))?;
            check_status!(sys::napi_create_uint32(env, batch.len() as u32, &mut count))?;
            check_status!(sys::napi_get_boolean(env, more, &mut again))?;
            check_status!(sys::napi_get_boolean(env, is_last, &mut last))?;
        }
        // SAFETY: nobody else looks at the array until `deliver` is called.
        let words = unsafe { <&mut [u64]>::from_napi_value(env, records) }?;
        let places = words.chunks_exact_mut(RECORD_WORDS as usize);
        for (index, (completion, record)) in (0..).zip(batch.iter_mut().zip(places)) {
            let payload = self.deliver_one(completion, record);
            // A thread that is ending takes no more results, but they must all be freed.
            if let Ok(Some(payload)) = payload.or_else(|error| undeliverable(env, &error, record)) {
                // SAFETY: the array and the payload are live.
                unsafe { sys::napi_set_element(env, payloads, index, payload) };
            }
        }
        let arguments = [count, payloads, again, last];
        // SAFETY: every value was made above.
        check_status!(unsafe {
            sys::napi_call_function(env, receiver, deliver, 4, arguments.as_ptr(), null_mut())
        })
    }

    /// Writes a completion's numbers, returns its payload, and frees what it owns.
    fn deliver_one(
        &self,
        completion: &mut KmbCompletion,
        record: &mut [u64],
    ) -> Result<Option<sys::napi_value>> {
        record.fill(0);
        record[0] = completion.tag;
        record[1] = u64::from(completion.error);
        let payload = if completion.error == KMB_OK {
            if completion.kind == KMB_COMPLETION_CONNECT {
                open_clients::add(completion.result.cast(), self.queue);
            }
            // SAFETY: the completion's kind gives the result's type, and it is not freed yet.
            unsafe { success(self.env, completion, &mut record[2..]) }
        } else {
            // SAFETY: the detail belongs to this completion, which is freed below.
            let failure = unsafe { Failure::read(completion.error, completion.detail) };
            // SAFETY: the environment is live.
            unsafe { Failure::to_napi_value(self.env, failure) }.map(Some)
        };
        // SAFETY: it is ours, and what was handed on was taken out of it.
        unsafe { kmb_completion_free(completion) };
        payload
    }
}

unsafe extern "C" fn ending(thread: *mut c_void) {
    // SAFETY: the hook is removed before the state is freed.
    unsafe { &*thread.cast::<JsThread>() }.end();
}

/// Closes a client in the background, as the library does for a result that nobody has taken.
pub fn discard(client: *mut KmbClient) {
    let mut completion = KmbCompletion {
        operation: 0,
        tag: 0,
        error: KMB_OK,
        kind: KMB_COMPLETION_CONNECT,
        result: client.cast(),
        detail: null_mut(),
        values: [0; 3],
    };
    // SAFETY: handles are looked up and never followed.
    unsafe { kmb_completion_free(&mut completion) };
}
