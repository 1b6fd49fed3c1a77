//! The encodings in which JSON holds bytes.

use base64::Engine;
use base64::engine::general_purpose::{
    STANDARD, STANDARD_PAD_INDIFFERENT, URL_SAFE, URL_SAFE_PAD_INDIFFERENT,
};
use kimberlite_value::Scalar;

use super::call::{FunctionCall, FunctionDefinition, FunctionResult, function};
use super::compare::scalar;

pub(super) const FUNCTIONS: [FunctionDefinition; 4] = [
    function(c"kimberlite_base64", 1, |call| encoded(call, |bytes| STANDARD.encode(bytes))),
    function(c"kimberlite_base64_url", 1, |call| encoded(call, |bytes| URL_SAFE.encode(bytes))),
    function(c"kimberlite_byte_array", 1, |call| {
        encoded(call, |bytes| serde_json::to_string(bytes).unwrap_or_default())
    }),
    function(c"unbase64", 1, |call| {
        let bytes = match scalar(call, 0) {
            None => return FunctionResult::Null,
            Some(Scalar::Text(text) | Scalar::Bytes(text)) => {
                let url_safe = |_| URL_SAFE_PAD_INDIFFERENT.decode(text);
                STANDARD_PAD_INDIFFERENT.decode(text).or_else(url_safe).ok()
            }
            Some(_) => None,
        };
        let refused = || FunctionResult::refused("the argument of unbase64 is not Base64");
        bytes.map_or_else(refused, |bytes| call.return_blob(&bytes))
    }),
];

/// Returns the encoding of bytes as a blob, and any other value unchanged.
fn encoded(call: &FunctionCall<'_>, encode: fn(&[u8]) -> String) -> FunctionResult {
    match scalar(call, 0) {
        Some(Scalar::Bytes(bytes)) => call.return_blob(encode(bytes).as_bytes()),
        _ => call.return_argument(0),
    }
}
