//! The options of requests in the contract, where a comment explains their keys.

use serde::{Deserialize, Serialize};

/// An option that is generated in every SDK.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct RequestOption {
    pub name: String,
    #[serde(rename = "type")]
    pub kind: OptionType,
    pub flag: Option<u32>,
    #[serde(default)]
    pub fixed_place: bool,
    #[serde(default)]
    pub single_stream: bool,
    #[serde(default)]
    pub worker: bool,
    /// Whether it selects a past state, so that a given 0 must not be mistaken for unset.
    #[serde(default)]
    pub past: bool,
    /// Whether only the SDKs set it, so that it is hidden from programs.
    #[serde(default)]
    pub internal: bool,
    pub doc: String,
}

#[derive(Clone, Copy, Deserialize, Serialize, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub enum OptionType {
    Bool,
    Offset,
    U64,
    Time,
    DataClass,
    String,
}

impl RequestOption {
    /// `used_flags` has the bits that the option's C struct already uses.
    pub fn check(&self, used_flags: u64, is_for_appends: bool) -> Result<(), &'static str> {
        if self.flag.is_some()
            != matches!(self.kind, OptionType::Bool | OptionType::Offset | OptionType::DataClass)
        {
            return Err(
                "a bool, an offset or a data class needs a flag, and other types have none",
            );
        }
        if self.flag.is_some_and(|bit| !bit.is_power_of_two() || u64::from(bit) & used_flags != 0) {
            return Err("flag must be a single unused bit");
        }
        if self.kind == OptionType::Time && !self.name.ends_with("_ns") {
            return Err("the name of a time must end with _ns");
        }
        if self.past && (is_for_appends || !matches!(self.kind, OptionType::U64 | OptionType::Time))
        {
            return Err("past is only for the positions and times of reads");
        }
        if !is_for_appends
            && (self.single_stream
                || matches!(self.kind, OptionType::DataClass | OptionType::String))
        {
            return Err("data_class, string and single_stream are only for appends");
        }
        Ok(())
    }
}
