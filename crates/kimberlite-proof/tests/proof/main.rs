//! Tests verification against a model of a database whose operator also holds the signing key.

mod checkpoints;
mod history;
mod model;
mod proofs;
mod tree;
