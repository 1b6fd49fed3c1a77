//! Writes the lines of Python's `export_events` with the formatter that the CLI uses. The SDK calls
//! this through ctypes, so it needs no interpreter and has no Python implementation.

use kimberlite_client::Page;
use kimberlite_client::export::push_event;
use kimberlite_wire::Error;

use crate::boundary::arguments::{OutParam, null};
use crate::boundary::boundary;
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::results::{KmbPage, KmbRecord, OwnedPage, record_pointer};

/// A call returns after the line that reaches this size. JSON can be six times as long as its data,
/// so the lines of a whole page could need far more memory than the page.
const PIECE_BYTES: usize = 1 << 20;

/// Formats a page's events from the index `start`: at least one, and none from the index `end`. The
/// outputs are a KmbRecord whose data is their lines, and the index of the next event.
#[unsafe(no_mangle)]
unsafe extern "C" fn kmb_python_v1_export_lines(
    page: *const KmbPage,
    start: usize,
    end: usize,
    lines_out: *mut *mut KmbRecord,
    next_out: *mut usize,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let lines_out = OutParam::new("lines_out", lines_out)?;
        let next_out = OutParam::new("next_out", next_out)?;
        let page = page.cast::<OwnedPage>().as_ref().ok_or_else(|| null("page"))?;
        let (lines, next) = lines_of(&page.memory.0, start, end)?;
        lines_out.write(record_pointer(lines.into_bytes()).0);
        next_out.write(next);
        Ok(())
    })
}

fn lines_of(page: &Page, start: usize, end: usize) -> Result<(String, usize), Error> {
    let count = page.count();
    if start >= end || end > count {
        let detail = format!("the range is {start} to {end}, but the page has {count} events");
        return Err(Error::invalid(detail));
    }
    let mut lines = String::new();
    let mut next = start;
    for event in page.events().take(end).skip(start) {
        push_event(&mut lines, &event, &page.attributes(next).unwrap_or_default(), None);
        lines.push('\n');
        next += 1;
        if lines.len() >= PIECE_BYTES {
            break;
        }
    }
    Ok((lines, next))
}
