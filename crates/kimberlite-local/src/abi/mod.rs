//! The private interface between a client library and the engine library.
//!
//! The two are compiled separately, so only C types cross. Each side frees what it allocated,
//! through an [`Owner`], and no function unwinds. Messages cross in their [`encoding`].

pub mod encoding;
mod waker;

use std::cell::UnsafeCell;
use std::ffi::{c_char, c_void};
use std::mem::MaybeUninit;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;

pub use self::waker::WakeHandle;

/// Increase this with every change to this module or to [`encoding`].
pub const INTERFACE_VERSION: u32 = 3;

/// The engine library's only export: `extern "C" fn() -> *const EngineTable`.
pub const ENTRY_POINT: &str = "kimberlite_engine_table";

/// The start of the table, whose layout never changes.
#[repr(C)]
pub struct Versions {
    /// The library's [`INTERFACE_VERSION`].
    pub interface: u32,
    /// The protocol version, which determines the encoding of bodies.
    pub protocol: u32,
    /// The release as a static string with a NUL.
    pub release: *const c_char,
}

// SAFETY: the pointer refers to a constant.
unsafe impl Sync for Versions {}

impl Versions {
    /// The versions of this build.
    pub const OWN: Versions = Versions {
        interface: INTERFACE_VERSION,
        protocol: kimberlite_wire::PROTOCOL_VERSION as u32,
        release: concat!(env!("CARGO_PKG_VERSION"), "\0").as_ptr().cast(),
    };
}

/// The functions of the engine library. Any thread may call them.
#[repr(C)]
pub struct EngineTable {
    /// The other fields are valid only if these equal [`Versions::OWN`].
    pub versions: Versions,
    /// Sets the receiver of log records, whose functions must stay loaded. The first call wins.
    pub set_log: extern "C" fn(LogSink),
    /// Opens a database with encoded options, and blocks. On success, it returns [`Status::Body`]
    /// with the encoded identity, and sets `database`.
    pub open: extern "C" fn(options: Buffer, database: &mut Owner) -> Outcome,
    /// Starts an encoded call on a database from `open`. Releasing the result cancels the call.
    pub handle: unsafe extern "C" fn(database: &Owner, call: Buffer, payload: Buffer) -> Owner,
    /// Polls a call from `handle`: first for the body, then for each chunk of the payload. After
    /// [`Status::Pending`], the waker is invoked when polling again is worthwhile.
    pub poll: unsafe extern "C" fn(call: &mut Owner, waker: &WakeHandle) -> Outcome,
    /// Closes a database from `open`, and blocks. Returns [`Status::End`] on success.
    pub close: unsafe extern "C" fn(database: &Owner) -> Outcome,
    /// See [`crate::fork::prepare`].
    pub before_fork: extern "C" fn(),
    /// See [`crate::fork::in_parent`].
    pub after_fork: extern "C" fn(),
    /// See [`crate::fork::take_inherited`]. Returns -1 after the last descriptor.
    pub take_inherited: extern "C" fn() -> i32,
}

/// The client's receiver of log records.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct LogSink {
    /// Returns the number of the highest level to pass on; 0 for none.
    pub max_level: extern "C" fn() -> u8,
    /// Receives the number of a record's level, and its target and text in UTF-8.
    pub write: extern "C" fn(level: u8, target: Buffer, text: Buffer),
}

/// The meaning of an [`Outcome`]'s bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum Status {
    /// Nothing is available yet.
    Pending,
    /// An encoded error, which ends the call.
    Failed,
    /// An encoded body, which ends the call.
    Body,
    /// An encoded body, after which chunks follow.
    BodyWithPayload,
    /// A part of the payload.
    Chunk,
    /// The call is complete.
    End,
}

/// The result of a function.
#[repr(C)]
pub struct Outcome {
    /// The meaning of `bytes`.
    pub status: Status,
    /// Empty unless the status says otherwise.
    pub bytes: Buffer,
}

/// An object that only the side which created it can read. Dropping it calls that side's code.
/// The object is stored inline, so that passing a buffer needs no allocation.
#[repr(C)]
pub struct Owner {
    object: UnsafeCell<MaybeUninit<[usize; 4]>>,
    release: Option<unsafe extern "C" fn(*mut c_void)>,
}

// SAFETY: `new` requires `Send`, and shared access to the object goes through the unsafe `get`.
unsafe impl Send for Owner {}
// SAFETY: as above.
unsafe impl Sync for Owner {}

impl Owner {
    /// Owns nothing.
    pub const fn none() -> Owner {
        Owner { object: UnsafeCell::new(MaybeUninit::uninit()), release: None }
    }

    /// Stores an object of at most four words. A larger one must be boxed.
    pub fn new<T: Send + 'static>(object: T) -> Owner {
        unsafe extern "C" fn release<T>(object: *mut c_void) {
            // SAFETY: `new` stored an object of this type, and `drop` runs once.
            contain_panic(|| unsafe { object.cast::<T>().drop_in_place() });
        }
        const {
            assert!(size_of::<T>() <= size_of::<[usize; 4]>());
            assert!(align_of::<T>() <= align_of::<usize>());
        }
        let mut owner = Owner::none();
        // SAFETY: the size and the alignment were checked.
        unsafe { owner.object.get().cast::<T>().write(object) };
        owner.release = Some(release::<T>);
        owner
    }

    /// Returns the object, or `None` for [`Owner::none`].
    ///
    /// # Safety
    /// This side must have created it from a `T`.
    pub unsafe fn get<T: Sync>(&self) -> Option<&T> {
        // SAFETY: the caller's promise.
        self.release.map(|_| unsafe { &*self.object.get().cast::<T>() })
    }

    /// Returns the object, or `None` for [`Owner::none`].
    ///
    /// # Safety
    /// This side must have created it from a `T`.
    pub unsafe fn get_mut<T>(&mut self) -> Option<&mut T> {
        // SAFETY: the caller's promise.
        self.release.map(|_| unsafe { &mut *self.object.get().cast::<T>() })
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        if let Some(release) = self.release {
            // SAFETY: `new` set both fields, and neither library is ever unloaded.
            unsafe { release(self.object.get().cast()) }
        }
    }
}

/// Bytes that change sides without a copy.
#[repr(C)]
pub struct Buffer {
    data: *const u8,
    len: usize,
    owner: Owner,
}

// SAFETY: the bytes are immutable, and live as long as their owner.
unsafe impl Send for Buffer {}

impl Buffer {
    /// No bytes.
    pub const fn empty() -> Buffer {
        Buffer { data: [].as_ptr(), len: 0, owner: Owner::none() }
    }

    /// Converts the buffer without a copy.
    pub fn into_bytes(self) -> Bytes {
        if self.len == 0 { Bytes::new() } else { Bytes::from_owner(self) }
    }
}

// Moving a `Bytes` or a `Vec` does not move its contents.
macro_rules! buffer_from {
    ($($kind:ty),*) => {$(
        impl From<$kind> for Buffer {
            fn from(bytes: $kind) -> Buffer {
                match bytes.len() {
                    0 => Buffer::empty(),
                    len => Buffer { data: bytes.as_ptr(), len, owner: Owner::new(bytes) },
                }
            }
        }
    )*};
}

buffer_from!(Bytes, Vec<u8>);

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: the owner keeps `len` bytes at `data` alive and unchanged.
        unsafe { std::slice::from_raw_parts(self.data, self.len) }
    }
}

/// Runs the body of a function that the other side calls; `None` if it panics.
pub fn contain_panic<T>(body: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(body)).ok()
}
