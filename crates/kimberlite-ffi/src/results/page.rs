//! Packed pages of events.

use kimberlite_client::Page;

use crate::boundary::arguments::{OutParam, null};
use crate::boundary::{boundary, quietly};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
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

/// The attributes of a page's events. With n events in the page, the value of event i in column c
/// ends before `data[ends[c * n + i]]` and begins where the value before it ends, or at 0. It is
/// empty if the event lacks the attribute, and otherwise valid UTF-8, or a time, which may be
/// unaligned. The pointers are valid as long as the page.
#[repr(C)]
pub struct KmbAttributes {
    /// Those that have a column, each as the bit 1 << KMB_ATTRIBUTE_…; 0 if no event has any. The
    /// columns are in the order of the bits. A later library may set further, higher ones.
    pub attributes: u32,
    /// How many columns there are.
    pub columns: u32,
    /// All values, column after column; not NULL, even if it is empty.
    pub data: *const u8,
    /// Bytes of data.
    pub data_len: usize,
    /// For each value, where it ends in data.
    pub ends: *const u32,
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

/// Gives the attributes of a page's events, without copying them.
///
/// page: the pointer that the library gave, not that of a copy. attributes_out: receives them.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_page_attributes(
    page: *const KmbPage,
    attributes_out: *mut KmbAttributes,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let attributes_out = OutParam::new("attributes_out", attributes_out)?;
        let page = page.cast::<OwnedPage>().as_ref().ok_or_else(|| null("page"))?;
        let columns = page.memory.attribute_columns();
        attributes_out.write(KmbAttributes {
            attributes: columns.set(),
            columns: columns.set().count_ones(),
            data: columns.data().as_ptr(),
            data_len: columns.data().len(),
            ends: columns.ends().as_ptr(),
        });
        Ok(())
    })
}

/// Frees a page once; for a page of a subscription, this lets the database send further bytes. NULL
/// is harmless.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_page_free(page: *mut KmbPage) {
    // SAFETY: the caller passes NULL or a page of its own.
    quietly(|| unsafe { OwnedPage::free(page) });
}
