//! The forms in which FHIR resources refer to a patient: relative, absolute, versioned, by URN and
//! by search.

use crate::failure::{CliResult, Failure};

const UUID_URN: &str = "urn:uuid:";
pub(super) const OID_URN: &str = "urn:oid:";

/// Parses `--fhir-base`.
pub(super) fn parse_base(url: &str) -> Result<String, String> {
    let is_base = after_scheme(url).is_some() && !url.contains(['?', '#', '@', ' ']);
    match is_base && !server_name(url).is_empty() {
        true => Ok(url.to_string()),
        false => Err("write the server's base URL, such as https://example.org/fhir".to_string()),
    }
}

fn after_scheme(url: &str) -> Option<&str> {
    let (scheme, rest) = url.split_once("://")?;
    ["http", "https"].iter().any(|known| scheme.eq_ignore_ascii_case(known)).then_some(rest)
}

/// A base URL without what may vary for one server: the scheme, the case of the host, a default
/// port and a final slash.
pub(super) fn server_name(base: &str) -> String {
    let rest = after_scheme(base).unwrap_or(base).trim_end_matches('/');
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let host = host.strip_suffix(":443").or(host.strip_suffix(":80")).unwrap_or(host);
    host.to_ascii_lowercase() + path
}

/// Whether a value is a reference to one version of a patient.
pub(super) fn is_patient_version(value: &str) -> bool {
    value.split_once("/_history/").is_some_and(|(resource, _)| resource.contains("Patient/"))
}

/// A reference without its version, and relative if it is to the server `base`. One to a contained
/// resource is empty, because unrelated resources use the same `#id`.
pub(super) fn referenced_resource<'a>(reference: &'a str, base: Option<&str>) -> &'a str {
    if reference.starts_with('#') {
        return "";
    }
    let resource = reference.split_once("/_history/").map_or(reference, |(resource, _)| resource);
    let (Some(base), Some(_)) = (base, after_scheme(resource)) else { return resource };
    let path = resource.split_once('?').map_or(resource, |(path, _)| path);
    let type_start = path.rmatch_indices('/').nth(usize::from(path == resource));
    match type_start {
        Some((at, _)) if server_name(&path[..at]) == server_name(base) => &resource[at + 1..],
        _ => resource,
    }
}

/// Returns the part of a reference before the patient's id; `None` if it refers to another type of
/// resource.
pub(super) fn before_patient_id(reference: &str) -> CliResult<Option<&str>> {
    let malformed = |what: &str| {
        Err(Failure::usage(format!("the reference {what}"))
            .hint("correct it, or take the subject from the patient's identifier"))
    };
    if let Some(uuid) = reference.strip_prefix(UUID_URN) {
        let is_hex = |group: &str| group.bytes().all(|byte| byte.is_ascii_hexdigit());
        if uuid.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && uuid.split('-').all(is_hex) {
            return Ok(Some(UUID_URN));
        }
        return malformed("is not a UUID, so other bundles may use it for other patients");
    }
    if reference.starts_with(OID_URN) {
        return Ok(Some(OID_URN));
    }
    let lower = reference.to_ascii_lowercase();
    if let Some(at) = lower.find("patient?") {
        let (before, search) = reference.split_at(at + "patient?".len());
        return match search.starts_with("identifier=") {
            true => Ok(Some(before)),
            false => malformed("is a search that may match several patients"),
        };
    }
    let is_segment = |at: &usize| *at == 0 || lower[..*at].ends_with('/');
    let Some(at) = lower.rfind("patient/").filter(is_segment) else {
        return Ok((!reference.contains(['/', '?', ':'])).then_some(""));
    };
    let (before, id) = reference.split_at(at + "patient/".len());
    if id.contains(|c: char| c.is_whitespace() || "/?#%".contains(c)) {
        return malformed("has more than an id and a version after Patient/");
    }
    Ok(Some(before))
}

/// What the user added before the reference in a form of subjects: `north` in `north/Patient/*`.
pub(super) fn own_prefix(subjects: &str) -> &str {
    let before = subjects.rsplit_once('*').map_or(subjects, |(before, _)| before);
    let before = &before[..url_start(before).unwrap_or(before.len())];
    let before = before.trim_end_matches(UUID_URN).trim_end_matches(OID_URN);
    // A template such as `patient/{subject.reference}` repeats the type.
    without_type(without_type(before))
}

pub(super) fn url_start(text: &str) -> Option<usize> {
    let lower = text.to_ascii_lowercase();
    lower.find("https://").or(lower.find("http://"))
}

/// Removes a final `Patient` and the punctuation around it.
pub(super) fn without_type(text: &str) -> &str {
    let is_mark = |c: char| !c.is_alphanumeric();
    let text = text.trim_end_matches(is_mark);
    match text.split_at_checked(text.len().saturating_sub("patient".len())) {
        Some((before, name)) if name.eq_ignore_ascii_case("patient") => {
            before.trim_end_matches(is_mark)
        }
        _ => text,
    }
}
