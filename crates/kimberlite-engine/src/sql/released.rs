//! Names of the released version that have been replaced. Programs that use them keep working.

// A trait cannot have a deprecated alias.
#[doc(hidden)]
pub use super::snapshot::Snapshot as Cut;
use super::statement::prepared::PreparedStatement;

/// A compiled statement.
#[deprecated(note = "use `PreparedStatement`")]
pub type Prepared = PreparedStatement;
