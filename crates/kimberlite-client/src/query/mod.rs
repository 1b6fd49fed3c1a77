//! Results of SQL queries: whole, or batch by batch, with cells as Rust types.
//!
//! Cells are read in place from the batches that arrived. No error or log shows the value of a
//! cell.

pub(crate) mod cursor;
pub(crate) mod from_row;
pub(crate) mod labels;
pub(crate) mod mask;
pub(crate) mod packed_cells;
pub(crate) mod params;
pub(crate) mod result;
pub(crate) mod row;
mod row_batches;
