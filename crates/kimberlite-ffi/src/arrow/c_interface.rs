//! The structs of Arrow's C data and C stream interfaces, and how the library fills in and releases
//! its own. Arrow defines their layout: <https://arrow.apache.org/docs/format/CDataInterface.html>.

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::ptr::{null, null_mut};

use kimberlite_value::ArrowType;
use kimberlite_wire::Error;

use super::columns::{ArrowBuffer, ArrowColumn, from_format};
use crate::boundary::quietly;

const NULLABLE: i64 = 2;

#[repr(C)]
pub(crate) struct CSchema {
    format: *const c_char,
    name: *const c_char,
    metadata: *const c_char,
    flags: i64,
    n_children: i64,
    children: *mut *mut CSchema,
    dictionary: *mut CSchema,
    release: Option<unsafe extern "C" fn(*mut CSchema)>,
    private_data: *mut c_void,
}

#[repr(C)]
pub(crate) struct CArray {
    length: i64,
    null_count: i64,
    offset: i64,
    n_buffers: i64,
    n_children: i64,
    buffers: *mut *const c_void,
    children: *mut *mut CArray,
    dictionary: *mut CArray,
    release: Option<unsafe extern "C" fn(*mut CArray)>,
    private_data: *mut c_void,
}

#[repr(C)]
pub(crate) struct CStream {
    pub(crate) get_schema: Option<unsafe extern "C" fn(*mut CStream, *mut CSchema) -> c_int>,
    pub(crate) get_next: Option<unsafe extern "C" fn(*mut CStream, *mut CArray) -> c_int>,
    pub(crate) get_last_error: Option<unsafe extern "C" fn(*mut CStream) -> *const c_char>,
    pub(crate) release: Option<unsafe extern "C" fn(*mut CStream)>,
    pub(crate) private_data: *mut c_void,
}

/// A column's name and type.
#[derive(Clone)]
pub(crate) struct ArrowField {
    pub(crate) name: String,
    pub(crate) arrow_type: ArrowType,
    pub(crate) nullable: bool,
}

/// The private data of a schema, which owns its boxed children.
struct SchemaOwner {
    format: CString,
    name: CString,
    children: Vec<*mut CSchema>,
}

/// The schema of a stream: a struct with a child for each column.
pub(crate) fn schema_of(fields: &[ArrowField]) -> CSchema {
    let child = |f: &ArrowField| schema(&f.arrow_type.format(), &f.name, f.nullable, Vec::new());
    let children = fields.iter().map(|field| Box::into_raw(Box::new(child(field)))).collect();
    schema("+s", "", false, children)
}

pub(crate) fn schema(
    format: &str,
    name: &str,
    nullable: bool,
    children: Vec<*mut CSchema>,
) -> CSchema {
    // SQL allows no NUL in a name; if a server sends one, the name is cut there.
    let until = name.find('\0').unwrap_or(name.len());
    let name = CString::new(&name[..until]).unwrap_or_default();
    let format = CString::new(format).unwrap_or_default();
    let mut owner = Box::new(SchemaOwner { format, name, children });
    CSchema {
        format: owner.format.as_ptr(),
        name: owner.name.as_ptr(),
        metadata: null(),
        flags: if nullable { NULLABLE } else { 0 },
        n_children: owner.children.len() as i64,
        children: owner.children.as_mut_ptr(),
        dictionary: null_mut(),
        release: Some(release_schema),
        private_data: Box::into_raw(owner).cast(),
    }
}

/// As Arrow demands, this frees what the struct points to, leaves out children that were moved
/// away, and marks the struct as released.
unsafe extern "C" fn release_schema(schema: *mut CSchema) {
    quietly(|| {
        // SAFETY: the consumer passes a schema that it has not released; the owner is ours.
        unsafe {
            let owner = Box::from_raw((*schema).private_data.cast::<SchemaOwner>());
            for child in &owner.children {
                if let Some(release) = (**child).release {
                    release(*child);
                }
                drop(Box::from_raw(*child));
            }
        }
    });
    // SAFETY: as above.
    unsafe { (*schema).release = None };
}

/// The private data of an array, which owns its boxed children.
struct ArrayOwner {
    /// The memory behind `pointers`.
    _buffers: Vec<ArrowBuffer>,
    pointers: Vec<*const c_void>,
    children: Vec<*mut CArray>,
}

/// One batch: a struct with a child for each column.
pub(crate) fn array_of(length: usize, columns: Vec<ArrowColumn>) -> CArray {
    let children = columns
        .into_iter()
        .map(|column| {
            let ArrowColumn { length, null_count, buffers } = column;
            Box::into_raw(Box::new(array(length, null_count, buffers, Vec::new())))
        })
        .collect();
    array(length, 0, vec![ArrowBuffer::None], children)
}

/// The array that ends a stream.
pub(crate) fn no_array() -> CArray {
    let mut array = array(0, 0, Vec::new(), Vec::new());
    // SAFETY: it was made here and is released once.
    unsafe { release_array(&raw mut array) };
    array
}

fn array(
    length: usize,
    null_count: usize,
    buffers: Vec<ArrowBuffer>,
    children: Vec<*mut CArray>,
) -> CArray {
    let pointers = buffers.iter().map(ArrowBuffer::pointer).collect();
    let mut owner = Box::new(ArrayOwner { _buffers: buffers, pointers, children });
    CArray {
        length: length as i64,
        null_count: null_count as i64,
        offset: 0,
        n_buffers: owner.pointers.len() as i64,
        n_children: owner.children.len() as i64,
        buffers: owner.pointers.as_mut_ptr(),
        children: owner.children.as_mut_ptr(),
        dictionary: null_mut(),
        release: Some(release_array),
        private_data: Box::into_raw(owner).cast(),
    }
}

unsafe extern "C" fn release_array(array: *mut CArray) {
    quietly(|| {
        // SAFETY: the consumer passes an array that it has not released; the owner is ours.
        unsafe {
            let owner = Box::from_raw((*array).private_data.cast::<ArrayOwner>());
            for child in &owner.children {
                if let Some(release) = (**child).release {
                    release(*child);
                }
                drop(Box::from_raw(*child));
            }
        }
    });
    // SAFETY: as above.
    unsafe { (*array).release = None };
}

/// The types that a caller wants; `None` if it passed no schema. INVALID_ARGUMENT for a format that
/// no column can have, and for another number of columns.
///
/// # Safety
/// The schema must be NULL or one that was not released.
pub(crate) unsafe fn wanted_types(
    schema: *const CSchema,
    columns: usize,
) -> Result<Option<Vec<ArrowType>>, Error> {
    if schema.is_null() {
        return Ok(None);
    }
    // SAFETY: the caller's promise.
    let (format, count, children) =
        unsafe { (text((*schema).format), (*schema).n_children, (*schema).children) };
    if format != "+s" || usize::try_from(count) != Ok(columns) {
        return Err(Error::invalid(format!(
            "schema has the format {format:?} and {count} children; it must be a struct (+s) with \
             a child for each of the {columns} columns"
        )));
    }
    (0..columns)
        .map(|index| {
            // SAFETY: there are as many children as Arrow's struct says.
            let format = unsafe { text((**children.add(index)).format) };
            from_format(&format).ok_or_else(|| {
                Error::invalid(format!(
                    "schema's column {index} has the format {format:?}; use n, b, l, g, u or z: \
                     null, bool, int64, float64, utf8 or binary; or d:P,S for decimal128"
                ))
            })
        })
        .collect::<Result<Vec<ArrowType>, Error>>()
        .map(Some)
}

/// # Safety
/// It must be NULL or end with a NUL.
unsafe fn text(text: *const c_char) -> String {
    if text.is_null() {
        return String::new();
    }
    // SAFETY: the caller's promise.
    unsafe { CStr::from_ptr(text) }.to_string_lossy().into_owned()
}
