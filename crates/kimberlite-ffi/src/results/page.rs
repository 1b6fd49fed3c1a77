//! Packed pages of events.

use kimberlite_client::Page;

use crate::boundary::quietly;
use crate::owned::{OwnedResult, ResultPointer};

/// A packed page of events. Event i is at offset first_offset + i; its data are the `lens[i]` bytes
/// that end before `data[ends[i]]`.
///
/// Ownership: freed once by kmb_page_free; every pointer is valid until then. Threads: it never
/// changes, so any thread may read it.
#[repr(C)]
pub struct KmbPage {
    /// How many events there are.
    pub count: usize,
    /// The offset of the first event; the others follow without gaps.
    pub first_offset: u64,
    /// The data of all events, one after the other; not NULL, even if it is empty.
    pub data: *const u8,
    /// Bytes of data.
    pub data_len: usize,
    /// For each event, where it ends in data.
    pub ends: *const u32,
    /// For each event, how many bytes it has.
    pub lens: *const u32,
    /// For each event, when it was committed, in nanoseconds since the Unix epoch.
    pub timestamps: *const u64,
    /// Where to read on: the offset after the last event.
    pub next_offset: u64,
    /// The stream's next offset when the page was read.
    pub end_offset: u64,
    /// The position that the page reflects; 0 for a page of a subscription.
    pub position: u64,
}

pub(crate) type OwnedPage = OwnedResult<KmbPage, Page>;

/// A page for the caller, who frees it; NULL for `None`.
pub(crate) fn page_pointer(page: Option<Page>) -> ResultPointer<KmbPage> {
    let Some(page) = page else { return ResultPointer(std::ptr::null_mut()) };
    let public = KmbPage {
        count: page.count(),
        first_offset: page.first_offset(),
        data: page.data().as_ptr(),
        data_len: page.data().len(),
        ends: page.ends().as_ptr(),
        lens: page.lens().as_ptr(),
        timestamps: page.timestamps().as_ptr(),
        next_offset: page.next_offset(),
        end_offset: page.end_offset(),
        position: page.position(),
    };
    OwnedPage::new(public, page).into_pointer()
}

/// Frees a page once; for a page of a subscription, this lets the database send further bytes. NULL
/// is harmless.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_page_free(page: *mut KmbPage) {
    // SAFETY: the caller passes NULL or a page of its own.
    quietly(|| unsafe { OwnedPage::free(page) });
}
