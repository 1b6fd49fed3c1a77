//! Names of the released version that have been replaced. Programs that use them keep working.

// A trait cannot have a deprecated alias.
use super::PreparedStatement;
#[doc(hidden)]
pub use super::Snapshot as Cut;

/// A compiled statement.
#[deprecated(note = "use `PreparedStatement`")]
pub type Prepared = PreparedStatement;
