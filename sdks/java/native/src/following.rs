//! What takes a filter or a place: filtered reads, followers and named readers.

use jni_sys::{JNIEnv, jbyteArray, jclass, jint, jintArray, jlong, jlongArray};
use kimberlite_ffi::*;

use crate::calls::options;
use crate::environment::{Env, call_library};

/// A filter, copied out of Java's arrays.
struct Filter {
    text: Vec<u8>,
    /// The prefix's length, the number of types, the classes, then the length of each value.
    shape: Vec<u32>,
}

impl Filter {
    fn new(env: *mut JNIEnv, text: jbyteArray, shape: jintArray) -> Filter {
        let env = Env::new(env);
        Filter { text: env.all_bytes(text), shape: env.all_ints(shape) }
    }

    /// The library's form, which points into this one.
    fn borrowed(&self) -> KmbFilter {
        let (numbers, lens) = self.shape.split_at(3);
        KmbFilter {
            text: self.text.as_ptr().cast(),
            text_len: self.text.len(),
            lens: lens.as_ptr(),
            prefix_len: numbers[0],
            type_count: numbers[1],
            subject_count: lens.len() as u32 - numbers[1],
            data_classes: numbers[2],
        }
    }
}

fn place(position: jlong, stream: jlong, offset: jlong) -> KmbPlace {
    KmbPlace { position: position as u64, stream_id: stream as u64, offset: offset as u64 }
}

/// Calls whose own arguments are a filter and numbers. The library's function takes the first list
/// of expressions before the filter, and the second behind it.
macro_rules! filtered {
    ($($method:ident($($argument:ident),*)
        is $function:ident[$($before:expr),*][$($behind:expr),*];)*) => {$(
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
            text: jbyteArray,
            shape: jintArray,
            $($argument: jlong,)*
        ) -> jlong {
            call_library(|operation, detail| {
                let filter = Filter::new(env, text, shape);
                let call = options(timeout_ms, min_position, flags);
                let (client, queue) = (client as *mut KmbClient, queue as *mut KmbQueue);
                // SAFETY: client and queue are handles, and the filter outlives the call.
                unsafe {
                    $function(
                        client, queue, $($before,)* &filter.borrowed(), $($behind,)* &call,
                        tag as u64, operation, detail,
                    )
                }
            })
        }
    )*};
}

filtered! {
    Java_com_kimberlite_Native_readFiltered(stream, from, max_events, max_bytes)
        is kmb_submit_read_filtered[stream as u64, from as u64]
        [max_events as u64, max_bytes as u64];
    Java_com_kimberlite_Native_subscribeFiltered(stream, from)
        is kmb_submit_subscribe_filtered[stream as u64, from as u64][];
    Java_com_kimberlite_Native_follow(position, stream, offset)
        is kmb_submit_follow[&place(position, stream, offset)][];
}

/// Makes a reader of the events that pass a filter, and returns its handle.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_readerNewFiltered(
    env: *mut JNIEnv,
    _: jclass,
    client: jlong,
    timeout_ms: jlong,
    min_position: jlong,
    flags: jint,
    text: jbyteArray,
    shape: jintArray,
    stream: jlong,
    from_offset: jlong,
    page_events: jlong,
) -> jlong {
    call_library(|reader, detail| {
        let filter = Filter::new(env, text, shape);
        let mut made = std::ptr::null_mut();
        // SAFETY: client is a handle, the filter outlives the call, and the outputs are valid.
        let code = unsafe {
            kmb_reader_new_filtered(
                client as *mut KmbClient,
                stream as u64,
                from_offset as u64,
                &filter.borrowed(),
                page_events as u64,
                &options(timeout_ms, min_position, flags),
                &mut made,
                detail,
            )
        };
        *reader = made as u64;
        code
    })
}

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_namedReaderOpen(
    env: *mut JNIEnv,
    _: jclass,
    client: jlong,
    queue: jlong,
    tag: jlong,
    timeout_ms: jlong,
    min_position: jlong,
    flags: jint,
    text: jbyteArray,
    shape: jintArray,
    name: jbyteArray,
    from_position: jlong,
) -> jlong {
    call_library(|operation, detail| {
        let filter = Filter::new(env, text, shape);
        let name = Env::new(env).all_bytes(name);
        // SAFETY: client and queue are handles, and the name and the filter outlive the call.
        unsafe {
            kmb_submit_named_reader_open(
                client as *mut KmbClient,
                queue as *mut KmbQueue,
                name.as_ptr().cast(),
                name.len(),
                from_position as u64,
                &filter.borrowed(),
                &options(timeout_ms, min_position, flags),
                tag as u64,
                operation,
                detail,
            )
        }
    })
}

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_namedReaderCommit(
    _: *mut JNIEnv,
    _: jclass,
    subscription: jlong,
    queue: jlong,
    tag: jlong,
    timeout_ms: jlong,
    position: jlong,
    stream: jlong,
    offset: jlong,
) -> jlong {
    // SAFETY: subscription and queue are handles, and the outputs are valid.
    call_library(|operation, detail| unsafe {
        kmb_submit_named_reader_commit(
            subscription as *mut KmbSubscription,
            queue as *mut KmbQueue,
            &place(position, stream, offset),
            &options(timeout_ms, 0, 0),
            tag as u64,
            operation,
            detail,
        )
    })
}

/// A subscription's position, stream and offset go to `out`.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_subscriptionPlace(
    env: *mut JNIEnv,
    _: jclass,
    subscription: jlong,
    out: jlongArray,
) -> jlong {
    call_library(|_, detail| {
        let (subscription, mut found) = (subscription as *mut KmbSubscription, place(0, 0, 0));
        // SAFETY: subscription is a handle, and the outputs are valid.
        let code = unsafe { kmb_subscription_place(subscription, &mut found, detail) };
        Env::new(env).put_longs(out, &[found.position, found.stream_id, found.offset]);
        code
    })
}
