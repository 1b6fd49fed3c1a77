//! Validates the environment variables of a provider. object_store copies them into URLs and
//! headers unchecked, and panics if the result is invalid.

use kimberlite_wire::Error;

/// Errors never quote the value, which may be a secret.
pub(super) fn validate(name: &str, value: &str) -> Result<(), Error> {
    let upper_name = name.to_uppercase();
    let has = |words: &[&str]| words.iter().any(|word| upper_name.contains(word));
    let (is_valid, requirement) = if has(&["SERVICE_ACCOUNT_KEY", "PROXY", "USE_FABRIC"]) {
        // JSON, PEM and other formats that object_store parses itself.
        return Ok(());
    } else if has(&["ENDPOINT", "_URL", "FULL_URI", "AUTHORITY_HOST"]) {
        (is_http_url(value), "be a URL such as https://storage.example.com:9000")
    } else if has(&["TOKEN_FILE"]) {
        // The file is read for each request, whose errors quote its path.
        let is_path = kimberlite_crypto::shown_path(value.as_ref()) == value;
        (is_path && !value.contains(char::is_control), "be the path of a file, not a token")
    } else if has(&["RELATIVE_URI"]) {
        (value.starts_with('/') && consists_of(value, URL_PUNCTUATION), "be the path of a URL")
    } else if has(&["REGION", "ACCOUNT_NAME", "TENANT_ID", "AUTHORITY_ID"]) {
        (consists_of(value, "-._"), "contain only letters, digits, dashes, dots and underscores")
    } else {
        (!value.contains(char::is_control), "not contain line breaks or other control characters")
    };
    if is_valid { Ok(()) } else { Err(Error::invalid(format!("{name} must {requirement}"))) }
}

const URL_PUNCTUATION: &str = "-._~:/?[]@!$&()*+,;=%";

fn consists_of(value: &str, punctuation: &str) -> bool {
    value.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

/// The URL parser alone is too lenient: it accepts `host:9000`, spaces and extra slashes.
fn is_http_url(value: &str) -> bool {
    let authority = value.split_once("://").and_then(|(_, rest)| rest.split('/').next());
    authority.is_some_and(|authority| !authority.is_empty() && consists_of(authority, "-._:[]"))
        && consists_of(value, URL_PUNCTUATION)
        && reqwest::Url::parse(value).is_ok_and(|url| ["http", "https"].contains(&url.scheme()))
}
