//! Results that are taken batch by batch as they arrive.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kimberlite_wire::{Column, Error, ErrorCode, Request, Tagged};

use super::result::QueryResult;
use super::row::find_column;
use super::row_batches::{RowBatchReader, check_width, columns_and_position};
use crate::backend::{Backend, ResponseStream};
use crate::config::CallOptions;
use crate::wait::timer::Timer;

/// The rows of a query, a batch at a time as they arrive. Dropping or closing the cursor stops the
/// query.
pub struct RowCursor {
    columns: Arc<[Column]>,
    position: u64,
    batches: RowBatchReader,
    /// `None` once the cursor is closed.
    response: Option<ResponseStream>,
    timeout_ms: u64,
    /// Keeps the client open as long as its cursor.
    backend: Arc<Backend>,
}

impl RowCursor {
    pub(crate) async fn open(
        backend: &Arc<Backend>,
        request: Tagged<Request>,
        options: &CallOptions,
    ) -> Result<RowCursor, Error> {
        let (opened, response) = backend.stream(request, options).await?;
        let (columns, position) = columns_and_position(opened.body)?;
        Ok(RowCursor {
            columns,
            position,
            batches: RowBatchReader::default(),
            response: Some(response),
            timeout_ms: backend.timeout_ms(options)?,
            backend: Arc::clone(backend),
        })
    }

    /// The columns in order.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// The index of the column of a name, as in [`QueryResult::column_index`].
    pub fn column_index(&self, name: &str) -> Option<usize> {
        find_column(&self.columns, name).ok()
    }

    /// The index of the column of a name, as in [`QueryResult::find_column`].
    pub fn find_column(&self, name: &str) -> Result<usize, Error> {
        find_column(&self.columns, name)
    }

    /// The position that the rows reflect.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// A result without rows, with the cursor's columns and position.
    pub fn schema(&self) -> QueryResult {
        QueryResult::new(Arc::clone(&self.columns), self.position, Vec::new())
    }

    /// The next batch of rows, as a result of its own; `None` after the last. TIMEOUT if it does
    /// not arrive within the call's deadline, which applies to each batch, or if the whole query
    /// takes longer than the database's own limit. Any error closes the cursor, and later calls
    /// return CLOSED.
    pub async fn next_batch(&mut self) -> Result<Option<QueryResult>, Error> {
        self.backend.process().check()?;
        if let Err(e) = self.backend.closed().check() {
            // Batches that arrived before the close are not returned after it.
            self.close();
            return Err(e);
        }
        let next = self.receive_batch().await;
        if next.is_err() {
            // This stops the query, and keeps the next call from reporting a complete result.
            self.close();
        }
        next
    }

    async fn receive_batch(&mut self) -> Result<Option<QueryResult>, Error> {
        let mut timer = Timer::after(Duration::from_millis(self.timeout_ms));
        loop {
            if let Some(batch) = self.batches.ready.pop_front() {
                check_width(&self.columns, std::slice::from_ref(&batch))?;
                let columns = Arc::clone(&self.columns);
                return Ok(Some(QueryResult::new(columns, self.position, vec![batch])));
            }
            let response = self.response.as_mut().ok_or_else(cursor_closed)?;
            let next = response.next_chunk(&mut timer, self.timeout_ms, "query");
            let Some(chunk) = next.await? else {
                self.batches.finish()?;
                return Ok(None);
            };
            self.batches.feed(&chunk)?;
            response.flow_control().grant(chunk.len() as u64);
        }
    }

    /// Stops the query. Batches that were returned stay valid.
    pub fn close(&mut self) {
        self.response = None;
        self.batches = RowBatchReader::default();
    }
}

impl fmt::Debug for RowCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RowCursor")
            .field("columns", &self.columns)
            .field("position", &self.position)
            .finish()
    }
}

/// CLOSED.
fn cursor_closed() -> Error {
    Error::new(ErrorCode::Closed, "the cursor is closed")
}
