//! The functions of the Java virtual machine that this crate needs, and the boundary for panics.

use std::panic::{AssertUnwindSafe, catch_unwind};

use jni_sys::{JNIEnv, jbyteArray, jint, jintArray, jlong, jlongArray};
use kimberlite_ffi::{KMB_OK, KmbDetail, KmbError};

/// Returned for a failure without a detail: neither an operation's id nor an address.
const FAILED: jlong = jlong::MIN;

/// The virtual machine, as a native method sees it.
#[derive(Clone, Copy)]
pub struct Env(pub *mut JNIEnv);

/// Calls a function of the virtual machine.
macro_rules! java {
    ($env:expr, $function:ident $(, $argument:expr)*) => {
        // SAFETY: the pointer is the one that the virtual machine gave to the native method that
        // runs, every function of version 1.4 is there since Java 1.4, and the arguments are
        // references that it gave and pointers to memory of the given length.
        unsafe { ((**$env.0).v1_4.$function)($env.0 $(, $argument)*) }
    };
}
pub(crate) use java;

impl Env {
    /// From the pointer that a native method got.
    pub fn new(env: *mut JNIEnv) -> Env {
        Env(env)
    }

    /// A copy of the first `length` bytes of an array; the array must have them.
    pub fn bytes(self, array: jbyteArray, length: usize) -> Vec<u8> {
        let mut bytes = Vec::<u8>::with_capacity(length);
        if length > 0 {
            java!(self, GetByteArrayRegion, array, 0, length as jint, bytes.as_mut_ptr().cast());
            // SAFETY: the call filled them. If it could not, an exception is pending, and the bytes
            // only reach a call whose result Java never gets.
            unsafe { bytes.set_len(length) };
        }
        bytes
    }

    /// A copy of a whole array.
    pub fn all_bytes(self, array: jbyteArray) -> Vec<u8> {
        if array.is_null() {
            return Vec::new();
        }
        let length = java!(self, GetArrayLength, array);
        self.bytes(array, length as usize)
    }

    /// A copy of a whole array, which must not be null.
    pub fn all_ints(self, array: jintArray) -> Vec<u32> {
        let length = java!(self, GetArrayLength, array);
        let mut ints = vec![0u32; length as usize];
        java!(self, GetIntArrayRegion, array, 0, length, ints.as_mut_ptr().cast());
        ints
    }

    /// A copy of the first `length` elements; the array must have them.
    pub fn longs(self, array: jlongArray, length: usize) -> Vec<u64> {
        let mut longs = vec![0u64; length];
        java!(self, GetLongArrayRegion, array, 0, length as jint, longs.as_mut_ptr().cast());
        longs
    }

    /// A copy of a whole array, which must not be null.
    pub fn all_longs(self, array: jlongArray) -> Vec<u64> {
        self.longs(array, java!(self, GetArrayLength, array) as usize)
    }

    /// Writes to the beginning of an array.
    pub fn put_longs(self, array: jlongArray, values: &[u64]) {
        java!(self, SetLongArrayRegion, array, 0, values.len() as jint, values.as_ptr().cast());
    }

    /// Writes to the beginning of an array.
    pub fn put_ints(self, array: jintArray, values: &[u32]) {
        java!(self, SetIntArrayRegion, array, 0, values.len() as jint, values.as_ptr().cast());
    }

    /// Writes to the beginning of an array.
    pub fn put_bytes(self, array: jbyteArray, values: &[u8]) {
        java!(self, SetByteArrayRegion, array, 0, values.len() as jint, values.as_ptr().cast());
    }

    /// A new array; null, with an OutOfMemoryError pending, if there is no memory for it.
    pub fn new_bytes(self, values: &[u8]) -> jbyteArray {
        let array = java!(self, NewByteArray, values.len() as jint);
        if !array.is_null() {
            self.put_bytes(array, values);
        }
        array
    }
}

/// Runs the body of a native method. A panic must not reach the virtual machine; it gives `failed`.
pub fn guard<T>(failed: T, run: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or(failed)
}

/// Calls a function of the C ABI. Returns what it puts into its first argument, such as an
/// operation's id, or the negated address of the error's detail.
pub fn call_library(call: impl FnOnce(&mut u64, &mut *mut KmbDetail) -> KmbError) -> jlong {
    guard(FAILED, || {
        let (mut operation, mut detail) = (0, std::ptr::null_mut());
        if call(&mut operation, &mut detail) == KMB_OK {
            operation as jlong
        } else if detail.is_null() {
            FAILED
        } else {
            -(detail as jlong)
        }
    })
}

/// The elements of an array in a result of the library; its pointer may be NULL if it is empty.
///
/// # Safety
/// Where the length is not 0, the pointer must be valid for it as long as the slice is used.
pub unsafe fn slice_of<'a, T>(pointer: *const T, length: usize) -> &'a [T] {
    if length == 0 {
        return &[];
    }
    // SAFETY: the caller's promise.
    unsafe { std::slice::from_raw_parts(pointer, length) }
}
