//! The part of CPython's stable ABI (3.9) that this library uses. Python supplies the addresses, so
//! nothing links to libpython.
#![allow(non_snake_case)]

use std::cell::Cell;
use std::ffi::{c_char, c_int, c_void};
use std::sync::atomic::{AtomicPtr, Ordering};

/// `PyObject`.
#[repr(C)]
pub(super) struct Object {
    references: Cell<isize>,
    pub(super) class: Cell<Raw>,
}

pub(super) type Raw = *const Object;

/// `PyCapsule_Destructor`.
type Destructor = unsafe extern "C" fn(Raw);

/// `PyMethodDef`.
#[repr(C)]
pub(super) struct MethodDef {
    pub(super) name: *const c_char,
    pub(super) function: unsafe extern "C" fn(&Object, &Object) -> Raw,
    pub(super) flags: c_int,
    pub(super) doc: *const c_char,
}

// SAFETY: its pointers refer to string literals.
unsafe impl Sync for MethodDef {}

/// `PyMemberDef`.
#[repr(C)]
pub(super) struct MemberDef {
    pub(super) name: *const c_char,
    pub(super) kind: c_int,
    pub(super) offset: isize,
    flags: c_int,
    doc: *const c_char,
}

pub(super) const METH_VARARGS: c_int = 1;
pub(super) const T_OBJECT_EX: c_int = 16;
pub(super) const TP_MEMBERS: c_int = 72;

/// An exiting interpreter ends its daemon threads with `pthread_exit` when they next take the GIL,
/// which any call that can run a finalizer may do. Unwinding further would release objects without
/// the GIL and abort in `catch_unwind`, so the thread sleeps until the process has exited.
struct ParkOnUnwind;

impl Drop for ParkOnUnwind {
    #[cold]
    fn drop(&mut self) {
        loop {
            std::thread::park();
        }
    }
}

macro_rules! stable_abi {
    (
        $(static $data:ident;)*
        $(fn $name:ident($($argument:ident: $kind:ty),*) $(-> $result:ty)?;)*
    ) => {
        #[allow(non_camel_case_types)]
        enum Symbol { $($data,)* $($name,)* Count }

        /// The names of the symbols, separated by spaces and terminated by NUL.
        pub(super) const SYMBOLS: &str =
            concat!($(stringify!($data), " ",)* $(stringify!($name), " ",)* "\0");

        $(#[inline]
        pub(super) fn $data() -> Raw {
            ADDRESSES[Symbol::$data as usize].load(Ordering::Relaxed).cast()
        })*

        $(#[inline]
        pub(super) unsafe fn $name($($argument: $kind),*) $(-> $result)? {
            type Function = unsafe extern "C-unwind" fn($($kind),*) $(-> $result)?;
            let address = ADDRESSES[Symbol::$name as usize].load(Ordering::Relaxed);
            let guard = ParkOnUnwind;
            // SAFETY: `link` has stored this function, and the caller follows its documentation.
            let result = unsafe {
                std::mem::transmute::<*mut c_void, Function>(address)($($argument),*)
            };
            std::mem::forget(guard);
            result
        })*
    };
}

stable_abi! {
    static _Py_EllipsisObject;
    static _Py_FalseStruct;
    static _Py_NoneStruct;
    static _Py_TrueStruct;
    static PyByteArray_Type;
    static PyBytes_Type;
    static PyList_Type;
    static PyLong_Type;
    static PyMemoryView_Type;
    static PyTuple_Type;
    static PyUnicode_Type;
    fn Py_DecRef(object: Raw);
    fn Py_IncRef(object: Raw);
    fn PyBytes_AsStringAndSize(bytes: Raw, data: &mut *mut u8, len: &mut usize) -> c_int;
    fn PyBytes_FromStringAndSize(data: *const u8, len: usize) -> Raw;
    fn PyCFunction_NewEx(method: &'static MethodDef, context: Raw, module: Raw) -> Raw;
    fn PyCapsule_GetPointer(capsule: Raw, name: *const c_char) -> *mut c_void;
    fn PyCapsule_New(value: *mut c_void, name: *const c_char, free: Destructor) -> Raw;
    fn PyDict_Copy(dict: Raw) -> Raw;
    fn PyDict_New() -> Raw;
    fn PyDict_SetItem(dict: Raw, key: Raw, value: Raw) -> c_int;
    fn PyErr_Clear();
    fn PyErr_SetString(class: Raw, message: *const c_char);
    fn PyEval_RestoreThread(state: *mut c_void);
    fn PyEval_SaveThread() -> *mut c_void;
    fn PyFloat_FromDouble(value: f64) -> Raw;
    fn PyList_GetItem(list: Raw, index: usize) -> Raw;
    fn PyList_New(len: usize) -> Raw;
    fn PyList_SetItem(list: Raw, index: usize, item: Raw) -> c_int;
    fn PyList_Size(list: Raw) -> isize;
    fn PyLong_AsSize_t(number: Raw) -> usize;
    fn PyLong_FromLongLong(value: i64) -> Raw;
    fn PyLong_FromUnsignedLongLong(value: u64) -> Raw;
    fn PyObject_AsReadBuffer(object: Raw, data: &mut *mut u8, len: &mut usize) -> c_int;
    fn PyObject_CallObject(function: Raw, arguments: Raw) -> Raw;
    fn PyObject_GenericSetDict(object: Raw, dict: Raw, context: *mut c_void) -> c_int;
    fn PySequence_GetSlice(sequence: Raw, start: usize, end: usize) -> Raw;
    fn PyTuple_GetItem(tuple: Raw, index: usize) -> Raw;
    fn PyTuple_New(len: usize) -> Raw;
    fn PyTuple_SetItem(tuple: Raw, index: usize, item: Raw) -> c_int;
    fn PyTuple_Size(tuple: Raw) -> isize;
    fn PyType_GenericAlloc(class: Raw, items: usize) -> Raw;
    fn PyType_GetSlot(class: Raw, slot: c_int) -> *const c_void;
    fn PyType_IsSubtype(class: Raw, base: Raw) -> c_int;
    fn PyUnicode_AsUTF8String(text: Raw) -> Raw;
    fn PyUnicode_DecodeUTF8(data: *const u8, len: usize, errors: *const c_char) -> Raw;
}

pub(super) type Addresses = [*mut c_void; Symbol::Count as usize];

// All interpreters of a process store the same values, before they use any.
static ADDRESSES: [AtomicPtr<c_void>; Symbol::Count as usize] =
    [const { AtomicPtr::new(std::ptr::null_mut()) }; Symbol::Count as usize];

/// Stores the address of each of [`SYMBOLS`].
pub(super) fn link(addresses: &Addresses) {
    for (slot, address) in ADDRESSES.iter().zip(addresses) {
        slot.store(*address, Ordering::Relaxed);
    }
}
