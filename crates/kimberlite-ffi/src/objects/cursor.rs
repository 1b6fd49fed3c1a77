//! A cursor behind its handle: calls take turns at its rows.

use std::sync::Arc;

use kimberlite_client::{Column, QueryResult, RowCursor};
use kimberlite_wire::Error;

use super::client::ClientState;
use super::closable::Closable;
use crate::boundary::handles::HandleTable;

/// Gives the rows of a query as they arrive, a batch at a time.
///
/// Ownership: made by kmb_query_cursor or a completion of kmb_submit_query_cursor, closed by
/// kmb_cursor_close. Threads: safe from every thread; calls take turns.
pub struct KmbCursor {
    _private: [u8; 0],
}

pub(crate) static CURSORS: HandleTable<CursorState> = HandleTable::new(5, "KmbCursor");

/// A cursor behind its handle.
pub(crate) struct CursorState {
    pub(crate) client: Arc<ClientState>,
    pub(crate) schema: QueryResult,
    pub(crate) rows: Closable<RowCursor>,
}

impl CursorState {
    /// The next batch; `None` after the last.
    pub(crate) async fn next(&self) -> Result<Option<QueryResult>, Error> {
        let mut rows = self.rows.lock().await?;
        self.rows.until_closed(rows.next_batch()).await
    }

    /// The columns in order.
    pub(crate) fn columns(&self) -> &[Column] {
        self.schema.columns()
    }

    /// Ends the query too, unless a call is running: that call then drops the rows as it ends.
    fn close(&self) {
        self.rows.close();
        if let Some(mut rows) = self.rows.try_lock() {
            rows.close();
        }
    }
}

/// The cursor of a handle.
pub(crate) fn get(cursor: *const KmbCursor) -> Result<Arc<CursorState>, Error> {
    CURSORS.get("cursor", cursor)
}

/// Closes the cursor of a handle; a stale one is harmless.
pub(crate) fn close(cursor: *mut KmbCursor) -> Result<(), Error> {
    if let Some(cursor) = CURSORS.remove("cursor", cursor)? {
        cursor.close();
    }
    Ok(())
}

/// Closes every cursor.
pub(crate) fn close_all() {
    CURSORS.drain().iter().for_each(|cursor| cursor.close());
}
