//! Conversions that need no client.

use jni_sys::{JNIEnv, jbyteArray, jclass, jint, jlong, jlongArray};
use kimberlite_ffi::{kmb_cells_to_times, kmb_mask_sql};

use crate::environment::{Env, call_library};

/// Replaces the cells of one column with times: `times` starts with their values, and receives two
/// numbers for each.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_cellsToTimes(
    env: *mut JNIEnv,
    _: jclass,
    types: jbyteArray,
    heap: jbyteArray,
    heap_len: jint,
    name: jbyteArray,
    times: jlongArray,
) -> jlong {
    call_library(|_, detail| {
        let env = Env::new(env);
        let (types, name) = (env.all_bytes(types), env.all_bytes(name));
        let (values, heap) = (env.longs(times, types.len()), env.bytes(heap, heap_len as usize));
        let mut out = vec![0u64; 2 * types.len()];
        // SAFETY: the arrays have these lengths.
        let code = unsafe {
            kmb_cells_to_times(
                types.as_ptr(),
                values.as_ptr(),
                types.len(),
                1,
                heap.as_ptr(),
                heap.len(),
                0,
                name.as_ptr().cast(),
                name.len(),
                out.as_mut_ptr().cast(),
                detail,
            )
        };
        env.put_longs(times, &out);
        code
    })
}

/// Masks a statement in place, and returns its new length.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_maskSql(
    env: *mut JNIEnv,
    _: jclass,
    sql: jbyteArray,
) -> jlong {
    call_library(|result, detail| {
        let env = Env::new(env);
        let (mut bytes, mut len) = (env.all_bytes(sql), 0);
        let buffer = bytes.as_mut_ptr();
        // SAFETY: the buffer has this length, and may be both input and output.
        let code =
            unsafe { kmb_mask_sql(buffer.cast(), bytes.len(), buffer, &raw mut len, detail) };
        env.put_bytes(sql, &bytes[..len]);
        *result = len as u64;
        code
    })
}
