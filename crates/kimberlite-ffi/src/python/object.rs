//! Reads and creates Python objects, and counts their references. Everything here needs the GIL,
//! which the callers of the builtin functions hold.
//!
//! Creating a container or an exception can run the garbage collector, and with it finalizers and
//! other threads. Whatever is borrowed from a mutable object is invalid after that.

use std::ffi::{CStr, c_int};
use std::ops::Deref;
use std::ptr::{NonNull, null, null_mut};

use kimberlite_wire::EventBatch;

use super::api::{self, MemberDef, Object, Raw};

const BATCH_CAPSULE: &CStr = c"kimberlite.batch";

/// Why a native function has no result.
pub(super) enum Failure {
    /// The Python implementation must handle this input. Nothing has had an effect yet.
    Declined,
    /// A Python exception is set.
    Raised,
}

pub(super) type Outcome<T = Owned> = Result<T, Failure>;

/// Declines the call unless the condition holds.
pub(super) fn require(condition: bool) -> Outcome<()> {
    if condition { Ok(()) } else { Err(Failure::Declined) }
}

fn succeeded(status: c_int) -> Outcome<()> {
    if status == 0 { Ok(()) } else { Err(Failure::Raised) }
}

/// A strong reference.
pub(super) struct Owned(NonNull<Object>);

/// Calls a function of CPython that returns a new reference, or NULL with an exception.
macro_rules! created {
    ($call:expr) => {{
        // SAFETY: the GIL is held, and the arguments come from live references and slices.
        let object: Raw = unsafe { $call };
        NonNull::new(object.cast_mut()).map(Owned).ok_or(Failure::Raised)
    }};
}

impl Owned {
    pub(super) fn into_raw(self) -> Raw {
        std::mem::ManuallyDrop::new(self).0.as_ptr()
    }
}

impl Deref for Owned {
    type Target = Object;

    fn deref(&self) -> &Object {
        // SAFETY: this reference keeps the object alive.
        unsafe { self.0.as_ref() }
    }
}

impl Drop for Owned {
    #[inline]
    fn drop(&mut self) {
        // SAFETY: it owns one reference.
        unsafe { api::Py_DecRef(self.0.as_ptr()) };
    }
}

impl Object {
    #[inline]
    pub(super) fn share(&self) -> Owned {
        // SAFETY: the object is alive.
        unsafe { api::Py_IncRef(self) };
        Owned(NonNull::from(self))
    }

    pub(super) fn is(&self, other: Raw) -> bool {
        std::ptr::eq(self, other)
    }

    /// Subclasses do not match, because they can override what the Python implementation calls.
    pub(super) fn has_class(&self, class: Raw) -> bool {
        self.class.get() == class
    }

    /// Maps Python's `None` to Rust's.
    pub(super) fn optional(&self) -> Option<&Object> {
        (!self.is(api::_Py_NoneStruct())).then_some(self)
    }

    pub(super) fn to_bool(&self) -> Outcome<bool> {
        let value = self.is(api::_Py_TrueStruct());
        require(value || self.is(api::_Py_FalseStruct())).map(|()| value)
    }

    /// Declines the largest value too, which CPython returns for an overflow.
    pub(super) fn to_usize(&self) -> Outcome<usize> {
        require(self.has_class(api::PyLong_Type()))?;
        // SAFETY: it is an int.
        let value = unsafe { api::PyLong_AsSize_t(self) };
        require(value != usize::MAX).map(|()| value)
    }

    pub(super) fn to_u64(&self) -> Outcome<u64> {
        Ok(self.to_usize()? as u64)
    }

    /// The value of an `IntEnum` member or a small `int`.
    pub(super) fn to_enum_value(&self) -> Outcome<u64> {
        require(self.to_bool().is_err())?;
        // SAFETY: CPython checks the type.
        let value = unsafe { api::PyLong_AsSize_t(self) };
        require(value <= usize::from(u8::MAX)).map(|()| value as u64)
    }

    pub(super) fn to_pointer<T>(&self) -> Outcome<*mut T> {
        self.to_usize().map(std::ptr::with_exposed_provenance_mut)
    }

    /// Encodes a `str` as `bytes`; declines surrogates.
    pub(super) fn to_utf8(&self) -> Outcome {
        require(self.has_class(api::PyUnicode_Type()))?;
        created!(api::PyUnicode_AsUTF8String(self)).or(Err(Failure::Declined))
    }

    #[inline]
    pub(super) fn as_bytes(&self) -> Outcome<&[u8]> {
        let (mut data, mut len) = (null_mut(), 0);
        // SAFETY: CPython checks the type, and bytes are immutable.
        unsafe {
            require(api::PyBytes_AsStringAndSize(self, &mut data, &mut len) == 0)?;
            Ok(std::slice::from_raw_parts(data, len))
        }
    }

    /// Borrows `bytes`, a `bytearray` or a contiguous `memoryview`.
    ///
    /// # Safety
    /// Nothing may change or release the object while the result is in use.
    #[inline]
    pub(super) unsafe fn as_buffer(&self) -> Outcome<&[u8]> {
        if self.has_class(api::PyBytes_Type()) {
            return self.as_bytes();
        }
        require([api::PyMemoryView_Type(), api::PyByteArray_Type()].contains(&self.class.get()))?;
        let (mut data, mut len) = (null_mut(), 0);
        // SAFETY: guaranteed by the caller.
        unsafe {
            require(api::PyObject_AsReadBuffer(self, &mut data, &mut len) == 0)?;
            Ok(if len == 0 { &[] } else { std::slice::from_raw_parts(data, len) })
        }
    }

    /// Borrows the contents of a [`batch_capsule`].
    pub(super) fn as_batch(&self) -> Outcome<&EventBatch> {
        // SAFETY: CPython checks the type and the name, and the capsule owns the batch.
        unsafe {
            let batch = api::PyCapsule_GetPointer(self, BATCH_CAPSULE.as_ptr());
            batch.cast::<EventBatch>().as_ref().ok_or(Failure::Declined)
        }
    }

    /// Borrows the items of a tuple or a named tuple.
    pub(super) fn unpack<const N: usize>(&self) -> Outcome<[&Object; N]> {
        let mut items = [self; N];
        self.unpack_into(&mut items).map(|()| items)
    }

    #[inline(never)]
    fn unpack_into<'a>(&'a self, items: &mut [&'a Object]) -> Outcome<()> {
        // SAFETY: CPython checks the type, and a tuple keeps its items alive.
        unsafe {
            require(api::PyTuple_Size(self) == items.len() as isize)?;
            for (index, item) in items.iter_mut().enumerate() {
                *item = &*api::PyTuple_GetItem(self, index);
            }
        }
        Ok(())
    }

    /// Borrows the items of a list or a tuple.
    ///
    /// # Safety
    /// No Python code may run while the iterator or its items are in use.
    pub(super) unsafe fn items(&self) -> Outcome<impl ExactSizeIterator<Item = &Object>> {
        let is_list = self.has_class(api::PyList_Type());
        require(is_list || self.has_class(api::PyTuple_Type()))?;
        // SAFETY: the type is checked, and the caller keeps the length constant.
        unsafe {
            let len = if is_list { api::PyList_Size(self) } else { api::PyTuple_Size(self) };
            Ok((0..len as usize).map(move |i| {
                &*if is_list { api::PyList_GetItem(self, i) } else { api::PyTuple_GetItem(self, i) }
            }))
        }
    }

    pub(super) fn call(&self, arguments: &Object) -> Outcome {
        created!(api::PyObject_CallObject(self, arguments))
    }

    pub(super) fn slice(&self, start: usize, end: usize) -> Outcome {
        created!(api::PySequence_GetSlice(self, start, end))
    }

    pub(super) fn set_item(&self, key: &Object, value: &Object) -> Outcome<()> {
        // SAFETY: CPython checks that it is a dict.
        succeeded(unsafe { api::PyDict_SetItem(self, key, value) })
    }

    /// Sets `__dict__` to a copy of a dict.
    pub(super) fn set_attributes(&self, dict: &Object) -> Outcome<()> {
        let copy = created!(api::PyDict_Copy(dict))?;
        // SAFETY: CPython checks that the object can have a dict.
        succeeded(unsafe { api::PyObject_GenericSetDict(self, &*copy, null_mut()) })
    }
}

pub(super) fn none() -> Owned {
    // SAFETY: the object is static.
    unsafe { &*api::_Py_NoneStruct() }.share()
}

pub(super) fn boolean(value: bool) -> Owned {
    // SAFETY: the objects are static.
    unsafe { &*if value { api::_Py_TrueStruct() } else { api::_Py_FalseStruct() } }.share()
}

pub(super) fn unsigned(value: u64) -> Outcome {
    created!(api::PyLong_FromUnsignedLongLong(value))
}

pub(super) fn signed(value: i64) -> Outcome {
    created!(api::PyLong_FromLongLong(value))
}

pub(super) fn float(value: f64) -> Outcome {
    created!(api::PyFloat_FromDouble(value))
}

pub(super) fn string(utf8: &[u8]) -> Outcome {
    created!(api::PyUnicode_DecodeUTF8(utf8.as_ptr(), utf8.len(), null()))
}

pub(super) fn bytes(data: &[u8]) -> Outcome {
    created!(api::PyBytes_FromStringAndSize(data.as_ptr(), data.len()))
}

/// Concatenates parts that have `len` bytes in total. On success, no Python code has run.
pub(super) fn joined(len: usize, parts: impl Iterator<Item = impl AsRef<[u8]>>) -> Outcome {
    let object = created!(api::PyBytes_FromStringAndSize(null(), len))?;
    let (mut next, mut left) = (null_mut(), 0);
    // SAFETY: new bytes may be written until they are shared, and `left` bounds the writes.
    unsafe {
        succeeded(api::PyBytes_AsStringAndSize(&*object, &mut next, &mut left))?;
        parts.for_each(|part| {
            let part = part.as_ref();
            left = left.checked_sub(part.len()).expect("the parts exceed their total length");
            next.copy_from_nonoverlapping(part.as_ptr(), part.len());
            next = next.add(part.len());
        });
    }
    require(left == 0).map(|()| object)
}

pub(super) fn batch_capsule(batch: EventBatch) -> Outcome {
    unsafe extern "C" fn free(capsule: Raw) {
        // SAFETY: CPython calls this once, for a capsule that owns a box.
        unsafe {
            let batch = api::PyCapsule_GetPointer(capsule, BATCH_CAPSULE.as_ptr());
            drop(Box::from_raw(batch.cast::<EventBatch>()));
        }
    }
    let batch = Box::into_raw(Box::new(batch));
    let capsule = created!(api::PyCapsule_New(batch.cast(), BATCH_CAPSULE.as_ptr(), free));
    if capsule.is_err() {
        // SAFETY: no capsule has taken the box.
        drop(unsafe { Box::from_raw(batch) });
    }
    capsule
}

pub(super) fn dict() -> Outcome {
    created!(api::PyDict_New())
}

/// The items come first, so that no finalizer can see an incomplete list.
pub(super) fn list(items: Vec<Owned>) -> Outcome {
    let list = created!(api::PyList_New(items.len()))?;
    for (index, item) in items.into_iter().enumerate() {
        // SAFETY: the list takes the reference.
        succeeded(unsafe { api::PyList_SetItem(&*list, index, item.into_raw()) })?;
    }
    Ok(list)
}

pub(super) fn tuple(
    items: impl IntoIterator<Item = Owned, IntoIter: ExactSizeIterator>,
) -> Outcome {
    let items = items.into_iter();
    let tuple = created!(api::PyTuple_New(items.len()))?;
    for (index, item) in items.enumerate() {
        // SAFETY: CPython checks the type and the index, and takes the reference.
        succeeded(unsafe { api::PyTuple_SetItem(&*tuple, index, item.into_raw()) })?;
    }
    Ok(tuple)
}

/// Creates an instance of a subclass of `tuple`. `new_tuple` is Python's `NEW_TUPLE`.
pub(super) fn named_tuple<const N: usize>(
    new_tuple: &Object,
    class: &Object,
    items: [Owned; N],
) -> Outcome {
    new_tuple.call(&*tuple([class.share(), tuple(items)?])?)
}

/// Accesses the `__slots__` of a class by their offsets, which avoids attribute lookups.
pub(super) struct Slots<'a, const N: usize> {
    class: &'a Object,
    offsets: [isize; N],
}

impl<'a, const N: usize> Slots<'a, N> {
    /// Takes the names of all slots in sorted order, and declines a class that has others.
    pub(super) fn of(class: &'a Object, names: [&CStr; N]) -> Outcome<Self> {
        let mut offsets = [0; N];
        // SAFETY: a class keeps its members in an array that ends with a NULL name.
        unsafe {
            let members = api::PyType_GetSlot(class, api::TP_MEMBERS).cast::<MemberDef>();
            require(!members.is_null())?;
            for (index, name) in names.into_iter().enumerate() {
                let member = &*members.add(index);
                require(member.kind == api::T_OBJECT_EX && CStr::from_ptr(member.name) == name)?;
                offsets[index] = member.offset;
            }
            require((*members.add(N)).name.is_null())?;
        }
        Ok(Slots { class, offsets })
    }

    /// Creates an instance without calling `__init__`.
    pub(super) fn create(&self, values: [Owned; N]) -> Outcome {
        let object = created!(api::PyType_GenericAlloc(self.class, 0))?;
        for (offset, value) in self.offsets.into_iter().zip(values) {
            // SAFETY: the slot is empty, and takes the reference.
            unsafe { object.0.byte_offset(offset).cast::<Raw>().write(value.into_raw()) };
        }
        Ok(object)
    }

    /// Borrows the values of an instance; `None` for another object, or if a slot is empty.
    ///
    /// # Safety
    /// No Python code may run while the values are in use.
    #[inline]
    pub(super) unsafe fn read<'b>(&self, object: &'b Object) -> Option<[&'b Object; N]> {
        let (class, address) = (object.class.get(), std::ptr::from_ref(object).addr());
        let mut values = [object; N];
        // SAFETY: subclasses keep the offsets of their base.
        unsafe {
            if !self.class.is(class) && api::PyType_IsSubtype(class, self.class) == 0 {
                return None;
            }
            let start = std::ptr::with_exposed_provenance::<Raw>(address);
            for (value, offset) in values.iter_mut().zip(self.offsets) {
                *value = start.byte_offset(offset).read().as_ref()?;
            }
        }
        Some(values)
    }
}
