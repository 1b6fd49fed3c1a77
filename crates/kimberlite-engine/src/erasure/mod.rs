//! Erasure requests, from their filing to their signed statement.

pub(crate) mod advance;
mod attempt;
mod attest;
mod blockers;
mod earlier_releases;
mod erase;
mod last_search;
mod pending_readers;
pub(crate) mod request;
mod scope;
mod settle;
mod status;
pub(crate) mod stored_subjects;
mod unnotified;

pub(crate) use self::advance::advance_requests;
pub(crate) use self::erase::erase;
pub(crate) use self::pending_readers::pending_readers;
pub(crate) use self::settle::settle_erasure;
pub(crate) use self::status::removal_status;
