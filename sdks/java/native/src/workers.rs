//! What a member of a worker group needs in addition to its subscription.

use jni_sys::{JNIEnv, jbyteArray, jclass, jint, jlong};
use kimberlite_ffi::*;

use crate::calls::options;
use crate::environment::{Env, call_library};

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_subscriptionSettle(
    env: *mut JNIEnv,
    _: jclass,
    worker: jlong,
    outcome: jint,
    error_type: jbyteArray,
) -> jlong {
    call_library(|_, detail| {
        let bytes = Env::new(env).all_bytes(error_type);
        let text = if error_type.is_null() { std::ptr::null() } else { bytes.as_ptr().cast() };
        // SAFETY: worker is a handle, and the text outlives the call.
        unsafe {
            kmb_subscription_settle_with(
                worker as *mut KmbSubscription,
                outcome as u32,
                text,
                bytes.len(),
                detail,
            )
        }
    })
}

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_subscriptionNextInPage(
    _: *mut JNIEnv,
    _: jclass,
    worker: jlong,
) -> jlong {
    call_library(|result, detail| {
        let mut index = 0_usize;
        // SAFETY: worker is a handle, and the outputs are valid.
        let error = unsafe {
            kmb_subscription_next_in_page(worker as *mut KmbSubscription, &raw mut index, detail)
        };
        *result = index as u64;
        error
    })
}

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_subscriptionLeave(
    _: *mut JNIEnv,
    _: jclass,
    worker: jlong,
    queue: jlong,
    tag: jlong,
) -> jlong {
    // SAFETY: worker and queue are handles, and the outputs are valid.
    call_library(|operation, detail| unsafe {
        kmb_submit_subscription_leave(
            worker as *mut KmbSubscription,
            queue as *mut KmbQueue,
            &options(0, 0, 0),
            tag as u64,
            operation,
            detail,
        )
    })
}
