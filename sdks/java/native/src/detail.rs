//! Errors.

use jni_sys::{JNIEnv, jbyteArray, jclass, jlong, jlongArray};
use kimberlite_ffi::{KmbDetail, kmb_detail_free, kmb_detail_reason, kmb_detail_stream_id};

use crate::environment::{Env, guard, slice_of};

/// Reads a detail's numbers into `out`, frees it, and gives its message.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_detail(
    env: *mut JNIEnv,
    _class: jclass,
    detail: jlong,
    out: jlongArray,
) -> jbyteArray {
    guard(std::ptr::null_mut(), || {
        let env = Env::new(env);
        let pointer = detail as *mut KmbDetail;
        // SAFETY: Java gives an address that a failure gave, once.
        let detail = unsafe { &*pointer };
        let numbers = [
            u64::from(detail.code),
            u64::from(detail.flags),
            u64::from(detail.retry_after_ms),
            detail.value,
            detail.key_producer_id,
            detail.key_sequence,
            // SAFETY: the detail is not freed yet.
            unsafe { kmb_detail_stream_id(pointer) },
            // SAFETY: as above.
            u64::from(unsafe { kmb_detail_reason(pointer) }),
        ];
        env.put_longs(out, &numbers);
        // SAFETY: the message is that long.
        let message = env.new_bytes(unsafe { slice_of(detail.message.cast(), detail.message_len) });
        // SAFETY: it is not used after this.
        unsafe { kmb_detail_free(pointer) };
        message
    })
}
