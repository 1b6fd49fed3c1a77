//! Signed checkpoints and proofs: the operations `sign_ledger`, `prove`, `read_ledger` and
//! `move_tenant`.
//!
//! Invariants: only committed records are signed; a stream's heads ascend and are at most 256
//! blocks apart; hashes that are recomputed from the log are checked against the tree in memory.

mod heads;
mod ledger_path;
mod move_tenant;
mod prove;
mod records;
mod sign;
mod tree;

pub(crate) use self::ledger_path::LedgerPath;
pub(crate) use self::move_tenant::move_tenant;
pub(crate) use self::prove::prove;
pub(crate) use self::records::read_ledger;
pub(crate) use self::sign::cover_audit;
pub(crate) use self::sign::sign;
