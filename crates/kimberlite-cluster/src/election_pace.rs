//! Gives an election the time that this member's disk and links need for it.
//!
//! openraft starts another election after a fixed time, which would supersede one that is merely
//! slow. After each step of an election, a member therefore does not stand for a random multiple of
//! the measured time of a vote. Where votes are fast, openraft's own timeout is the longer one.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use tokio::time::Instant;

/// The range of that multiple, in percent. Its width separates candidates after a split vote.
const WAIT_PERCENT: std::ops::Range<u32> = 150..300;

#[derive(Debug, Default)]
pub(crate) struct ElectionPace {
    /// The round trip time to a majority, as of the last survey.
    pub round_trip: Duration,
    /// How long the last vote took to save.
    save: Duration,
    /// The last response time of a voter in the current elections.
    response: Duration,
    is_saving: bool,
    /// When the last vote was requested or saved.
    last_step: Option<Instant>,
    steps: u64,
}

impl ElectionPace {
    pub(crate) fn note_request(&mut self) {
        (self.last_step, self.steps) = (Some(Instant::now()), self.steps + 1);
    }

    pub(crate) fn note_response(&mut self, took: Duration) {
        self.response = took;
    }

    pub(crate) fn begin_save(&mut self) {
        self.is_saving = true;
    }

    /// `is_elected` if the vote names a leader, which ends the elections.
    pub(crate) fn end_save(&mut self, took: Duration, is_elected: bool) {
        (self.is_saving, self.save) = (false, took);
        if is_elected {
            self.response = Duration::ZERO;
        }
        self.note_request();
    }

    fn vote_time(&self) -> Duration {
        self.response.max(self.round_trip + self.save)
    }

    /// Whether the member may start an election. One stall must not delay it for long, so a vote
    /// counts as taking at most the election timeout.
    pub(crate) fn is_due(&self, member_id: u64, election_timeout: Duration) -> bool {
        let mut hasher = DefaultHasher::new();
        (member_id, self.steps).hash(&mut hasher);
        let percent = WAIT_PERCENT.start + hasher.finish() as u32 % WAIT_PERCENT.len() as u32;
        let wait = self.vote_time().min(election_timeout) * percent / 100;
        !self.is_saving && self.last_step.is_none_or(|at| at.elapsed() >= wait)
    }

    /// Describes votes that take longer than openraft expects.
    pub(crate) fn describe(&self, election_timeout: Duration) -> Option<String> {
        let [vote, save, round_trip] =
            [self.vote_time(), self.save, self.round_trip].map(|time| time.as_millis());
        let advice = match self.vote_time() > election_timeout {
            true => "; raise cluster.election_timeout_ms above that",
            false => "",
        };
        (self.vote_time() > election_timeout / 4).then(|| {
            format!(
                "elections are slow: a vote takes {vote} ms, with {save} ms for this member's disk \
                 and {round_trip} ms for a round trip{advice}"
            )
        })
    }
}
