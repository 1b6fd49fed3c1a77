//! A member's log and engine as openraft's storage and state machine.
//!
//! [`open`] opens the folder. The newest entries are in the [`tail::Tail`], from which links, the
//! disk and the engine take them at the same time. Invariants: votes, entries and cuts reach the
//! disk in one order, and an entry is applied only when this member's own file has it.

pub(crate) mod apply;
pub(crate) mod open;
pub(crate) mod store;
pub(crate) mod tail;
pub(crate) mod trust;
pub(crate) mod writer;
