//! Gives a restored database the removals, requests and rules from after its target.

mod carry_over;
mod later_changes;
mod later_subjects;
mod losses;
mod notes;
mod removals;
mod spared;

pub use self::carry_over::LaterRule;
pub(crate) use self::carry_over::carry_over;
pub use self::later_changes::LaterChanges;
pub use self::losses::ProtectedLoss;
pub(crate) use self::notes::{reapply_notes, restore_subjects};
pub use self::removals::ReappliedRecords;
pub(crate) use self::removals::{copy_removals, reapply, record_skipped, removal_records};
