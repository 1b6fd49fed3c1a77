//! A filing together with its subjects, which exist only in memory and in the stream `_requests`.

use crate::state::Filing;

#[derive(Clone)]
pub(crate) struct Part {
    pub(crate) filing: Filing,
    pub(crate) subjects: Vec<String>,
    /// False for a new call, and while a member lacks format 5.
    pub(crate) is_filed: bool,
}
