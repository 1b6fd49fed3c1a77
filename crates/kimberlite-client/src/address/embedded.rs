//! The address of a database in this process: a folder or a name.
//!
//! No shell expands an address, so `~` is expanded here. But if the text as written names a folder
//! that holds a database, that folder is opened.

use std::path::{Path, PathBuf};

use kimberlite_local::{EmbeddedAddress, EmbeddedParameters};
use kimberlite_wire::Error;

use super::parameters::{self, SUPPORTED};
use super::text::{invalid, redacted, trimmed};

/// Parses `embedded:<folder>`, `memory:` and `memory:<name>` with their parameters; `None` for the
/// address of a server.
pub(super) fn parse_embedded(
    text: &str,
) -> Result<Option<(EmbeddedAddress, EmbeddedParameters)>, Error> {
    let address = trimmed(text);
    if address == ":memory:" {
        return Ok(Some((EmbeddedAddress::PrivateMemory, EmbeddedParameters::default())));
    }
    if let Some(name) = after_scheme(address, "memory") {
        return parse_memory(text, after_slashes(name)).map(Some);
    }
    if let Some(written) = after_scheme(address, "embedded") {
        let literal = text.strip_prefix("embedded:").unwrap_or(written);
        return parse_folder(text, literal, std::env::home_dir().as_deref()).map(Some);
    }
    if is_path(address) {
        let path = redacted(address.strip_prefix("file://").unwrap_or(address));
        let why = format!("is a path; write embedded:{path} for a database there");
        return Err(invalid(text, &why));
    }
    Ok(None)
}

/// What follows a scheme and its colon. The scheme may be in capitals.
fn after_scheme<'a>(address: &'a str, scheme: &str) -> Option<&'a str> {
    let (written, rest) = address.split_once(':')?;
    written.eq_ignore_ascii_case(scheme).then_some(rest)
}

/// Two slashes after a scheme belong to the scheme, as in `tls://`.
fn after_slashes(rest: &str) -> &str {
    rest.strip_prefix("//").unwrap_or(rest)
}

/// Whether an address without a scheme can only be a path.
fn is_path(address: &str) -> bool {
    let starts = ["/", "./", "../", "~/", "\\", ".\\", "..\\", "file://"];
    let drive = address.get(1..3).is_some_and(|two| two == ":\\" || two == ":/");
    address == "~" || drive || starts.iter().any(|start| address.starts_with(start))
}

/// Parses the text after `memory:`.
fn parse_memory(address: &str, text: &str) -> Result<(EmbeddedAddress, EmbeddedParameters), Error> {
    let split = parameters::split(text, std::env::home_dir().as_deref());
    let split = split.map_err(|why| invalid(address, &why))?;
    let (name, parameters) = split.unwrap_or((text, EmbeddedParameters::default()));
    // As part of the name, a mistyped parameter would have no effect, and its value would be shown.
    if name.contains('?') {
        let why = "has an unknown parameter; it takes only signing_key_file and allow_removal";
        return Err(invalid(address, why));
    }
    let database = match name {
        "" => EmbeddedAddress::PrivateMemory,
        name => EmbeddedAddress::SharedMemory(name.to_string()),
    };
    combine(address, database, parameters)
}

/// Parses the text after `embedded:`.
fn parse_folder(
    address: &str,
    literal: &str,
    home: Option<&Path>,
) -> Result<(EmbeddedAddress, EmbeddedParameters), Error> {
    let split = match holds_database(Path::new(literal)) {
        true => None,
        false => parameters::split(trimmed(literal), home).map_err(|why| invalid(address, &why))?,
    };
    let (folder, parameters) = split.unwrap_or((literal, EmbeddedParameters::default()));
    combine(address, folder_of(address, folder, home)?, parameters)
}

/// Rejects parameters that need a directory if the database has none.
fn combine(
    address: &str,
    database: EmbeddedAddress,
    parameters: EmbeddedParameters,
) -> Result<(EmbeddedAddress, EmbeddedParameters), Error> {
    match database {
        EmbeddedAddress::Folder(folder) if parameters.read_only => {
            Ok((EmbeddedAddress::ReadOnlyFolder(folder), parameters))
        }
        EmbeddedAddress::Folder(_) => Ok((database, parameters)),
        _ if parameters.read_only => Err(invalid(address, "is read-only, but has no directory")),
        _ if parameters.key_file.is_some() => {
            Err(invalid(address, "has key_file, but a database in memory has no files to encrypt"))
        }
        _ if parameters.compression.is_some() => {
            Err(invalid(address, "has compression, but a database in memory has no files"))
        }
        _ if parameters.index_copies.is_some() => {
            Err(invalid(address, "has index_copies, but a database in memory has no files"))
        }
        _ => Ok((database, parameters)),
    }
}

/// The folder that the text after `embedded:` names.
fn folder_of(address: &str, literal: &str, home: Option<&Path>) -> Result<EmbeddedAddress, Error> {
    let written = after_slashes(trimmed(literal));
    if written.is_empty() || written.contains('\0') {
        return Err(invalid(address, "has no directory; write embedded:<directory>"));
    }
    if written != literal && holds_database(Path::new(literal)) {
        return Ok(EmbeddedAddress::Folder(PathBuf::from(literal)));
    }
    if written == ":memory:" {
        return Ok(EmbeddedAddress::PrivateMemory);
    }
    let path = Path::new(written);
    if !path.exists()
        && let Some(why) = misread(written)
    {
        return Err(invalid(address, &why));
    }
    let first = path.components().next().map(|part| part.as_os_str().to_string_lossy());
    let first = first.unwrap_or_default();
    if holds_database(path) || !needs_a_shell(&first) {
        return Ok(EmbeddedAddress::Folder(PathBuf::from(written)));
    }
    match (first.as_ref(), home) {
        ("~", Some(home)) => {
            let below = path.components().skip(1).collect::<PathBuf>();
            Ok(EmbeddedAddress::Folder(home.join(below)))
        }
        ("~", None) => Err(invalid(address, "uses the home directory, but this process has none")),
        _ => {
            let why = format!(
                "begins with {first}, which only a shell expands; use the full path, or \
                 embedded:./{written} for a directory of that name"
            );
            Err(invalid(address, &why))
        }
    }
}

/// Why a text is more than a path, and what to write instead. Such a path would be the name of a
/// new, empty database.
fn misread(written: &str) -> Option<String> {
    let schemes = ["embedded", "memory", "file", "tls", "tcp"];
    let is_address = |text: &str| schemes.iter().any(|one| after_scheme(text, one).is_some());
    if written.split(',').skip(1).any(|part| is_address(part.trim())) {
        return Some("names several databases; give one address".to_string());
    }
    if is_address(written) {
        let inner = redacted(written);
        let path = ["embedded", "file"].iter().find_map(|scheme| after_scheme(&inner, scheme));
        let right = path.map_or(inner.clone(), |path| format!("embedded:{}", after_slashes(path)));
        return Some(format!("has another address after `embedded:`; write {right}"));
    }
    if written.split_once('?').is_some_and(|(_, parameters)| parameters.contains('=')) {
        return Some(format!(
            "has parameters, but takes only {SUPPORTED}; remove the query string and pass options \
             by name"
        ));
    }
    if written.contains("key_file=") {
        return Some("lacks the ? before its parameters".to_string());
    }
    // Otherwise, the new database would silently be unencrypted.
    written.to_ascii_lowercase().split(['?', '&', ';']).skip(1).any(names_key).then(|| {
        "seems to name a key; write ?key_file=FILE, or create the directory first if that is its name"
            .to_string()
    })
}

fn names_key(parameter: &str) -> bool {
    let name = parameter.split_once(['=', ':']).map_or("", |(name, _)| name);
    name.starts_with("key") || parameter.ends_with(".key") || parameter.ends_with(".keys")
}

/// Whether a shell would expand the first part of a path: a home folder or a variable.
fn needs_a_shell(first: &str) -> bool {
    let variable = first.strip_prefix('$').is_some_and(|name| {
        name.starts_with(|c: char| c == '{' || c == '_' || c.is_ascii_alphabetic())
    });
    let windows = first.len() > 2 && first.starts_with('%') && first.ends_with('%');
    first.starts_with('~') || variable || windows
}

/// Whether a folder exists and holds the log of a database.
fn holds_database(folder: &Path) -> bool {
    let Ok(entries) = std::fs::read_dir(folder) else { return false };
    let mut names = entries.flatten().map(|entry| entry.file_name());
    names.any(|name| name.to_string_lossy().starts_with("segment-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn embedded(address: &str) -> EmbeddedAddress {
        let parsed = parse_embedded(address);
        parsed
            .unwrap_or_else(|e| panic!("{e}"))
            .unwrap_or_else(|| panic!("{address} is a server"))
            .0
    }

    fn folder(path: &str) -> EmbeddedAddress {
        EmbeddedAddress::Folder(path.into())
    }

    /// Each form of an embedded address is parsed, also with what copying and guessing leave in it.
    #[test]
    fn parses_folders_and_memories() {
        for (address, path) in [
            ("embedded:/data/a b", "/data/a b"),
            ("embedded:./clinic", "./clinic"),
            ("embedded:a,b@c", "a,b@c"),
            ("EMBEDDED:clinic", "clinic"),
            ("embedded://clinic", "clinic"),
            ("embedded:///data/clinic", "/data/clinic"),
            (" embedded:clinic\n", "clinic"),
            ("embedded: clinic", "clinic"),
            ("embedded:'my clinic'", "my clinic"),
            ("\"embedded:my clinic\"", "my clinic"),
            ("embedded:$1", "$1"),
            ("embedded:./~", "./~"),
        ] {
            assert_eq!(embedded(address), folder(path), "{address}");
        }
        let shared = EmbeddedAddress::SharedMemory("x".to_string());
        assert_eq!((embedded("memory:x"), embedded("Memory://x")), (shared.clone(), shared));
        for address in ["memory:", "memory://", ":memory:", "embedded::memory:"] {
            assert_eq!(embedded(address), EmbeddedAddress::PrivateMemory, "{address}");
        }
        for address in ["clinic", "clinic:5432", "tls://clinic", "embedded", "[::1]:5432", "a,b"] {
            assert_eq!(parse_embedded(address), Ok(None), "{address}");
        }
    }

    /// One parameter makes a folder read-only.
    #[test]
    fn folders_can_be_read_only() {
        let read_only = EmbeddedAddress::ReadOnlyFolder("./a?b".into());
        for address in ["embedded:./a?b?read_only=true", " embedded://./a?b?read_only\n"] {
            assert_eq!(embedded(address), read_only, "{address}");
        }
        assert_eq!(embedded("embedded:a?read_only=false"), folder("a"));
        for address in
            ["embedded:a?read_only=1", "embedded:?read_only", "embedded::memory:?read_only"]
        {
            assert!(parse_embedded(address).is_err(), "{address}");
        }
    }

    /// Memory takes the parameters that need no files, and a mistyped key setting is no path.
    #[test]
    fn address_parameters_must_suit_the_database() {
        assert_eq!(embedded("embedded:a?key_file=k&allow_removal=true"), folder("a"));
        assert_eq!(embedded("memory:?signing_key_file=k"), EmbeddedAddress::PrivateMemory);
        assert_eq!(embedded("memory:x?allow_removal"), EmbeddedAddress::SharedMemory("x".into()));
        for text in ["x?read_only", "?allow_removel=true", "?signing_key=SECRET", "x?token=SECRET"]
        {
            let error = parse_embedded(&format!("memory:{text}")).expect_err(text);
            assert!(!error.detail.contains("SECRET"), "{error}");
        }
        for address in ["memory:?key_file=k", "embedded:a&key_file=k", "embedded:a?keyfile=k"] {
            assert!(parse_embedded(address).is_err(), "{address}");
        }
    }

    /// A tilde is the home folder; anything else that a shell would expand is refused.
    #[test]
    fn no_shell_is_needed() {
        let home = Some(Path::new("/home/ada"));
        let of = |literal: &str| folder_of("embedded:x", literal, home);
        assert_eq!(of("~"), Ok(folder("/home/ada")));
        assert_eq!(of("~/data/clinic"), Ok(folder("/home/ada/data/clinic")));
        assert_eq!(of("//~/clinic"), Ok(folder("/home/ada/clinic")));
        assert!(folder_of("embedded:~", "~", None).is_err());
        for literal in ["~ada/clinic", "$HOME/clinic", "${DATA}", "%APPDATA%"] {
            let error = of(literal).expect_err(literal);
            assert!(error.detail.contains(&format!("embedded:./{literal}")), "{error}");
        }
        for path in ["./clinic", "../clinic", "/data", "~/clinic", "~", "C:\\data", ".\\clinic"] {
            let error = parse_embedded(path).expect_err(path);
            assert!(error.detail.contains(&format!("write embedded:{path}")), "{error}");
        }
    }

    /// An address behind another one, a list and parameters are refused with the right form, unless
    /// a folder has that name.
    #[test]
    fn addresses_are_no_folders() {
        for (address, right) in [
            ("embedded:./x,embedded:./y", "give one address"),
            ("embedded:./x, tls://host", "give one address"),
            ("embedded:file:./clinic", "write embedded:./clinic"),
            ("embedded:file:///data/clinic", "write embedded:/data/clinic"),
            ("embedded:embedded:clinic", "write embedded:clinic"),
            ("embedded:memory:x", "write memory:x"),
            ("embedded:./clinic?mode=ro", "remove the query string"),
        ] {
            let error = parse_embedded(address).expect_err(address);
            assert!(error.detail.contains(right), "{error}");
        }
        let top = tempfile::tempdir().expect("a folder");
        let odd = format!("{}/clinic?mode=ro", top.path().display());
        assert!(parse_embedded(&format!("embedded:{odd}")).is_err());
        std::fs::create_dir(&odd).expect("a folder");
        assert_eq!(embedded(&format!("embedded:{odd}")), folder(&odd));
        assert_eq!(embedded("embedded:./why?"), folder("./why?"));
    }

    /// If the text as written names a folder that holds a database, that folder is opened.
    #[test]
    fn databases_are_found_again() {
        let top = tempfile::tempdir().expect("a folder");
        let top = top.path().to_str().expect("a path in UTF-8");
        let odd = format!("{top}/clinic ");
        assert_eq!(embedded(&format!("embedded:{odd}")), folder(odd.trim()));
        std::fs::create_dir(&odd).expect("a folder");
        assert_eq!(embedded(&format!("embedded:{odd}")), folder(odd.trim()));
        std::fs::write(format!("{odd}/segment-00000000000000000001"), "").expect("a file");
        assert_eq!(embedded(&format!("embedded:{odd}")), folder(&odd));
        // Two slashes before an absolute path: the folder below the root, if it holds a database.
        let below_root = format!("embedded:/{odd}");
        assert_eq!(embedded(&below_root), folder(&format!("/{odd}")));
    }
}
