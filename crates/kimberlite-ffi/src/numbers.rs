//! The C names of numbers whose values the contract gives, in `generated`.

/// An error's number: `KMB_OK` or one of `KMB_ERR_*`. A newer server may send a number that this
/// version does not know.
pub type KmbError = u32;

/// The type of a parameter or of a cell: `KMB_PARAM_*`.
pub type KmbParamType = u32;
