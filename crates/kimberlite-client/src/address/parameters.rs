//! The parameters of an embedded address, as in `embedded:clinic?key_file=data.keys&read_only`.
//!
//! Values are not percent-decoded. Paths may contain `?` and `&`, which separate parameters only
//! before a parameter's name. Either works between parameters, so a program can append one to an
//! address without parsing it.

use std::path::{Path, PathBuf};

/// The parameters that errors list.
pub(super) const SUPPORTED: &str =
    "read_only, create, key_file, signing_key_file and allow_removal";

/// How an embedded database is opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct EmbeddedParameters {
    pub(super) read_only: bool,
    /// `create=false`: neither the database nor the tenant is created.
    pub(crate) must_exist: bool,
    pub(crate) key_file: Option<PathBuf>,
    pub(crate) signing_key_file: Option<PathBuf>,
    pub(crate) allow_removal: bool,
}

/// Splits a directory or name from its parameters. The error continues a sentence about the
/// address, and quotes no value.
pub(super) fn split<'a>(
    text: &'a str,
    home: Option<&Path>,
) -> Result<Option<(&'a str, EmbeddedParameters)>, String> {
    let Some((target, list)) = split_before(text, starts_list) else { return Ok(None) };
    let (mut parameters, mut seen) = (EmbeddedParameters::default(), Vec::new());
    let mut remaining = Some(list);
    while let Some(list) = remaining {
        let next = split_before(list, continues_list);
        remaining = next.map(|(_, rest)| rest);
        let (name, rest) = split_name(next.map_or(list, |(first, _)| first));
        if seen.contains(&name) {
            return Err(format!("has the parameter {name} twice"));
        }
        seen.push(name);
        match name {
            "read_only" => parameters.read_only = boolean(name, rest)?,
            "create" => parameters.must_exist = !boolean(name, rest)?,
            "allow_removal" => parameters.allow_removal = boolean(name, rest)?,
            "key_file" => parameters.key_file = Some(path(name, rest, home)?),
            "signing_key_file" => parameters.signing_key_file = Some(path(name, rest, home)?),
            _ => return Err(format!("has an unknown parameter; it takes only {SUPPORTED}")),
        }
    }
    Ok(Some((target, parameters)))
}

/// Splits at the first `?` or `&` that is a separator, given the text after it.
fn split_before(text: &str, separates: fn(&str, &str) -> bool) -> Option<(&str, &str)> {
    let mut marks = text.match_indices(['?', '&']);
    let (at, _) = marks.find(|(at, mark)| separates(mark, &text[at + 1..]))?;
    Some((&text[..at], &text[at + 1..]))
}

fn starts_list(mark: &str, rest: &str) -> bool {
    mark == "?" && is_known(rest)
}

fn continues_list(mark: &str, rest: &str) -> bool {
    is_known(rest) || (mark == "&" && has_value(rest))
}

fn split_name(text: &str) -> (&str, &str) {
    let is_in_name = |byte: &u8| byte.is_ascii_alphabetic() || b"_-".contains(byte);
    text.split_at(text.bytes().take_while(is_in_name).count())
}

fn has_value(text: &str) -> bool {
    split_name(text).1.starts_with('=')
}

fn is_known(text: &str) -> bool {
    let (name, rest) = split_name(text);
    matches!(name, "read_only" | "create" | "key_file" | "signing_key_file" | "allow_removal")
        && matches!(rest.as_bytes(), [] | [b'=' | b'&' | b'?', ..])
}

fn boolean(name: &str, rest: &str) -> Result<bool, String> {
    match rest {
        "" | "=true" => Ok(true),
        "=false" => Ok(false),
        _ => Err(format!(
            "has an invalid {name}; write {name}=true or {name}=false, and join parameters with &"
        )),
    }
}

fn path(name: &str, rest: &str, home: Option<&Path>) -> Result<PathBuf, String> {
    let value = rest.strip_prefix('=').unwrap_or_default();
    if value.is_empty() {
        return Err(format!(
            "has an invalid {name}; write {name}=FILE, and join parameters with &"
        ));
    }
    Ok(match (value.as_bytes(), home) {
        ([b'~', b'/' | b'\\', ..], Some(home)) => home.join(&value[2..]),
        _ => PathBuf::from(value),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parameters combine in any order, and paths keep their special characters.
    #[test]
    fn address_parameters_are_split_from_paths() {
        let text = r"a?b&c?allow_removal&key_file=~/R&D/k%20=1&signing_key_file=\\?\C:\é&read_only";
        let expected = EmbeddedParameters {
            read_only: true,
            must_exist: false,
            key_file: Some("/home/ada/R&D/k%20=1".into()),
            signing_key_file: Some(r"\\?\C:\é".into()),
            allow_removal: true,
        };
        assert_eq!(split(text, Some(Path::new("/home/ada"))), Ok(Some(("a?b&c", expected))));
        assert_eq!(split("a?read_only/b?key_files", None), Ok(None));
    }

    /// A parameter that is appended with `?` leaves the path and earlier parameters unchanged.
    #[test]
    fn a_parameter_can_be_appended_to_any_address() {
        for text in ["db", "why?", "R&D", "db?read_only", "db?allow_removal=true&key_file=a?b"] {
            let (target, before) = split(text, None).unwrap().unwrap_or((text, Default::default()));
            let expected = EmbeddedParameters { must_exist: true, ..before };
            assert_eq!(split(&format!("{text}?create=false"), None), Ok(Some((target, expected))));
        }
    }

    /// An empty value, as from an unset variable, never disables encryption silently.
    #[test]
    fn invalid_address_parameters_are_rejected() {
        for (list, cause) in [
            ("key_file=", "key_file=FILE"),
            ("key_file&read_only", "key_file=FILE"),
            ("read_only=true,key_file=a", "with &"),
            ("key_file=?create=false", "key_file=FILE"),
            ("key_file=a&key_file=b", "twice"),
            ("read_only&key_command=x", "unknown parameter"),
            ("allow_removal=no", "allow_removal=true"),
        ] {
            let error = split(&format!("db?{list}"), None).unwrap_err();
            assert!(error.contains(cause), "{list}: {error}");
        }
    }
}
