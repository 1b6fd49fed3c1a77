//! Reads, subscriptions and named readers.

use jni_sys::{JNIEnv, jbyteArray, jclass, jint, jintArray, jlong, jlongArray};
use kimberlite_ffi::*;

use crate::calls::options;
use crate::environment::{Env, call_library};
use crate::optional_text::OptionalText;

/// A filter, copied out of Java's arrays.
struct Filter {
    text: Vec<u8>,
    /// The prefix's length, the number of types, the classes, then the length of each value.
    shape: Vec<u32>,
}

impl Filter {
    /// Null arrays mean no filter.
    fn new(env: Env, text: jbyteArray, shape: jintArray) -> Option<Filter> {
        (!shape.is_null()).then(|| Filter { text: env.all_bytes(text), shape: env.all_ints(shape) })
    }

    /// The library's form, which points into this one.
    fn borrowed(&self) -> KmbFilter {
        let (numbers, lens) = self.shape.split_at(3);
        KmbFilter {
            text: self.text.as_ptr().cast(),
            text_len: self.text.len(),
            lens: if lens.is_empty() { std::ptr::null() } else { lens.as_ptr() },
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

fn pointer<T>(value: Option<&T>) -> *const T {
    value.map_or(std::ptr::null(), std::ptr::from_ref)
}

/// `packed` has the offset, the two page limits and the generated options. The result points to the
/// name and the filter.
fn read_options(
    env: Env,
    name: &OptionalText,
    packed: jlongArray,
    filter: Option<&KmbFilter>,
) -> KmbReadOptions {
    let numbers = env.all_longs(packed);
    let (stream_name, stream_name_len) = name.raw();
    KmbReadOptions {
        stream_name,
        stream_name_len,
        from_offset: numbers[0],
        max_events: numbers[1],
        max_bytes: numbers[2],
        filter: pointer(filter),
        ..KmbReadOptions::from_packed(numbers[3] as u32, numbers[4..].iter().copied())
    }
}

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_read(
    env: *mut JNIEnv,
    _: jclass,
    client: jlong,
    queue: jlong,
    tag: jlong,
    timeout_ms: jlong,
    min_position: jlong,
    flags: jint,
    stream: jlong,
    name: jbyteArray,
    packed: jlongArray,
    text: jbyteArray,
    shape: jintArray,
) -> jlong {
    call_library(|operation, detail| {
        let env = Env::new(env);
        let name = OptionalText::new(env, name);
        let filter = Filter::new(env, text, shape);
        let filter = filter.as_ref().map(Filter::borrowed);
        // SAFETY: client and queue are handles, and the name and the filter outlive the call.
        unsafe {
            kmb_submit_stream_read(
                client as *mut KmbClient,
                queue as *mut KmbQueue,
                stream as u64,
                &read_options(env, &name, packed, filter.as_ref()),
                &options(timeout_ms, min_position, flags),
                tag as u64,
                operation,
                detail,
            )
        }
    })
}

/// Opens a page reader and returns its handle.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_readerOpen(
    env: *mut JNIEnv,
    _: jclass,
    client: jlong,
    timeout_ms: jlong,
    min_position: jlong,
    flags: jint,
    stream: jlong,
    name: jbyteArray,
    packed: jlongArray,
    text: jbyteArray,
    shape: jintArray,
) -> jlong {
    call_library(|reader, detail| {
        let env = Env::new(env);
        let name = OptionalText::new(env, name);
        let filter = Filter::new(env, text, shape);
        let filter = filter.as_ref().map(Filter::borrowed);
        let mut opened = std::ptr::null_mut();
        // SAFETY: client is a handle, the options outlive the call, and the outputs are valid.
        let code = unsafe {
            kmb_reader_open(
                client as *mut KmbClient,
                stream as u64,
                &read_options(env, &name, packed, filter.as_ref()),
                &options(timeout_ms, min_position, flags),
                &mut opened,
                detail,
            )
        };
        *reader = opened as u64;
        code
    })
}

/// `packed` has the scope flag, the stream, the offset, the three numbers of a place and the
/// generated options. `name` is null except for a named reader.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_subscribe(
    env: *mut JNIEnv,
    _: jclass,
    client: jlong,
    queue: jlong,
    tag: jlong,
    timeout_ms: jlong,
    min_position: jlong,
    flags: jint,
    packed: jlongArray,
    text: jbyteArray,
    shape: jintArray,
    name: jbyteArray,
    stream: jbyteArray,
) -> jlong {
    call_library(|operation, detail| {
        let env = Env::new(env);
        let name = OptionalText::new(env, name);
        let filter = Filter::new(env, text, shape);
        let filter = filter.as_ref().map(Filter::borrowed);
        let (numbers, (name, name_len)) = (env.all_longs(packed), name.raw());
        let from = KmbPlace { position: numbers[3], stream_id: numbers[4], offset: numbers[5] };
        let stream = OptionalText::new(env, stream);
        let (stream_name, stream_name_len) = stream.raw();
        let option_flags = (numbers[0] | numbers[6]) as u32;
        let subscribe = KmbSubscribeOptions {
            stream_id: numbers[1],
            from_offset: numbers[2],
            from: &from,
            filter: pointer(filter.as_ref()),
            name,
            name_len,
            stream_name,
            stream_name_len,
            ..KmbSubscribeOptions::from_packed(option_flags, numbers[7..].iter().copied())
        };
        // SAFETY: client and queue are handles, and what the options point to outlives the call.
        unsafe {
            kmb_submit_subscription_open(
                client as *mut KmbClient,
                queue as *mut KmbQueue,
                &subscribe,
                &options(timeout_ms, min_position, flags),
                tag as u64,
                operation,
                detail,
            )
        }
    })
}

/// Returns the address of the next page, or 0. The delivery's action, state, ticket and validity go
/// to `out`.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_subscriptionPoll(
    env: *mut JNIEnv,
    _: jclass,
    subscription: jlong,
    flags: jint,
    out: jlongArray,
) -> jlong {
    call_library(|page_out, detail| {
        let subscription = subscription as *mut KmbSubscription;
        let (mut delivery, mut page) = (std::mem::MaybeUninit::uninit(), std::ptr::null_mut());
        // SAFETY: subscription is a handle, and the outputs are valid.
        let code = unsafe {
            kmb_subscription_poll(
                subscription,
                flags as u32,
                delivery.as_mut_ptr(),
                &mut page,
                detail,
            )
        };
        if code == KMB_OK {
            // SAFETY: a success fills the delivery.
            let KmbDelivery { action, state, ticket, valid_ms, .. } =
                unsafe { delivery.assume_init() };
            Env::new(env).put_longs(out, &[action.into(), state.into(), ticket, valid_ms]);
            *page_out = page as u64;
        }
        code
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
