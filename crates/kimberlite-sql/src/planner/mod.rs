//! Plans the joins of one SELECT, given the trees of its tables and conditions.
//!
//! SQLite only runs nested loops, and cannot index an expression of a virtual table. A table that
//! it would scan for every outer row is therefore replaced by a [`Lookup`](crate::Lookup).
//! `graph` finds the keys, `order` chooses the loops, and `render` writes the new clauses.
//! `guards` orders the conditions that can fail.
//!
//! Invariant: SQLite still evaluates every condition, except for one equality that is exactly a
//! lookup's own comparison. Other keys are hashes, which only narrow the candidates.

mod alternatives;
mod block;
mod graph;
mod guards;
mod index_hints;
mod order;
mod render;

pub(crate) use alternatives::MAX_ALTERNATIVES;
pub(crate) use block::{Block, Context, Estimate, Join, Source};
pub(crate) use graph::Graph;
pub(crate) use index_hints::with_index_hints;
pub(crate) use order::choose_order;
pub(crate) use render::{Rendered, render};
