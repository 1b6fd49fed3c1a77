//! The text of an address: what to strip from it, and how errors and logs show it.

use kimberlite_wire::Error;
use kimberlite_wire::secrets::mask;

/// An address without the spaces, line ends and quotes that copying it from a file or a shell left
/// around it.
pub(super) fn trimmed(text: &str) -> &str {
    let text = text.trim();
    let quoted = |quote| text.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote));
    quoted('"').or_else(|| quoted('\'')).map_or(text, str::trim)
}

/// An address as errors and logs may show it: without user, password and parameters.
pub(crate) fn redacted(address: &str) -> String {
    let (scheme, rest) = match address.split_once("://") {
        Some((scheme, rest)) => (format!("{scheme}://"), rest),
        None => (String::new(), address),
    };
    // A password may contain any character that has a meaning elsewhere. `=` precedes the values
    // in connection strings such as `Host=db;Password=x`.
    let end = rest.find(['?', '#', '=']).map_or(rest.len(), |at| at + 1);
    let start = rest.rfind('@').map_or(0, |at| at + 1);
    let user = if start > 0 { "...@" } else { "" };
    let parameters = if end < rest.len() { "..." } else { "" };
    let shown = format!("{scheme}{user}{}{parameters}", rest.get(start..end).unwrap_or_default());
    // A directory's name may be random without being a secret.
    if shown.starts_with("embedded:") { shown } else { mask(&shown) }
}

/// INVALID_ARGUMENT: names the address and says why it is refused.
pub(super) fn invalid(address: &str, why: &str) -> Error {
    Error::invalid(format!("address {:?} {why}", redacted(address)))
}
