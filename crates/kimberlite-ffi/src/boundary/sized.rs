//! Option structs that start with their own size, so that later versions can add fields.

use kimberlite_wire::Error;

/// A larger size is almost certainly uninitialized memory.
const MAX_SIZE: usize = 1_024;

/// Copies a caller's options. NULL, and fields that the caller's header lacks, read as zero. Fields
/// that this library lacks must be zero, because ignoring an option could skip a safety check.
///
/// # Safety
/// `T` must be a `repr(C)` struct that starts with `size: u32` and `flags: u32`, and for which any
/// bytes are valid. The pointer must be NULL or valid for reading `size` bytes, and at least 8.
pub(crate) unsafe fn read_sized<T: Copy>(options: *const T, known_flags: u32) -> Result<T, Error> {
    // SAFETY: zeros are a valid `T`.
    let mut copy: T = unsafe { std::mem::zeroed() };
    if options.is_null() {
        return Ok(copy);
    }
    // SAFETY: the caller guarantees 8 bytes, which may be unaligned.
    let [size, flags] = unsafe { options.cast::<[u32; 2]>().read_unaligned() };
    let size = size as usize;
    // 8 is the size of a pointer, which `sizeof options` gives by mistake.
    if !(16..=MAX_SIZE).contains(&size) || !size.is_multiple_of(align_of::<T>()) {
        return Err(Error::invalid(format!("options.size is {size}; set it to the struct's size")));
    }
    if flags & !known_flags != 0 {
        let unknown = flags & !known_flags;
        return Err(Error::invalid(format!("options.flags has unknown bits, {unknown:#x}")));
    }
    // SAFETY: the caller guarantees `size` bytes.
    let bytes = unsafe { std::slice::from_raw_parts(options.cast::<u8>(), size) };
    let (known, unknown) = bytes.split_at(size.min(size_of::<T>()));
    if unknown.iter().any(|byte| *byte != 0) {
        return Err(Error::invalid("options sets a field that this library lacks; upgrade it"));
    }
    // SAFETY: `known` is no longer than `T`, for which any bytes are valid.
    unsafe { (&raw mut copy).cast::<u8>().copy_from_nonoverlapping(known.as_ptr(), known.len()) };
    Ok(copy)
}
