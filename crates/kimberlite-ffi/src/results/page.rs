//! Packed pages of events.

use kimberlite_client::Page;

use crate::boundary::arguments::{OutParam, null};
use crate::boundary::{boundary, quietly};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::owned::{OwnedResult, ResultPointer};

/// A packed page of events. The data of event i are the `lens[i]` bytes that end before
/// `data[ends[i]]`. It is at offset first_offset + i, unless the page is filtered, backward or from
/// all streams; use kmb_page_origins for those.
///
/// Ownership: freed once by kmb_page_free; every pointer is valid until then. Threads: it never
/// changes, so any thread may read it.
#[repr(C)]
pub struct KmbPage {
    /// The number of events.
    pub count: usize,
    /// The offset of the first event.
    pub first_offset: u64,
    /// The data of all events, concatenated; not NULL, even if it is empty.
    pub data: *const u8,
    /// Bytes of data.
    pub data_len: usize,
    /// For each event, where it ends in data.
    pub ends: *const u32,
    /// For each event, how many bytes it has.
    pub lens: *const u32,
    /// For each event, when it was committed, in nanoseconds since the Unix epoch.
    pub timestamps: *const u64,
    /// The resume offset: the next read's from_offset, or before_offset when reading backwards.
    pub next_offset: u64,
    /// The stream end offset: the offset after the stream's last event when the page was read.
    pub end_offset: u64,
    /// The position that the page reflects. For a subscription, this is the position of the last
    /// event, or 0 if the page has no origins.
    pub position: u64,
}

/// The attributes of a page's events. With n events in the page, the value of event i in column c
/// ends before `data[ends[c * n + i]]` and begins where the value before it ends, or at 0. It is
/// empty if the event lacks the attribute, and otherwise valid UTF-8, or a time, which may be
/// unaligned. The pointers are valid as long as the page.
#[repr(C)]
pub struct KmbAttributes {
    /// The columns present, as a mask of 1 << KMB_ATTRIBUTE_…, in bit order. Later versions may set
    /// higher bits.
    pub attributes: u32,
    /// The number of columns.
    pub columns: u32,
    /// All values, column after column; not NULL, even if it is empty.
    pub data: *const u8,
    /// Bytes of data.
    pub data_len: usize,
    /// For each value, where it ends in data.
    pub ends: *const u32,
}

/// The locations and writers of a page's events. The pointers are valid as long as the page, and
/// not NULL.
///
/// Each event has a source: a stream and a writer. Source s has four UTF-8 strings: the stream
/// name, the writing principal, the person it acted for, and the purpose. String t ends before
/// `text[text_ends[4 * s + t]]` and begins where the previous string ends, or at 0. It is empty if
/// it is not known. The KmbPlace after an event is its position, its stream and its offset + 1.
#[repr(C)]
pub struct KmbOrigins {
    /// The page's event count; 0 for an unfiltered forward read or subscription of one stream.
    pub count: usize,
    /// For each event, its offset.
    pub offsets: *const u64,
    /// For each event, its position.
    pub positions: *const u64,
    /// For each event, the number of its source, from 0.
    pub sources: *const u32,
    /// The number of sources.
    pub source_count: usize,
    /// For each source, its stream.
    pub stream_ids: *const u64,
    /// The concatenated strings.
    pub text: *const u8,
    /// Bytes of text.
    pub text_len: usize,
    /// The end offset of each string.
    pub text_ends: *const u32,
}

/// The page of a command's step also owns the structs that the step has updated, as words.
pub(crate) type OwnedPage = OwnedResult<KmbPage, (Page, Vec<u64>)>;

/// A page for the caller, who frees it; NULL for `None`.
pub(crate) fn page_pointer(page: Option<Page>) -> ResultPointer<KmbPage> {
    let Some(page) = page else { return ResultPointer(std::ptr::null_mut()) };
    step_pointer(page, Vec::new())
}

/// Like [`page_pointer`], for a page that carries the updated structs of a step.
pub(crate) fn step_pointer(page: Page, structs: Vec<u64>) -> ResultPointer<KmbPage> {
    let public = KmbPage {
        count: page.count(),
        first_offset: page.first_offset(),
        data: page.data().as_ptr(),
        data_len: page.data().len(),
        ends: page.ends().as_ptr(),
        lens: page.lens().as_ptr(),
        timestamps: page.timestamps().as_ptr(),
        next_offset: page.resume_offset(),
        end_offset: page.stream_end_offset(),
        position: page.position(),
    };
    OwnedPage::new(public, (page, structs)).into_pointer()
}

/// Returns the attributes of a page's events, without copying them.
///
/// page: a pointer that the library returned, not a pointer to a copy. attributes_out: receives
/// them.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_page_attributes(
    page: *const KmbPage,
    attributes_out: *mut KmbAttributes,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let attributes_out = OutParam::new("attributes_out", attributes_out)?;
        let page = page.cast::<OwnedPage>().as_ref().ok_or_else(|| null("page"))?;
        let columns = page.memory.0.attribute_columns();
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

/// Returns the locations and writers of a page's events, without copying them.
///
/// page: a pointer that the library returned, not a pointer to a copy. origins_out: receives them.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_page_origins(
    page: *const KmbPage,
    origins_out: *mut KmbOrigins,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let origins_out = OutParam::new("origins_out", origins_out)?;
        let page = page.cast::<OwnedPage>().as_ref().ok_or_else(|| null("page"))?;
        let columns = page.memory.0.origin_columns();
        origins_out.write(KmbOrigins {
            count: columns.offsets().len(),
            offsets: columns.offsets().as_ptr(),
            positions: columns.positions().as_ptr(),
            sources: columns.sources().as_ptr(),
            source_count: columns.stream_ids().len(),
            stream_ids: columns.stream_ids().as_ptr(),
            text: columns.text().as_ptr(),
            text_len: columns.text().len(),
            text_ends: columns.text_ends().as_ptr(),
        });
        Ok(())
    })
}

/// Frees a page. Call it only once; NULL is ignored. Freeing a subscription's page lets the
/// database send more events.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_page_free(page: *mut KmbPage) {
    // SAFETY: the caller passes NULL or a page of its own.
    quietly(|| unsafe { OwnedPage::free(page) });
}
