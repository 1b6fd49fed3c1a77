//! Results of operations. Each is read in one or two steps: first the sizes, with which Java makes
//! the arrays, then the contents. `Native.discard` frees a result.

use jni_sys::{JNIEnv, jbyteArray, jclass, jint, jintArray, jlong, jlongArray, jobject};
use kimberlite_ffi::*;

use crate::environment::{Env, call_library, guard, java, slice_of};

/// A page's numbers: events, first offset, bytes, next offset, the stream's end, position, and the
/// addresses of its columns data, ends and timestamps. Then those of its attributes: their set,
/// their bytes, and the addresses of their data and ends. Then those of its origins: their events,
/// their sources and the bytes of their texts.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_pageNumbers(
    env: *mut JNIEnv,
    _: jclass,
    page: jlong,
    out: jlongArray,
) -> jlong {
    call_library(|_, detail| {
        let page = page as *const KmbPage;
        // SAFETY: Java gives a page that was not freed yet.
        let origins = match unsafe { origins(page, detail) } {
            Ok(origins) => origins,
            Err(code) => return code,
        };
        // SAFETY: as above.
        let (page, attributes) = match unsafe { (&*page, attributes(page, detail)) } {
            (page, Ok(attributes)) => (page, attributes),
            (_, Err(code)) => return code,
        };
        let numbers = [
            page.count as u64,
            page.first_offset,
            page.data_len as u64,
            page.next_offset,
            page.end_offset,
            page.position,
            page.data as u64,
            page.ends as u64,
            page.timestamps as u64,
            u64::from(attributes.attributes),
            attributes.data_len as u64,
            attributes.data as u64,
            attributes.ends as u64,
            origins.count as u64,
            origins.source_count as u64,
            origins.text_len as u64,
        ];
        Env::new(env).put_longs(out, &numbers);
        KMB_OK
    })
}

/// # Safety
/// The page must not be freed yet.
unsafe fn attributes(
    page: *const KmbPage,
    detail: &mut *mut KmbDetail,
) -> Result<KmbAttributes, KmbError> {
    let mut attributes = std::mem::MaybeUninit::uninit();
    // SAFETY: the caller's promise; a success fills the attributes.
    unsafe {
        match kmb_page_attributes(page, attributes.as_mut_ptr(), detail) {
            KMB_OK => Ok(attributes.assume_init()),
            code => Err(code),
        }
    }
}

/// Copies the columns of a page's attributes.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_pageAttributes(
    env: *mut JNIEnv,
    _: jclass,
    page: jlong,
    data: jbyteArray,
    ends: jintArray,
) -> jlong {
    call_library(|_, detail| {
        let (env, page) = (Env::new(env), page as *const KmbPage);
        // SAFETY: Java gives a page that was not freed yet, whose columns are as long as it says.
        unsafe {
            match attributes(page, detail) {
                Err(code) => code,
                Ok(found) => {
                    let count = (*page).count * found.columns as usize;
                    env.put_bytes(data, slice_of(found.data, found.data_len));
                    env.put_ints(ends, slice_of(found.ends, count));
                    KMB_OK
                }
            }
        }
    })
}

/// # Safety
/// The page must not be freed yet.
unsafe fn origins(
    page: *const KmbPage,
    detail: &mut *mut KmbDetail,
) -> Result<KmbOrigins, KmbError> {
    let mut origins = std::mem::MaybeUninit::uninit();
    // SAFETY: the caller's promise; a success fills the origins.
    unsafe {
        match kmb_page_origins(page, origins.as_mut_ptr(), detail) {
            KMB_OK => Ok(origins.assume_init()),
            code => Err(code),
        }
    }
}

/// Copies the columns that say where a page's events are and who wrote them.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_pageOrigins(
    env: *mut JNIEnv,
    _: jclass,
    page: jlong,
    offsets: jlongArray,
    positions: jlongArray,
    sources: jintArray,
    stream_ids: jlongArray,
    text: jbyteArray,
    text_ends: jintArray,
) -> jlong {
    const TEXTS_OF_A_SOURCE: usize = 4;
    call_library(|_, detail| {
        let env = Env::new(env);
        // SAFETY: Java gives a page that was not freed yet, whose columns are as long as it says.
        unsafe {
            match origins(page as *const KmbPage, detail) {
                Err(code) => code,
                Ok(found) => {
                    let texts = found.source_count * TEXTS_OF_A_SOURCE;
                    env.put_longs(offsets, slice_of(found.offsets, found.count));
                    env.put_longs(positions, slice_of(found.positions, found.count));
                    env.put_ints(sources, slice_of(found.sources, found.count));
                    env.put_longs(stream_ids, slice_of(found.stream_ids, found.source_count));
                    env.put_bytes(text, slice_of(found.text, found.text_len));
                    env.put_ints(text_ends, slice_of(found.text_ends, texts));
                    KMB_OK
                }
            }
        }
    })
}

/// Frees a page that no completion gave.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_pageFree(_: *mut JNIEnv, _: jclass, page: jlong) {
    // SAFETY: Java gives a page that was not freed yet, once.
    unsafe { kmb_page_free(page as *mut KmbPage) };
}

/// A direct buffer for a column of a page, which Java frees after the buffer is collected.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_buffer(
    env: *mut JNIEnv,
    _: jclass,
    address: jlong,
    bytes: jlong,
) -> jobject {
    java!(Env::new(env), NewDirectByteBuffer, address as *mut std::ffi::c_void, bytes)
}

/// Copies a page's columns.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_pageColumns(
    env: *mut JNIEnv,
    _: jclass,
    page: jlong,
    data: jbyteArray,
    ends: jintArray,
    timestamps: jlongArray,
) {
    guard((), || {
        let env = Env::new(env);
        // SAFETY: Java gives a page that was not freed yet, whose columns are as long as it says.
        unsafe {
            let page = &*(page as *const KmbPage);
            env.put_bytes(data, slice_of(page.data, page.data_len));
            env.put_ints(ends, slice_of(page.ends, page.count));
            env.put_longs(timestamps, slice_of(page.timestamps, page.count));
        }
    });
}

/// The numbers of a query's result: rows, columns, bytes of the heap and position.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_result(
    env: *mut JNIEnv,
    _: jclass,
    result: jlong,
    out: jlongArray,
) -> jlong {
    call_library(|_, detail| {
        let result = result as *const KmbQueryResult;
        let mut position = 0;
        // SAFETY: Java gives a result that was not freed yet, and the outputs are valid.
        unsafe {
            let code = kmb_query_result_position(result, &mut position, detail);
            if code != KMB_OK {
                return code;
            }
            match cells(result, detail) {
                Err(code) => code,
                Ok(cells) => {
                    let (rows, columns) = (cells.row_count as u64, cells.column_count as u64);
                    let numbers = [rows, columns, cells.heap_len as u64, position];
                    Env::new(env).put_longs(out, &numbers);
                    KMB_OK
                }
            }
        }
    })
}

/// # Safety
/// The result must not be freed yet.
unsafe fn cells(
    result: *const KmbQueryResult,
    detail: &mut *mut KmbDetail,
) -> Result<KmbCells, KmbError> {
    let mut cells = std::mem::MaybeUninit::uninit();
    // SAFETY: the caller's promise; a success fills the cells.
    unsafe {
        match kmb_query_result_cells(result, cells.as_mut_ptr(), detail) {
            KMB_OK => Ok(cells.assume_init()),
            code => Err(code),
        }
    }
}

/// A column's name if `which` is 0, else its declared type; null if there is no such column.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_resultColumn(
    env: *mut JNIEnv,
    _: jclass,
    result: jlong,
    column: jint,
    which: jint,
) -> jbyteArray {
    guard(std::ptr::null_mut(), || {
        let read =
            if which == 0 { kmb_query_result_column_name } else { kmb_query_result_column_type };
        let (mut text, mut length) = (std::ptr::null(), 0);
        let result = result as *const KmbQueryResult;
        let none = std::ptr::null_mut();
        // SAFETY: Java gives a result that was not freed yet; the text has its length.
        unsafe {
            match read(result, column as usize, &mut text, &mut length, none) {
                KMB_OK => Env::new(env).new_bytes(slice_of(text.cast(), length)),
                _ => std::ptr::null_mut(),
            }
        }
    })
}

/// Copies every cell.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_resultCells(
    env: *mut JNIEnv,
    _: jclass,
    result: jlong,
    types: jbyteArray,
    values: jlongArray,
    heap: jbyteArray,
) -> jlong {
    call_library(|_, detail| {
        // SAFETY: Java gives a result that was not freed yet, whose cells are as many as it says.
        unsafe {
            match cells(result as *const KmbQueryResult, detail) {
                Err(code) => code,
                Ok(cells) => {
                    let env = Env::new(env);
                    let count = cells.row_count * cells.column_count;
                    env.put_bytes(types, slice_of(cells.types, count));
                    env.put_longs(values, slice_of(cells.values, count));
                    env.put_bytes(heap, slice_of(cells.heap, cells.heap_len));
                    KMB_OK
                }
            }
        }
    })
}

/// A cursor's columns: returns the address of a result without rows.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_cursorSchema(
    _: *mut JNIEnv,
    _: jclass,
    cursor: jlong,
) -> jlong {
    call_library(|result, detail| {
        let mut made = std::ptr::null_mut();
        // SAFETY: cursor is a handle, and the outputs are valid.
        let code = unsafe { kmb_cursor_schema(cursor as *mut KmbCursor, &mut made, detail) };
        *result = made as u64;
        code
    })
}

/// Returns the name of the first stream in a list; its numbers and its head go to the arrays.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_stream(
    env: *mut JNIEnv,
    _: jclass,
    list: jlong,
    out: jlongArray,
    head: jbyteArray,
) -> jbyteArray {
    guard(std::ptr::null_mut(), || {
        let env = Env::new(env);
        // SAFETY: Java gives a list that was not freed yet.
        let streams = unsafe {
            let list = &*(list as *const KmbStreamList);
            slice_of(list.streams, list.count)
        };
        let Some(stream) = streams.first() else {
            return std::ptr::null_mut();
        };
        let numbers = [
            stream.stream_id,
            u64::from(stream.data_class),
            stream.next_offset,
            stream.created_ns,
            stream.last_timestamp_ns,
            stream.data_bytes,
        ];
        env.put_longs(out, &numbers);
        env.put_bytes(head, &stream.head);
        // SAFETY: the name has its length.
        env.new_bytes(unsafe { slice_of(stream.name.cast(), stream.name_len) })
    })
}

/// A transaction's position and time, then the first offset of each append.
#[unsafe(no_mangle)]
pub extern "system" fn Java_com_kimberlite_Native_transacted(
    env: *mut JNIEnv,
    _: jclass,
    transacted: jlong,
    out: jlongArray,
) {
    guard((), || {
        // SAFETY: Java gives one that was not freed yet, whose offsets are as many as it says.
        let numbers = unsafe {
            let found = &*(transacted as *const KmbTransacted);
            let offsets = slice_of(found.first_offsets, found.count);
            let repeat = u64::from(kmb_transacted_repeat(transacted as *const KmbTransacted));
            [&[found.position, found.timestamp_ns, repeat], offsets].concat()
        };
        Env::new(env).put_longs(out, &numbers);
    });
}
