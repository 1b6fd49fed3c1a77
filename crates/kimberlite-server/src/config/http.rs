//! The `[http]` section.

use serde::{Deserialize, Serialize};

use super::console::origin;
use super::problems::Problems;

/// The HTTP API, which is served under `/v1/` on the client port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct HttpConfig {
    /// Whether the API is served.
    pub enabled: bool,
    /// The origins of the web pages that may call it.
    pub allowed_origins: Vec<String>,
}

impl HttpConfig {
    pub(super) fn find_problems(&self, problems: &mut Problems) {
        for (index, url) in self.allowed_origins.iter().enumerate() {
            // Browsers send the origin in lower case.
            if origin(&url.to_ascii_lowercase()).as_ref() != Some(url) || !url.starts_with("http") {
                problems.add(format!(
                    "http.allowed_origins[{index}] is not an origin; write a scheme and a host in \
                     lower case and without a path, such as \"https://app.example.com\""
                ));
            }
        }
    }
}
