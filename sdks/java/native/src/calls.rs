//! The operations other than appends. Each is submitted to a queue, unless it never waits.
//!
//! Every call of a client begins with the same arguments: the client, the queue, the tag, and the
//! options of a call.

use jni_sys::{JNIEnv, jbyteArray, jclass, jint, jlong, jlongArray};
use kimberlite_ffi::*;

use crate::environment::{Env, call_library};

pub(crate) fn options(timeout_ms: jlong, min_position: jlong, flags: jint) -> KmbCallOptions {
    KmbCallOptions {
        timeout_ms: timeout_ms as u64,
        min_position: min_position as u64,
        flags: flags as u32,
        reserved: 0,
        reserved_2: 0,
    }
}

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_streamInfo(
    _: *mut JNIEnv,
    _: jclass,
    client: jlong,
    queue: jlong,
    tag: jlong,
    timeout_ms: jlong,
    min_position: jlong,
    flags: jint,
    stream: jlong,
) -> jlong {
    call_library(|operation, detail| {
        let call = options(timeout_ms, min_position, flags);
        let (client, queue) = (client as *mut KmbClient, queue as *mut KmbQueue);
        // SAFETY: client and queue are handles, and the outputs are valid.
        unsafe {
            kmb_submit_stream_info(
                client,
                queue,
                stream as u64,
                &call,
                tag as u64,
                operation,
                detail,
            )
        }
    })
}

/// Calls of a client, cursor, reader or subscription, or of the options that a client is made from.
macro_rules! steps {
    ($($method:ident($handle:ty $(, $argument:ident)*) is $function:ident;)*) => {$(
        #[unsafe(no_mangle)]
        pub extern "system" fn $method(
            _: *mut JNIEnv,
            _: jclass,
            handle: jlong,
            queue: jlong,
            tag: jlong,
            $($argument: jlong,)*
        ) -> jlong {
            call_library(|operation, detail| {
                let (handle, queue) = (handle as *mut $handle, queue as *mut KmbQueue);
                // SAFETY: both are handles, and the outputs are valid.
                unsafe {
                    $function(handle, queue, $($argument as u64,)* tag as u64, operation, detail)
                }
            })
        }
    )*};
}

steps! {
    Java_com_kimberlite_Native_connect(KmbOptions) is kmb_submit_connect;
    Java_com_kimberlite_Native_close(KmbClient, timeout_ms) is kmb_submit_close;
    Java_com_kimberlite_Native_cursorNext(KmbCursor) is kmb_submit_cursor_next;
    Java_com_kimberlite_Native_readerNext(KmbReader) is kmb_submit_reader_next;
    Java_com_kimberlite_Native_subscriptionWait(KmbSubscription, ticket, timeout_ms)
        is kmb_submit_subscription_wait;
}

/// Closes what a client opened. This never waits, and a second close is harmless.
macro_rules! closes {
    ($($method:ident($handle:ty) is $function:ident;)*) => {$(
        #[unsafe(no_mangle)]
        pub extern "system" fn $method(_: *mut JNIEnv, _: jclass, handle: jlong) {
            // SAFETY: it is a handle.
            unsafe { $function(handle as *mut $handle, std::ptr::null_mut()) };
        }
    )*};
}

closes! {
    Java_com_kimberlite_Native_cursorClose(KmbCursor) is kmb_cursor_close;
    Java_com_kimberlite_Native_readerClose(KmbReader) is kmb_reader_close;
    Java_com_kimberlite_Native_subscriptionClose(KmbSubscription) is kmb_subscription_close;
}

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_createStream(
    env: *mut JNIEnv,
    _: jclass,
    client: jlong,
    queue: jlong,
    tag: jlong,
    timeout_ms: jlong,
    min_position: jlong,
    flags: jint,
    name: jbyteArray,
    data_class: jint,
    create_flags: jint,
) -> jlong {
    call_library(|operation, detail| {
        let name = Env::new(env).all_bytes(name);
        let call = options(timeout_ms, min_position, flags);
        // SAFETY: client and queue are handles, and the text has its length.
        unsafe {
            kmb_submit_stream_create(
                client as *mut KmbClient,
                queue as *mut KmbQueue,
                name.as_ptr().cast(),
                name.len(),
                data_class as u8,
                create_flags as u32,
                &call,
                tag as u64,
                operation,
                detail,
            )
        }
    })
}

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_streamByName(
    env: *mut JNIEnv,
    _: jclass,
    client: jlong,
    queue: jlong,
    tag: jlong,
    timeout_ms: jlong,
    min_position: jlong,
    flags: jint,
    name: jbyteArray,
) -> jlong {
    call_library(|operation, detail| {
        let name = Env::new(env).all_bytes(name);
        let call = options(timeout_ms, min_position, flags);
        // SAFETY: client and queue are handles, and the text has its length.
        unsafe {
            kmb_submit_stream_by_name(
                client as *mut KmbClient,
                queue as *mut KmbQueue,
                name.as_ptr().cast(),
                name.len(),
                &call,
                tag as u64,
                operation,
                detail,
            )
        }
    })
}

/// Makes a client that acts for a person, and returns its handle.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_actingFor(
    env: *mut JNIEnv,
    _: jclass,
    client: jlong,
    user: jbyteArray,
    purpose: jbyteArray,
) -> jlong {
    call_library(|acting, detail| {
        let env = Env::new(env);
        let (user, purpose) = (env.all_bytes(user), env.all_bytes(purpose));
        let mut made = std::ptr::null_mut();
        // SAFETY: client is a handle, each text has its length, and the outputs are valid.
        let code = unsafe {
            kmb_client_acting_for(
                client as *mut KmbClient,
                user.as_ptr().cast(),
                user.len(),
                purpose.as_ptr().cast(),
                purpose.len(),
                &mut made,
                detail,
            )
        };
        *acting = made as u64;
        code
    })
}

/// Closes a client that acts for a person, which never waits.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_actingClose(
    _: *mut JNIEnv,
    _: jclass,
    client: jlong,
) {
    // SAFETY: client is a handle.
    unsafe { kmb_client_close(client as *mut KmbClient, 0, std::ptr::null_mut()) };
}

/// Parameters, packed like the cells of a result: a type and a value for each, and a heap.
struct Params {
    rows: Vec<KmbQueryParam>,
    _heap: Vec<u8>,
}

impl Params {
    fn new(env: Env, types: jbyteArray, values: jlongArray, heap: jbyteArray) -> Params {
        let types = env.all_bytes(types);
        let values = env.longs(values, types.len());
        let heap = env.all_bytes(heap);
        let row = |(kind, value): (&u8, &u64)| {
            let kind = KmbParamType::from(*kind);
            let value = match kind {
                KMB_PARAM_BYTES
                | KMB_PARAM_TEXT
                | KMB_PARAM_NAME
                | KMB_PARAM_LABEL
                | KMB_PARAM_DURATION
                | KMB_PARAM_TIME_OF_DAY => {
                    let length = *value as u32 as usize;
                    let start = (*value >> KMB_CELL_OFFSET_SHIFT) as usize;
                    let bytes = heap.get(start..).and_then(|rest| rest.get(..length));
                    let bytes = bytes.unwrap_or_default();
                    KmbParamValue { bytes: KmbBytes { data: bytes.as_ptr(), len: bytes.len() } }
                }
                KMB_PARAM_FLOAT64 => KmbParamValue { f64: f64::from_bits(*value) },
                KMB_PARAM_BOOL => KmbParamValue { boolean: *value != 0 },
                _ => KmbParamValue { i64: *value as i64 },
            };
            KmbQueryParam { r#type: kind, value }
        };
        Params { rows: types.iter().zip(&values).map(row).collect(), _heap: heap }
    }
}

/// Both kinds of query, which take the same arguments.
macro_rules! queries {
    ($($method:ident is $function:ident;)*) => {$(
        #[unsafe(no_mangle)]
        pub extern "system" fn $method(
            env: *mut JNIEnv,
            _: jclass,
            client: jlong,
            queue: jlong,
            tag: jlong,
            timeout_ms: jlong,
            min_position: jlong,
            flags: jint,
            sql: jbyteArray,
            types: jbyteArray,
            values: jlongArray,
            heap: jbyteArray,
            at_kind: jint,
            at: jlong,
        ) -> jlong {
            call_library(|operation, detail| {
                let env = Env::new(env);
                let sql = env.all_bytes(sql);
                let params = Params::new(env, types, values, heap);
                let call = options(timeout_ms, min_position, flags);
                // SAFETY: client and queue are handles, the text has its length, and the parameters
                // point into their heap.
                unsafe {
                    $function(
                        client as *mut KmbClient,
                        queue as *mut KmbQueue,
                        sql.as_ptr().cast(),
                        sql.len(),
                        params.rows.as_ptr(),
                        params.rows.len(),
                        at_kind as u8,
                        at as u64,
                        &call,
                        tag as u64,
                        operation,
                        detail,
                    )
                }
            })
        }
    )*};
}

queries! {
    Java_com_kimberlite_Native_query is kmb_submit_query;
    Java_com_kimberlite_Native_queryCursor is kmb_submit_query_cursor;
}
