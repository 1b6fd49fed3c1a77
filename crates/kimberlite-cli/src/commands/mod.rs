//! The subcommands, one file each, with their options and the function that runs them. `args` lists
//! them, and `main` calls the one that was chosen.

pub(crate) mod append;
mod attribute_options;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod cluster;
pub(crate) mod dev;
mod dev_cluster;
mod dev_demo;
pub(crate) mod erase;
pub(crate) mod expire;
pub(crate) mod export;
mod filter_options;
pub(crate) mod follow;
mod generations;
mod histogram;
pub(crate) mod holds;
pub(crate) mod import;
pub(crate) mod key;
pub(crate) mod pages;
pub(crate) mod policies;
pub(crate) mod prove;
pub(crate) mod query;
mod ranges;
pub(crate) mod read;
pub(crate) mod readers;
pub(crate) mod removals;
pub(crate) mod repair;
pub(crate) mod restore;
mod salvage;
pub(crate) mod sign;
pub(crate) mod streams;
pub(crate) mod tail;
pub(crate) mod transact;
pub(crate) mod verify;
mod verify_signed;
