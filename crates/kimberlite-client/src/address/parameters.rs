//! The parameters of an embedded address, as in `embedded:clinic?key_file=data.keys&read_only`.
//!
//! Values are not percent-decoded. Paths may contain `?` and `&`, which separate parameters only
//! before a parameter's name.

use std::path::{Path, PathBuf};

use kimberlite_local::EmbeddedParameters;

/// The parameters that errors list.
pub(super) const SUPPORTED: &str =
    "read_only, key_file, signing_key_file, compression, index_copies and allow_removal";

/// Splits a directory or name from its parameters. The error continues a sentence about the
/// address, and quotes no value.
pub(super) fn split<'a>(
    text: &'a str,
    home: Option<&Path>,
) -> Result<Option<(&'a str, EmbeddedParameters)>, String> {
    let Some((target, list)) = split_before(text, b'?', is_known) else { return Ok(None) };
    let (mut parameters, mut seen) = (EmbeddedParameters::default(), Vec::new());
    let mut remaining = Some(list);
    while let Some(list) = remaining {
        let next = split_before(list, b'&', |rest| is_known(rest) || has_value(rest));
        remaining = next.map(|(_, rest)| rest);
        let (name, rest) = split_name(next.map_or(list, |(first, _)| first));
        if seen.contains(&name) {
            return Err(format!("has the parameter {name} twice"));
        }
        seen.push(name);
        match name {
            "read_only" => parameters.read_only = boolean(name, rest)?,
            "allow_removal" if rest == "=lazy" => {
                (parameters.allow_removal, parameters.is_removal_lazy) = (true, true);
            }
            "allow_removal" => parameters.allow_removal = boolean(name, rest)?,
            "compression" => parameters.compression = Some(boolean(name, rest)?),
            "index_copies" => parameters.index_copies = Some(boolean(name, rest)?),
            "key_file" => parameters.key_file = Some(path(name, rest, home)?),
            "signing_key_file" => parameters.signing_key_file = Some(path(name, rest, home)?),
            _ => return Err(format!("has an unknown parameter; it takes only {SUPPORTED}")),
        }
    }
    Ok(Some((target, parameters)))
}

fn split_before(text: &str, separator: u8, follows: fn(&str) -> bool) -> Option<(&str, &str)> {
    let at =
        (0..text.len()).find(|at| text.as_bytes()[*at] == separator && follows(&text[at + 1..]));
    at.map(|at| (&text[..at], &text[at + 1..]))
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
    let is_switch = matches!(name, "read_only" | "compression" | "index_copies" | "allow_removal");
    (is_switch || matches!(name, "key_file" | "signing_key_file"))
        && matches!(rest.as_bytes(), [] | [b'=' | b'&', ..])
}

fn boolean(name: &str, rest: &str) -> Result<bool, String> {
    match rest {
        "" | "=true" => Ok(true),
        "=false" => Ok(false),
        _ => Err(format!("has an invalid {name}; write {name}=true, and join parameters with &")),
    }
}

fn path(name: &str, rest: &str, home: Option<&Path>) -> Result<PathBuf, String> {
    let value = rest.strip_prefix('=').unwrap_or_default();
    if value.is_empty() || split_before(value, b'?', is_known).is_some() {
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
            key_file: Some("/home/ada/R&D/k%20=1".into()),
            signing_key_file: Some(r"\\?\C:\é".into()),
            compression: None,
            index_copies: None,
            allow_removal: true,
            is_removal_lazy: false,
        };
        assert_eq!(split(text, Some(Path::new("/home/ada"))), Ok(Some(("a?b&c", expected))));
        assert_eq!(split("a?read_only/b?key_files", None), Ok(None));
    }

    /// An empty value, as from an unset variable, never disables encryption silently.
    #[test]
    fn invalid_address_parameters_are_rejected() {
        for (list, cause) in [
            ("key_file=", "key_file=FILE"),
            ("key_file&read_only", "key_file=FILE"),
            ("key_file=a?read_only=true", "with &"),
            ("key_file=a&key_file=b", "twice"),
            ("read_only&key_command=x", "unknown parameter"),
            ("compression=zstd", "compression=true"),
            ("allow_removal=no", "allow_removal=true"),
        ] {
            let error = split(&format!("db?{list}"), None).unwrap_err();
            assert!(error.contains(cause), "{list}: {error}");
        }
    }
}
