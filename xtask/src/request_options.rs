//! The options of reads and subscriptions in the contract, where a comment explains their keys.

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
    pub worker: bool,
    pub doc: String,
}

#[derive(Clone, Copy, Deserialize, Serialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum OptionType {
    Bool,
    Offset,
    U64,
    Time,
}

impl RequestOption {
    /// `used_flags` has the bits that the option's C struct already uses.
    pub fn check(&self, used_flags: u64) -> Result<(), &'static str> {
        if self.flag.is_some() != matches!(self.kind, OptionType::Bool | OptionType::Offset) {
            return Err("a bool or an offset needs a flag, and other types have none");
        }
        if self.flag.is_some_and(|bit| !bit.is_power_of_two() || u64::from(bit) & used_flags != 0) {
            return Err("flag must be a single unused bit");
        }
        if self.kind == OptionType::Time && !self.name.ends_with("_ns") {
            return Err("the name of a time must end with _ns");
        }
        Ok(())
    }
}
