//! Checks every message from a leader against this member's history.
//!
//! Raft assumes that committed entries never differ, and openraft skips them without comparing. A
//! rolled-back data directory or an accepted loss breaks that assumption.

use kimberlite_wire::Error;
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;

use crate::storage::tail::Tail;
use crate::storage::trust::HistoryMark;
use crate::types::RaftTypes;

/// Stops the member, and returns CORRUPTION, if the message contradicts its history. `acknowledged`
/// is the highest index that it has acknowledged to this leader.
pub(super) fn check(
    tail: &Tail,
    append: &AppendEntriesRequest<RaftTypes>,
    acknowledged: u64,
    mark: Option<HistoryMark>,
) -> Result<(), Error> {
    let state = tail.lock();
    let (leader, vote, last) = (append.vote.leader_id, state.vote, state.last().index);
    if leader.term < vote.term {
        // A deposed leader's entries may have been replaced legitimately.
        return Ok(());
    }
    let named = [append.prev_log_id, append.leader_commit, mark.map(|mark| mark.last)];
    let mut ids = named.into_iter().flatten().chain(append.entries.iter().map(RaftEntry::log_id));
    let why = if let Some(id) = ids.find(|id| state.trust.contradicts(id)) {
        format!("it has committed a different entry {}", id.index())
    } else if vote.is_elected && vote.term == leader.term && vote.candidate != leader.voted_for {
        format!("term {} had another leader", vote.term)
    } else if acknowledged > last && !state.trust.is_recovering() {
        // The loss left no trace, so votes may be forgotten as well.
        format!(
            "it has acknowledged entry {acknowledged}, but its log ends with entry {last}, so its \
             directory is an older copy or its disk has lost writes"
        )
    } else {
        drop(state);
        return mark.map_or(Ok(()), |mark| tail.compare(mark));
    };
    drop(state);
    Err(tail.diverge(why))
}
