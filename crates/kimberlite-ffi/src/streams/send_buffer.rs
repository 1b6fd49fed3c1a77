//! Reusable buffers that callers pack events into, and that appends send without a copy.

use std::ops::Range;
use std::ptr::NonNull;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kimberlite_client::process::{self, PerProcess};
use kimberlite_wire::{Error, EventBatch, limit};

use crate::boundary::arguments::{OutParam, bounded};
use crate::boundary::boundary;
use crate::detail::KmbDetail;
use crate::numbers::KmbError;

/// Callers may reserve the worst case for text that they have not encoded yet.
const MAX_CAPACITY: u64 = 4 * limit::BATCH_BYTES;
/// Smaller batches are copied.
const MIN_BYTES: usize = 16 << 10;
/// A batch is also copied if it would keep a buffer of more than this many times its size.
const MAX_WASTE: usize = 8;
/// The sizes of batches that are copied to a reused buffer.
const REUSED_COPY_BYTES: Range<usize> = 64 << 10..1 << 20;
/// The most memory that is kept for reuse.
const IDLE_BYTES: usize = 8 << 20;

/// The buffers that callers hold: about one for each thread that is packing.
static RESERVED: PerProcess<Mutex<Vec<Reservation>>> = PerProcess::new();
/// Unused memory, oldest first.
static IDLE: PerProcess<Mutex<Vec<Box<[u8]>>>> = PerProcess::new();

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Reservation {
    buffer: Arc<SendBuffer>,
    /// An append has consumed the contents.
    appended: bool,
}

/// The caller's bytes between two margins, for the events' end offsets and the attributes' codes.
struct SendBuffer {
    memory: NonNull<[u8]>,
    capacity: usize,
}

// SAFETY: it owns the memory, which either the caller or one `AppendedBuffer` accesses.
unsafe impl Send for SendBuffer {}
// SAFETY: as above.
unsafe impl Sync for SendBuffer {}

fn margin(capacity: usize) -> usize {
    (capacity / 4).min(4 * limit::BATCH_EVENTS as usize)
}

impl SendBuffer {
    fn new(capacity: usize) -> SendBuffer {
        let capacity = capacity.max(MIN_BYTES).next_power_of_two();
        let len = capacity + 2 * margin(capacity);
        let mut idle = lock(&IDLE);
        let reused = idle.iter().rposition(|memory| memory.len() == len).map(|at| idle.remove(at));
        drop(idle);
        let memory = reused.unwrap_or_else(|| vec![0; len].into_boxed_slice());
        SendBuffer { memory: NonNull::from(Box::leak(memory)), capacity }
    }

    fn data(&self) -> *mut u8 {
        self.memory.as_ptr().cast::<u8>().wrapping_add(margin(self.capacity))
    }
}

impl Drop for SendBuffer {
    fn drop(&mut self) {
        // SAFETY: `new` leaked this box, and its last user is gone.
        let memory = unsafe { Box::from_raw(self.memory.as_ptr()) };
        if memory.len() <= IDLE_BYTES {
            let mut idle = lock(&IDLE);
            idle.push(memory);
            while idle.iter().map(|memory| memory.len()).sum::<usize>() > IDLE_BYTES {
                idle.remove(0);
            }
        }
    }
}

/// Exclusive access to a buffer: it can be neither appended nor reserved again while this exists.
struct AppendedBuffer(Arc<SendBuffer>);

impl AsRef<[u8]> for AppendedBuffer {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: the memory is initialized, and the access is exclusive.
        unsafe { self.0.memory.as_ref() }
    }
}

impl AsMut<[u8]> for AppendedBuffer {
    fn as_mut(&mut self) -> &mut [u8] {
        // SAFETY: the memory is initialized, and the access is exclusive.
        unsafe { &mut *self.0.memory.as_ptr() }
    }
}

fn find(reserved: &[Reservation], argument: &str, data: *const u8) -> Result<usize, Error> {
    reserved.iter().rposition(|held| std::ptr::eq(held.buffer.data(), data)).ok_or_else(|| {
        Error::invalid(format!("{argument} is not from kmb_buffer_reserve, or was released"))
    })
}

/// Turns the contents of a reserved buffer into a batch.
pub(super) fn take_batch(
    data: *const u8,
    data_len: usize,
    lens: &[u32],
    attributes: u32,
) -> Result<EventBatch, Error> {
    let mut reserved = lock(&RESERVED);
    let index = find(&reserved, "data", data)?;
    if std::mem::replace(&mut reserved[index].appended, true) {
        return Err(Error::invalid("data was already appended; call kmb_buffer_reserve again"));
    }
    let buffer = AppendedBuffer(Arc::clone(&reserved[index].buffer));
    drop(reserved);
    let capacity = buffer.0.capacity;
    if data_len > capacity {
        return Err(Error::invalid(format!("data_len is {data_len}, more than was reserved")));
    }
    let range = margin(capacity)..margin(capacity) + data_len;
    let contains_lens = buffer.as_ref().as_ptr_range().contains(&lens.as_ptr().cast());
    if contains_lens || data_len < MIN_BYTES.max(capacity / MAX_WASTE) {
        return EventBatch::from_columns(&buffer.as_ref()[range], lens, attributes);
    }
    EventBatch::from_buffer(buffer, range, lens, attributes)
}

/// Copies events into a batch. A large copy goes to a reused buffer, because glibc trims the heap
/// after each call that frees both this copy and the caller's own.
pub(super) fn copy_batch(data: &[u8], lens: &[u32], attributes: u32) -> Result<EventBatch, Error> {
    if !REUSED_COPY_BYTES.contains(&data.len()) || 4 * lens.len() > margin(data.len()) {
        return EventBatch::from_columns(data, lens, attributes);
    }
    let mut buffer = AppendedBuffer(Arc::new(SendBuffer::new(data.len())));
    let start = margin(buffer.0.capacity);
    let range = start..start + data.len();
    buffer.as_mut()[range.clone()].copy_from_slice(data);
    EventBatch::from_buffer(buffer, range, lens, attributes)
}

/// Frees the buffers that nobody uses.
pub(crate) fn trim_send_buffers() {
    *lock(&IDLE) = Vec::new();
    lock(&RESERVED).shrink_to_fit();
}

fn reserve(previous: *mut u8, capacity: usize) -> Result<*mut u8, Error> {
    bounded("capacity", capacity, MAX_CAPACITY)?;
    let mut kept = None;
    if !previous.is_null() {
        let mut reserved = lock(&RESERVED);
        match find(&reserved, "*buffer_inout", previous) {
            Ok(index) => kept = Arc::into_inner(reserved.swap_remove(index).buffer),
            // The forking thread still has the buffer that it reserved in the parent.
            Err(_) if process::is_forked() => {}
            Err(e) => return Err(e),
        }
    }
    if capacity == 0 {
        return Ok(std::ptr::null_mut());
    }
    let kept = kept.filter(|buffer| buffer.capacity >= capacity);
    let buffer = Arc::new(kept.unwrap_or_else(|| SendBuffer::new(capacity)));
    let data = buffer.data();
    lock(&RESERVED).push(Reservation { buffer, appended: false });
    Ok(data)
}

/// Reserves or releases a buffer for the data of one append. With KMB_APPEND_FROM_BUFFER, the
/// append sends the buffer instead of a copy, unless the batch is small. After the append, even a
/// failed one, do not access the buffer until you have reserved it again. It can be released while
/// the append is pending.
///
/// capacity: the size in bytes, at most 64 MiB; 0 releases the buffer. buffer_inout: holds NULL or
/// the previous buffer, and receives one with unspecified contents, or NULL after a release. The
/// address stays the same if the buffer is large enough and no append still uses it; otherwise the
/// previous buffer is released.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_buffer_reserve(
    capacity: usize,
    buffer_inout: *mut *mut u8,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let out = OutParam::new("buffer_inout", buffer_inout)?;
        out.write(reserve(buffer_inout.read_unaligned(), capacity)?);
        Ok(())
    })
}
