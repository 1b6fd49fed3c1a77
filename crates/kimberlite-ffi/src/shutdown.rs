//! Closes everything that the library holds.

use kimberlite_client::trim_page_pool;

use crate::boundary::boundary;
use crate::detail::KmbDetail;
use crate::library::log;
use crate::numbers::KmbError;
use crate::objects::{cursor, reader, subscription};
use crate::streams::trim_send_buffers;
use crate::{client, queue};

/// Closes every client within timeout_ms, and every queue, reader, cursor, subscription and options
/// builder; removes the log callback; and frees the memory that the library keeps for reuse.
/// Results stay valid until they are freed. The library can be used again afterwards. TIMEOUT if a
/// client took longer to close.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_shutdown(
    timeout_ms: u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let closed = client::close_all(timeout_ms);
        queue::close_all();
        reader::close_all();
        cursor::close_all();
        subscription::close_all();
        client::free_all_options();
        log::stop();
        trim_page_pool();
        trim_send_buffers();
        closed
    })
}
