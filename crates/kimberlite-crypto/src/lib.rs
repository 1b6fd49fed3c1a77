//! Kimberlite's keys and encryption at rest.
