//! Names of the released version that have been replaced. Programs that use them keep working.

use super::PreparedStatement;
// A trait cannot have a deprecated alias.
#[doc(hidden)]
pub use super::Snapshot as Cut;

/// A compiled statement.
#[deprecated(note = "use `PreparedStatement`")]
pub type Prepared = PreparedStatement;
