//! Erasure requests. The modules are listed in the order in which a request passes through them.
//!
//! Each request is one record in the applied state, [`crate::state::ErasureRequest`], and each of
//! its calls is a filing whose stages are the table in [`crate::state::Filing::apply`].

// A call files its selection, and the database stores its subjects.
mod call;
pub(crate) mod stored_subjects;

// The selected events are erased, and the call returns a receipt.
mod attempt;
mod matching;
mod receipt;
mod unnotified;

// The database waits for readers and workers, and searches a last time.
mod advance;
mod last_search;
mod waits;

// A person decides what the database cannot.
mod decision;
mod settle;

// Reports show what keeps the request open.
mod blockers;
mod copies;
mod protections;
mod report;
mod status;

// Once nothing does, the database signs a statement.
mod scope;
mod statement;

// Every step loads the record here, which converts what earlier releases stored.
mod conversion;
mod earlier_releases;
pub(crate) mod records;

pub(crate) use self::advance::advance_requests;
pub(crate) use self::call::erase;
pub(crate) use self::settle::settle_erasure;
pub(crate) use self::status::{pending_readers, removal_status};
