//! Lets the callers that a group has just answered join the next one.
//!
//! With one group in flight, callers who wait for their answers fall into two halves that take
//! turns, so that each append takes two commits. Waiting for the other half pays if it is back
//! sooner than a commit takes. Callers who send at their own pace are not, so each wait in vain
//! doubles the number of groups until the next.

use std::future::poll_fn;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::state::Node;
use crate::environment::lock;

const MAX_SKIPPED_GROUPS: u32 = 256;
/// The longest wait, however long a commit has taken.
const MAX_WAIT: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Gathering {
    /// How many more groups begin without waiting, and how many did after the last wait in vain.
    skipping: u32,
    skipped: u32,
}

impl Gathering {
    /// Waits after a group of `answered` writes, during which `waiting` more have come.
    pub(super) async fn wait(
        &mut self,
        node: &Node,
        answered: usize,
        waiting: usize,
        took: Duration,
    ) {
        if waiting == 0 && answered <= 1 {
            return;
        }
        if self.skipping > 0 {
            self.skipping -= 1;
            return;
        }
        let (started, bound) = (Instant::now(), took.min(MAX_WAIT));
        let all_back = poll_fn(|cx| lock(&node.committer).poll_waiting(cx, waiting + answered));
        let _ = timeout(bound, all_back).await;
        if started.elapsed() < bound {
            self.skipped /= 2;
        } else {
            self.skipped = (self.skipped * 2).clamp(1, MAX_SKIPPED_GROUPS);
            self.skipping = self.skipped;
        }
    }
}
