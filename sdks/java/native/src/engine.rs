//! Lets Java supply the engine library, which it extracts from the jar.

use jni_sys::{JNIEnv, jboolean, jbyteArray, jclass, jlong};
use kimberlite_ffi::{kmb_engine_is_needed, kmb_engine_load};

use crate::environment::{Env, call_library, guard};

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_engineIsNeeded(
    env: *mut JNIEnv,
    _: jclass,
    address: jbyteArray,
) -> jboolean {
    guard(false, || {
        let address = Env::new(env).all_bytes(address);
        // SAFETY: the text has its length.
        unsafe { kmb_engine_is_needed(address.as_ptr().cast(), address.len()) }
    })
}

#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_engineLoad(
    env: *mut JNIEnv,
    _: jclass,
    path: jbyteArray,
) -> jlong {
    call_library(|_, detail| {
        let path = Env::new(env).all_bytes(path);
        // SAFETY: the text has its length.
        unsafe { kmb_engine_load(path.as_ptr().cast(), path.len(), detail) }
    })
}
