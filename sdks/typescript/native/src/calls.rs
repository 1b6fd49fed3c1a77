//! The operations of clients, as methods of a thread's queue. Each starts an operation and returns
//! its id; the function that the queue was made with gets the completion.

use std::rc::Rc;

use kimberlite_ffi::{
    KMB_CALL_STALE, KMB_CREATE_EXACT_NAME, KmbCallOptions, KmbClient, KmbOptions, kmb_cancel,
    kmb_client_acting_for, kmb_client_close, kmb_options_add_address, kmb_options_free,
    kmb_options_new, kmb_options_set_auth_token, kmb_options_set_string, kmb_options_set_tenant,
    kmb_options_set_u64, kmb_submit_close, kmb_submit_connect, kmb_submit_stream_by_name,
    kmb_submit_stream_create, kmb_submit_stream_info,
};
use napi::bindgen_prelude::{Either, Function, Object};
use napi::{Env, Result};
use napi_derive::napi;

use crate::failure::{Failure, call};
use crate::js_thread::{JsThread, Started, discard};
use crate::numbers::U64;
use crate::open_clients;
use crate::stream::Stream;

/// The queue of one evaluation of the package, which must keep the constructor's arguments alive.
#[napi]
pub struct Queue {
    pub(crate) thread: Rc<JsThread>,
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.thread.abandon();
    }
}

/// Options of a call that has only a deadline; 0 for the client's.
pub(crate) fn deadline(timeout_ms: U64) -> KmbCallOptions {
    KmbCallOptions { timeout_ms: timeout_ms.0, ..KmbCallOptions::default() }
}

/// Options of a call that reads.
pub(crate) fn reading(timeout_ms: U64, min_position: U64, stale: bool) -> KmbCallOptions {
    let flags = flag(stale, KMB_CALL_STALE);
    KmbCallOptions { min_position: min_position.0, flags, ..deadline(timeout_ms) }
}

/// A handle from its number. The library looks handles up and never follows them.
pub(crate) fn handle<T>(number: U64) -> *mut T {
    std::ptr::without_provenance_mut(number.0 as usize)
}

/// `bit` if it is set, otherwise 0.
pub(crate) fn flag(is_set: bool, bit: u32) -> u32 {
    if is_set { bit } else { 0 }
}

/// Starts an operation of a client: `start!(self, function(client, arguments), options, tag)`. The
/// functions of the C ABI take all other arguments in the same order.
macro_rules! start {
    ($self:ident, $function:ident($client:expr $(, $argument:expr)*), $call:expr, $tag:expr) => {{
        let (queue, call) = ($self.thread.queue, $call);
        let (client, tag) = (handle($client), u64::from($tag));
        // SAFETY: handles are looked up and never followed; texts, events, parameters and options
        // live until the call returns, which copies them; `JsThread::start` gives the outputs.
        $self.thread.start(|operation, detail| unsafe {
            $function(client, queue, $($argument,)* &call, tag, operation, detail)
        })
    }};
}
pub(crate) use start;

/// An options builder that is freed with its scope.
struct Options(*mut KmbOptions);

impl Drop for Options {
    fn drop(&mut self) {
        // SAFETY: the builder is this one's alone.
        unsafe { kmb_options_free(self.0) };
    }
}

/// What a client connects with. Options have their names in the contract.
#[napi(object, object_to_js = false)]
pub struct Connection {
    /// Where the database is.
    pub addresses: Vec<String>,
    /// The tenant.
    pub tenant_id: U64,
    /// The token; empty for none.
    pub auth_token: String,
    /// The names of the options that were given.
    pub names: Vec<String>,
    /// Their values, in the same order.
    pub values: Vec<Either<String, U64>>,
}

fn options(connection: &Connection) -> std::result::Result<Options, Failure> {
    let mut made = std::ptr::null_mut();
    // SAFETY: there is room for the builder.
    call(|detail| unsafe { kmb_options_new(&mut made, detail) })?;
    let options = Options(made);
    // SAFETY: for all of these: the builder is live, and each text has the given length.
    unsafe {
        for address in &connection.addresses {
            call(|detail| {
                kmb_options_add_address(made, address.as_ptr().cast(), address.len(), detail)
            })?;
        }
        call(|detail| kmb_options_set_tenant(made, connection.tenant_id.0, detail))?;
        let token = &connection.auth_token;
        call(|detail| {
            kmb_options_set_auth_token(made, token.as_ptr().cast(), token.len(), detail)
        })?;
        for (name, value) in connection.names.iter().zip(&connection.values) {
            let (text, length) = (name.as_ptr().cast(), name.len());
            call(|detail| match value {
                Either::A(value) => {
                    let (value, value_len) = (value.as_ptr().cast(), value.len());
                    kmb_options_set_string(made, text, length, value, value_len, detail)
                }
                Either::B(value) => kmb_options_set_u64(made, text, length, value.0, detail),
            })?;
        }
    }
    Ok(options)
}

// SAFETY, for every block of this file without a comment of its own: handles are looked up and
// never followed; texts, events and options live until the call returns, which copies them; the
// outputs are those that `JsThread::start` gives.
#[allow(clippy::undocumented_unsafe_blocks)]
#[napi]
impl Queue {
    /// Makes the queue of this thread. Completions are written to `records`, and `deliver` is
    /// called with their number and an array of their payloads.
    #[napi(constructor)]
    pub fn new(
        env: &Env,
        records: Object<'_>,
        deliver: Function<'_, (), ()>,
        has_libuv: bool,
    ) -> Result<Queue> {
        Ok(Queue { thread: JsThread::new(env, &records, &deliver, has_libuv)? })
    }

    /// Delivers the completions that were left to the event loop's next turn.
    #[napi]
    pub fn resume(&self) {
        self.thread.next_turn();
    }

    /// Connects.
    #[napi]
    pub fn connect(&self, connection: Connection, tag: u32) -> Started {
        let options = match options(&connection) {
            Ok(options) => options,
            Err(failure) => return Either::B(failure),
        };
        let queue = self.thread.queue;
        self.thread.start(|operation, detail| unsafe {
            kmb_submit_connect(options.0, queue, u64::from(tag), operation, detail)
        })
    }

    /// Closes a client; it is stale from here on.
    #[napi]
    pub fn close(&self, client: U64, timeout_ms: U64, tag: u32) -> Started {
        let (client, queue) = (handle::<KmbClient>(client), self.thread.queue);
        open_clients::remove(client);
        self.thread.start(|operation, detail| unsafe {
            kmb_submit_close(client, queue, timeout_ms.0, u64::from(tag), operation, detail)
        })
    }

    /// Closes a client that was garbage-collected, in the background.
    #[napi]
    pub fn discard(&self, client: U64) {
        let client = handle::<KmbClient>(client);
        open_clients::remove(client);
        discard(client);
    }

    /// Makes a handle that acts for a person.
    #[napi]
    pub fn acting_for(&self, client: U64, user: String, purpose: String) -> Either<U64, Failure> {
        let mut acting = std::ptr::null_mut();
        let made = call(|detail| unsafe {
            kmb_client_acting_for(
                handle(client),
                user.as_ptr().cast(),
                user.len(),
                purpose.as_ptr().cast(),
                purpose.len(),
                &mut acting,
                detail,
            )
        });
        made.map_or_else(Either::B, |()| Either::A(U64(acting.addr() as u64)))
    }

    /// Closes a handle that acts for a person. That never waits and ends nothing.
    #[napi]
    pub fn acting_close(&self, acting: U64) {
        unsafe { kmb_client_close(handle(acting), 0, std::ptr::null_mut()) };
    }

    /// Cancels an operation; it still completes.
    #[napi]
    pub fn cancel(&self, operation: U64) {
        unsafe { kmb_cancel(operation.0, std::ptr::null_mut()) };
    }

    /// Creates a stream.
    #[napi]
    pub fn create_stream(
        &self,
        client: U64,
        name: String,
        data_class: u8,
        exact_name: bool,
        timeout_ms: U64,
        tag: u32,
    ) -> Started {
        let (text, length) = (name.as_ptr().cast(), name.len());
        let call = deadline(timeout_ms);
        let flags = flag(exact_name, KMB_CREATE_EXACT_NAME);
        start!(self, kmb_submit_stream_create(client, text, length, data_class, flags), call, tag)
    }

    /// Describes a stream, by its name or its id.
    #[napi]
    pub fn stream_info(&self, client: U64, stream: Stream, timeout_ms: U64, tag: u32) -> Started {
        let call = deadline(timeout_ms);
        match stream.name {
            Some(name) => {
                let (text, length) = (name.as_ptr().cast(), name.len());
                start!(self, kmb_submit_stream_by_name(client, text, length), call, tag)
            }
            None => start!(self, kmb_submit_stream_info(client, stream.id), call, tag),
        }
    }
}
