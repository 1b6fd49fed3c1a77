//! Which entries the voters and learners can read, according to their member formats.

use super::state::Node;
use crate::members::{FORMAT, OLDEST_FORMAT};

/// Whether the voters and learners can read ordinary writes.
pub(super) enum Formats {
    Current,
    /// The member at this address last ran a release before the last one.
    Outdated(String),
    /// Every member runs a current release, but the log does not say so yet. Writes wait for that,
    /// so that none fails just after all members were restarted.
    BeingAnnounced,
}

pub(super) fn check_formats(node: &Node) -> Formats {
    let members = node.members();
    // Only a simulated member has a lower format of its own.
    let needed = OLDEST_FORMAT.min(node.info.format);
    let mut formats = Formats::Current;
    for (id, logged) in members.membership().nodes() {
        if logged.format >= needed {
            continue;
        }
        if running_format(node, *id).is_none_or(|format| format < needed) {
            return Formats::Outdated(logged.address.clone());
        }
        formats = Formats::BeingAnnounced;
    }
    formats
}

/// The address of a member that cannot read the entries of this release's features. The log decides
/// only for a member that does not respond, because it is out of date after an upgrade or rollback.
pub(super) fn member_below_format_6(node: &Node) -> Option<String> {
    let members = node.members();
    for (id, logged) in members.membership().nodes() {
        if running_format(node, *id).unwrap_or(logged.format) < FORMAT {
            return Some(logged.address.clone());
        }
    }
    None
}

/// The format of a member's process, if it responded to the last survey.
fn running_format(node: &Node, id: u64) -> Option<u16> {
    if id == node.id {
        return Some(node.info.format);
    }
    node.observed().peers.get(&id).map(|peer| peer.report.info.format)
}
