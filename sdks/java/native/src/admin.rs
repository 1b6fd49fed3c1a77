//! Passes the encoded arguments and results of administrative calls through.

use jni_sys::{JNIEnv, jbyteArray, jclass, jint, jlong};
use kimberlite_ffi::{
    KmbClient, KmbQueue, KmbRecord, kmb_invoke_offline, kmb_record_free, kmb_submit_invoke,
};

use crate::calls::options;
use crate::environment::{Env, call_library, guard, slice_of};

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_invoke(
    env: *mut JNIEnv,
    _: jclass,
    client: jlong,
    queue: jlong,
    tag: jlong,
    timeout_ms: jlong,
    min_position: jlong,
    flags: jint,
    number: jint,
    arguments: jbyteArray,
) -> jlong {
    call_library(|id, detail| {
        let arguments = Env::new(env).all_bytes(arguments);
        let (number, data, length) = (number as u32, arguments.as_ptr(), arguments.len());
        let (call, tag) = (options(timeout_ms, min_position, flags), tag as u64);
        let (client, queue) = (client as *mut KmbClient, queue as *mut KmbQueue);
        // SAFETY: client and queue are handles, and the arguments have that length.
        unsafe { kmb_submit_invoke(client, queue, number, data, length, &call, tag, id, detail) }
    })
}

/// Returns the address of the result.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_invokeOffline(
    env: *mut JNIEnv,
    _: jclass,
    number: jint,
    arguments: jbyteArray,
) -> jlong {
    call_library(|address, detail| {
        let arguments = Env::new(env).all_bytes(arguments);
        let (data, length, mut record) =
            (arguments.as_ptr(), arguments.len(), std::ptr::null_mut());
        // SAFETY: the arguments have that length, and the outputs are valid.
        let code = unsafe { kmb_invoke_offline(number as u32, data, length, &mut record, detail) };
        *address = record as u64;
        code
    })
}

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_recordBytes(
    env: *mut JNIEnv,
    _: jclass,
    record: jlong,
) -> jbyteArray {
    // SAFETY: Java passes a record that is not freed yet.
    guard(std::ptr::null_mut(), || unsafe {
        let record = &*(record as *const KmbRecord);
        Env::new(env).new_bytes(slice_of(record.data, record.data_len))
    })
}

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_recordFree(
    _: *mut JNIEnv,
    _: jclass,
    record: jlong,
) {
    // SAFETY: Java passes each record once.
    unsafe { kmb_record_free(record as *mut KmbRecord) }
}
