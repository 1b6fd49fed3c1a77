//! An event-sourced service's everyday commands, versus PostgreSQL through each language's usual
//! driver. `aged` and `commands` are the experiments, and `service` describes the programs that do
//! the work.

pub mod aged;
mod aged_database;
pub mod client;
pub mod commands;
mod counters;
mod dataset;
mod postgres;
mod service;
mod side;
mod targets;
mod turns;

/// The initial number of events per aggregate.
const EVENTS: usize = 20;
