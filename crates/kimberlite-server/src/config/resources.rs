//! The `[resources]` section: one budget for memory and one for files.

use serde::{Deserialize, Serialize};
use toml::de::DeTable;

use super::problems::Problems;

pub(super) const MIN_MEMORY_BYTES: u64 = 256 << 20;
pub(super) const MIN_OPEN_FILES: u64 = 16;

/// The budgets. Changes need a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ResourcesConfig {
    /// The memory that the caches, queries, requests and buffers share. 0 means half of the memory
    /// of the machine or container, but at least 256 MiB and at most 4 GiB; outside Linux, 2 GiB.
    pub memory_bytes: u64,
    /// How many segments and index files stay open. 0 means as many as the descriptor limit and the
    /// memory allow.
    pub open_files: u64,
}

/// The sections and keys of the options that a file sets, even if only to their defaults. They are
/// not a setting themselves, so all values of this type are equal.
#[derive(Clone, Debug, Default)]
pub(crate) struct StatedOptions(Vec<(String, String)>);

impl PartialEq for StatedOptions {
    fn eq(&self, _: &StatedOptions) -> bool {
        true
    }
}

impl StatedOptions {
    pub(super) fn of(table: &DeTable<'_>) -> StatedOptions {
        let sections = table.iter().filter_map(|(name, it)| Some((name, it.get_ref().as_table()?)));
        let options = sections.flat_map(|(name, section)| {
            section.keys().map(move |key| (name.get_ref().to_string(), key.get_ref().to_string()))
        });
        StatedOptions(options.collect())
    }

    pub(super) fn includes(&self, section: &str, key: &str) -> bool {
        self.0.iter().any(|stated| stated.0 == section && stated.1 == key)
    }
}

impl ResourcesConfig {
    pub(super) fn find_problems(&self, problems: &mut Problems) {
        for (option, value, least) in [
            ("memory_bytes", self.memory_bytes, MIN_MEMORY_BYTES),
            ("open_files", self.open_files, MIN_OPEN_FILES),
        ] {
            if (1..least).contains(&value) {
                problems.add(format!(
                    "resources.{option} is {value}; it must be at least {least}, or 0 to derive it \
                     from the machine"
                ));
            }
        }
    }
}
