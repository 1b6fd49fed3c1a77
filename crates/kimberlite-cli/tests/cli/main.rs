//! Tests the real binary with real servers, folders, pipes and terminals.

mod acting;
#[cfg(unix)]
mod aggregate_model;
mod attributes;
mod audit;
#[cfg(unix)]
mod backup;
#[cfg(unix)]
mod backup_keys;
#[cfg(unix)]
mod bucket;
mod clock;
#[cfg(unix)]
mod cluster;
mod cluster_damage;
mod codes;
mod commands;
mod common;
mod compression;
mod copies;
mod encryption;
mod erased_imports;
mod erasure_decisions;
mod expired_ranges;
mod exports;
mod files;
mod filters;
mod follow;
mod groups;
mod guesses;
mod guide;
mod healthcare;
mod identities;
mod index_copies;
mod mapping;
mod mcp;
mod migration;
#[cfg(unix)]
mod mock_store;
mod options;
mod pipes;
mod proofs;
#[cfg(unix)]
mod providers;
mod records;
mod released;
mod removal;
mod resume;
mod retention;
mod rules;
mod secrets;
mod subject_request;
mod tables;
#[cfg(unix)]
mod tenants;
#[cfg(target_os = "linux")]
mod terminal;
mod transact;
#[cfg(unix)]
mod transfer_model;
#[cfg(unix)]
mod vault;
mod views;
