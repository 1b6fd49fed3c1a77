//! A filing together with its subjects, which exist only in memory and in the stream `_requests`.

use crate::state::Filing;

#[derive(Clone)]
pub(super) struct Part {
    pub(super) filing: Filing,
    pub(super) subjects: Vec<String>,
    /// False for a new call, and while a member lacks format 5.
    pub(super) is_filed: bool,
}
