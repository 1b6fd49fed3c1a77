//! Kimberlite's ledger records, signed checkpoints and proofs; no I/O.
