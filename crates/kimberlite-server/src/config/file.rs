//! Reads a configuration from TOML.

use std::path::Path;

use kimberlite_wire::Error;
use kimberlite_wire::secrets::{mask, may_be_secret};
use serde::Deserialize;
use toml::Spanned;
use toml::de::{DeTable, Deserializer};

use super::ServerConfig;
use super::bounds::BOUNDS;
use super::invalid_entry::{self, InvalidEntry};
use super::paths;
use super::preflight::{self, Purpose};
use super::problems::Problems;
use super::resources::StatedOptions;
use super::text::ConfigText;

/// The configuration file with every option, its meaning and its default, all commented out.
pub const TEMPLATE: &str = include_str!("template.toml");
/// The most mistakes that are reported for one file.
const MAX_PROBLEMS: usize = 50;

impl ServerConfig {
    /// Reads TOML. INVALID_ARGUMENT names the line and the key of each mistake, unknown keys
    /// included.
    pub fn from_toml(text: &str) -> Result<ServerConfig, Error> {
        let mut problems = Problems::default();
        let config = ServerConfig::read(text, &mut problems);
        problems.into_result()?;
        // It is only missing if there was a problem.
        Ok(config.unwrap_or_default())
    }

    /// Reads a TOML file; relative paths are relative to its directory, and only
    /// [`Server::init`](crate::Server::init) creates its database. INVALID_ARGUMENT names the
    /// file, and the line and the key of each mistake.
    pub fn from_file(path: &Path) -> Result<ServerConfig, Error> {
        let read = ServerConfig::from_toml(&ConfigText::read(path)?.text);
        let mut config = read.map_err(|e| in_file(Some(path), e))?;
        config.apply_file_rules(path);
        Ok(config)
    }

    /// The configuration from a file or the defaults, completed by `finish`. INVALID_ARGUMENT lists
    /// everything that is wrong with the file, with what `finish` reports and with the result.
    pub fn assemble(
        file: Option<&Path>,
        purpose: Purpose,
        finish: impl FnOnce(&mut ServerConfig) -> Vec<Error>,
    ) -> Result<ServerConfig, Error> {
        let mut problems = Problems::default();
        let read = match file {
            Some(path) => {
                let mut read = ServerConfig::read(&ConfigText::read(path)?.text, &mut problems);
                read.iter_mut().for_each(|config| config.apply_file_rules(path));
                read
            }
            None => Some(ServerConfig::default()),
        };
        // If the file is not valid TOML, nothing else can be checked.
        if let Some(mut config) = read {
            for error in finish(&mut config) {
                problems.about_tokens = true;
                problems.add(error.detail);
            }
            config.find_problems(&mut problems);
            preflight::check(&mut config, purpose, &mut problems);
            problems.into_result().map_err(|e| in_file(file, e))?;
            return Ok(config);
        }
        problems.into_result().map_err(|e| in_file(file, e))?;
        Ok(ServerConfig::default())
    }

    fn apply_file_rules(&mut self, file: &Path) {
        self.require_init = true;
        paths::resolve(self, file);
    }

    pub(super) fn from_table(table: Spanned<DeTable<'_>>) -> Result<Self, toml::de::Error> {
        let wants_encryption = table.get_ref().contains_key("encryption");
        let stated = StatedOptions::of(table.get_ref());
        let mut config = ServerConfig::deserialize(Deserializer::from(table))?;
        config.stated = stated;
        // An unset variable in a template must not leave the data in plaintext.
        if wants_encryption && matches!(config.encryption.source(), Ok(None)) {
            return Err(serde::de::Error::custom(
                "[encryption] has no key; set key_file or key_command, or remove the section",
            ));
        }
        Ok(config)
    }

    /// Reads as much as possible. An invalid entry is reported and removed, so that the rest is
    /// still checked. `None` if the text is not TOML at all.
    fn read(text: &str, problems: &mut Problems) -> Option<ServerConfig> {
        let mut left_out = Vec::new();
        for _ in 0..MAX_PROBLEMS {
            let mut table = match DeTable::parse(text) {
                Ok(table) => table,
                Err(error) => {
                    problems.add(describe(text, &error, None));
                    return None;
                }
            };
            for (place, _) in &left_out {
                invalid_entry::remove_entry(table.get_mut(), place);
            }
            let entries = table.clone();
            let error = match ServerConfig::from_table(table) {
                Ok(config) => return Some(config),
                Err(error) => error,
            };
            let found =
                error.span().and_then(|span| invalid_entry::find(entries.get_ref(), &span, ""));
            let problem = describe(text, &error, found.as_ref());
            problems.add(problem.clone());
            // Without its position the entry cannot be removed.
            let entry = found?;
            problems.about_tokens |= entry.option.split('.').next() == Some("token");
            let left = (entry.place, problem);
            if left_out.contains(&left) {
                return None;
            }
            left_out.push(left);
        }
        None
    }
}

fn in_file(file: Option<&Path>, error: Error) -> Error {
    match file {
        Some(path) => Error::invalid(format!("{}: {}", path.display(), error.detail)),
        None => error,
    }
}

/// Describes a mistake with its line number and key, but never with a string from the file, which
/// may be a token in the wrong place.
fn describe(text: &str, error: &toml::de::Error, entry: Option<&InvalidEntry>) -> String {
    let bound = entry.and_then(|e| BOUNDS.iter().find(|bound| bound.option == e.option));
    let message = match bound {
        Some(bound) => {
            let value = entry.and_then(|e| e.value.as_deref());
            bound.problem(value.unwrap_or("not a number"))
        }
        None if error.message().starts_with("invalid type: map, expected a sequence") => {
            "a section that can be repeated needs double brackets, as in [[token]]".to_string()
        }
        // A pasted token can be the name of an unknown key.
        None => mask(&without_strings(error.message())),
    };
    let Some(line) = error.span().and_then(|span| {
        let before = text.get(..span.start)?;
        Some(before.matches('\n').count())
    }) else {
        return message;
    };
    let entry = text.lines().nth(line).and_then(|line| line.split_once('='));
    // A key in base64 ends with `=`, so a pasted one looks like the start of an entry.
    let is_shown = |key: &str| is_key(key) && !may_be_secret(key);
    match entry.map(|(key, value)| (key.trim(), value)).filter(|(key, _)| is_shown(key)) {
        Some((key, value)) => {
            let message = unit_problem(key, value).unwrap_or(&message);
            format!("line {}, key {key}: {message}", line + 1)
        }
        None => format!("line {}: {message}", line + 1),
    }
}

/// What is wrong with a number that has a unit, such as `30s`. TOML would ask for quotation marks.
fn unit_problem(key: &str, value: &str) -> Option<&'static str> {
    let value = value.split('#').next().unwrap_or(value).trim();
    let ends_with_unit = value.ends_with(|last: char| last.is_ascii_alphabetic());
    if !value.starts_with(|first: char| first.is_ascii_digit()) || !ends_with_unit {
        None
    } else if key.ends_with("_ms") {
        Some("durations are numbers of milliseconds without a unit: 30 s is 30000")
    } else if key.ends_with("_bytes") {
        Some("sizes are numbers of bytes without a unit: 64 MiB is 67108864")
    } else {
        None
    }
}

fn is_key(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"_-.".contains(&b))
}

/// Removes the string that serde quotes in a type error.
fn without_strings(message: &str) -> String {
    const MARK: &str = "string \"";
    let message = message.trim_end();
    let Some(start) = message.find(MARK) else { return message.to_string() };
    let end = message.rfind('"').filter(|end| *end >= start + MARK.len()).unwrap_or(message.len());
    let rest = message.get(end + 1..).unwrap_or("");
    format!("{}a string{rest}", &message[..start])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::token::Tenants;
    use kimberlite_wire::Role;

    /// Uncomments the template's options, without the example sections.
    fn uncommented() -> String {
        let mut skip = false;
        let mut text = String::new();
        for line in TEMPLATE.lines() {
            let bare = line.strip_prefix("# ").unwrap_or("");
            if bare.starts_with('[') {
                skip = bare == "[tls]" || bare.starts_with("[[");
            }
            let option =
                bare.starts_with('[') || bare.split_once(" = ").is_some_and(|(key, _)| is_key(key));
            if option && !skip {
                text.push_str(bare);
                text.push('\n');
            }
        }
        text
    }

    /// The template lists every option with its actual default.
    #[test]
    fn template_states_the_defaults() {
        let text = uncommented();
        // [encryption] is invalid without a key.
        let keyed = text.replace("[encryption]\nkey_file = \"\"", "[encryption]\nkey_file = 'k'");
        let mut expected = ServerConfig::default();
        expected.encryption.key_file = "k".into();
        assert_eq!(ServerConfig::from_toml(&keyed).unwrap(), expected, "{text}");
        let defaults = toml::to_string(&expected).unwrap();
        for line in defaults.lines().filter(|line| !line.is_empty()) {
            let key = line.split(" = ").next().unwrap();
            assert!(
                ["token", "successor"].contains(&key) || text.contains(key),
                "the template lacks {key}"
            );
        }
        assert_eq!(ServerConfig::from_toml(TEMPLATE).unwrap(), ServerConfig::default());
    }

    /// The example sections of the template are valid as they stand.
    #[test]
    fn template_examples_parse() {
        let start = TEMPLATE.find("# [tls]").unwrap();
        let text: String = TEMPLATE[start..]
            .lines()
            .filter_map(|line| line.strip_prefix("# "))
            .filter(|l| l.starts_with('[') || l.split_once(" = ").is_some_and(|(k, _)| is_key(k)))
            .map(|line| format!("{line}\n"))
            .collect();
        let config = ServerConfig::from_toml(&text).unwrap();
        assert!(config.tls.unwrap().client_ca_file.is_some());
        assert_eq!(config.tokens[0].role, Role::Writer);
        assert_eq!(config.tokens[0].tenants, Tenants::Some(vec![1, 2]));
    }

    /// A single address does not need a list.
    #[test]
    fn one_address_is_a_list() {
        let text = "listen = \"127.0.0.1:0\"\n[admin]\nlisten = [\"127.0.0.1:1\"]";
        let config = ServerConfig::from_toml(text).unwrap();
        assert_eq!((&*config.listen[0], &*config.admin.listen[0]), ("127.0.0.1:0", "127.0.0.1:1"));
    }

    /// Errors name line and key, and never repeat strings from the file.
    #[test]
    fn names_mistakes() {
        let cases = [
            ("listen = 5", "line 1, key listen"),
            ("\nmax_conections = 5", "max_conections"),
            ("[limits]\nmax_connections = -1", "line 2, key max_connections"),
            ("[limits]\nmax_connections = -1", "is -1; it must be an integer from 1 to 1000000"),
            ("[limits]\nidle_timeout_ms = 1.5", "idle_timeout_ms is 1.5; it must be an integer"),
            ("[query]\ntimeout_ms = 30s", "line 2, key timeout_ms: durations are numbers of"),
            ("[query]\ntimeout_ms = 1.5 min # hush", "milliseconds without a unit: 30 s is 30000"),
            ("[query]\nmemory_bytes = 64MB", "numbers of bytes without a unit"),
            ("[query]\nrows = 5\nrows = 6", "duplicate key"),
            ("io_threads = \"hush\"", "io_threads is not a number; it must be"),
            ("query = { rows = 99999999999999999999 }", "query.rows is 99999999999999999999;"),
            ("[limits]\nmax_connection = 1", "unknown field `max_connection`"),
            (
                "[[token]]\nname = \"a\"\nrole = \"boss\"\ntenants = [1]",
                "reader, writer, auditor or admin",
            ),
            (
                "[[token]]\nname = \"a\"\nrole = \"hush\"\ntenants = [1]",
                "reader, writer, auditor or admin",
            ),
            ("token = \"hush\"", "line 1, key token"),
            ("[token]\nname = \"a\"", "double brackets, as in [[token]]"),
            ("[[token]]\nname = \"a\"\ntoken = \"hush\"", "unknown field `token`"),
            ("[[token]]\nname = \"a\"\nrole = \"admin\"\ntenants = [1]\nhash = \"hush\"", "sha256"),
            ("[[token]]\nname = \"a\"\nrole = \"admin\"\ntenants = 7", "list of numbers"),
            ("[log]\nformat = \"xml\"", "unknown variant"),
            ("[tls]\nkey_file = \"k\"", "missing field `certificate_file`"),
        ];
        for (text, wanted) in cases {
            let detail = ServerConfig::from_toml(text).unwrap_err().detail;
            assert!(detail.contains(wanted), "{text:?} gave {detail:?}, not {wanted:?}");
            assert!(!detail.contains("hush"), "{detail}");
        }
    }

    /// All mistakes are reported at once: several lines, a token beside a valid one, and values out
    /// of bounds.
    #[test]
    fn all_mistakes_are_reported_at_once() {
        let hash = format!("hash = \"sha256:{}:{}\"", "00".repeat(16), "00".repeat(32));
        let good = format!("[[token]]\nname = \"a\"\nrole = \"admin\"\ntenants = \"*\"\n{hash}\n");
        let bad = "[[token]]\nname = \"b\"\nrole = \"boss\"\ntenants = [1]\n";
        let worse = "[[token]]\nrole = \"boss\"\nname = \"\"\nhash = 7\nright = 1\n[[token]]\n";
        let text = format!(
            "io_threads = -1\nmemory = 3\ntenants = [0]\nlisten = [\"[::1]:9\", \"[::1]:9\"]\n\
             [limits]\nmax_conections = 3\nidle_timeout_ms = 1\n{good}{bad}{hash}\n{worse}"
        );
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        let finish = |_: &mut ServerConfig| vec![Error::invalid("a flag is wrong")];
        let assembled = ServerConfig::assemble(Some(file.path()), Purpose::Check, finish);
        let detail = assembled.unwrap_err().detail;
        for words in [
            "there are 18 problems:",
            "line 1, key io_threads: io_threads is -1; it must be an integer from 0 to 64",
            "line 2, key memory",
            "line 6",
            "max_conections",
            "line 15, key role: unknown role; use reader, writer, auditor or admin",
            "line 18: tenants must be a list",
            "line 19, key role: unknown role; use reader, writer, auditor or admin",
            "line 21, key hash: invalid type: integer `7`",
            "line 22, key right: unknown field `right`",
            "line 23: missing field `name`",
            "line 23: missing field `role`",
            "line 23: tenants must be a list",
            "line 23: missing field `hash`",
            "a token's name is \"\"",
            "tenants contains 0",
            "listen lists \"[::1]:9\" more than once",
            "limits.idle_timeout_ms is 1; it must be an integer from 100 to 86400000",
            "a flag is wrong",
        ] {
            assert!(detail.contains(words), "{words:?} is not in {detail}");
        }
        assert!(!detail.contains("no token"), "{detail}");
    }

    /// Errors for values out of bounds state the bounds.
    #[test]
    fn checks_bounds() {
        let token = "[[token]]\nname = \"a\"\nrole = \"admin\"\ntenants = \"*\"\nhash = "
            .to_string()
            + &format!("\"sha256:{}:{}\"\n", "00".repeat(16), "00".repeat(32));
        ServerConfig::from_toml(&token).unwrap().check().unwrap();
        let cases = [
            ("listen = []", "give 1 to 64"),
            ("tenants = [0]", "from 1"),
            ("allow_plaintext = true", "no [tls]"),
            ("io_threads = 65", "io_threads is 65; it must be an integer from 0 to 64"),
            ("[limits]\nmax_connections = 0", "max_connections is 0; it must be an integer from 1"),
            ("[limits]\ninflight_requests = 5000", "from 1 to 4096"),
            ("[limits]\nconnection_queue_bytes = 1", "it must be an integer from 17825792"),
            ("[storage]\nsegment_bytes = 5", "segment_bytes is 5"),
            ("[query]\nthreads = 0", "query.threads is 0"),
            ("[audit]\nwindow_ms = 9999999", "audit.window_ms is 9999999"),
        ];
        for (text, wanted) in cases {
            let config = ServerConfig::from_toml(&format!("{text}\n{token}")).unwrap();
            let detail = config.check().unwrap_err().detail;
            assert!(detail.contains(wanted), "{text:?} gave {detail:?}, not {wanted:?}");
        }
        let detail = ServerConfig::default().check().unwrap_err().detail;
        assert!(detail.contains("no token"), "{detail}");
    }
}
