//! The key options of `backup`, `restore` and `repair`.

use std::path::{Path, PathBuf};

use kimberlite_backup::Encryption;
use kimberlite_crypto::{KeyRing, KeySource};

use crate::failure::CliResult;

/// The keys of a backup, and those of a data directory.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Keys")]
pub(crate) struct BackupKeyOptions {
    /// Reads the backup's keys from this file, which `kimberlite key new` creates
    #[arg(long, value_name = "FILE", conflicts_with = "key_command")]
    key_file: Option<PathBuf>,

    /// Runs this command, without a shell, to print the backup's keys
    #[arg(long, value_name = "COMMAND", value_parser = parse_command)]
    key_command: Option<KeySource>,

    /// Reads the data directory's keys from this file
    #[arg(long, value_name = "FILE", conflicts_with = "data_key_command")]
    data_key_file: Option<PathBuf>,

    /// Runs this command, without a shell, to print the data directory's keys
    #[arg(long, value_name = "COMMAND", value_parser = parse_command)]
    data_key_command: Option<KeySource>,
}

impl BackupKeyOptions {
    /// A key file inside `destination` is rejected.
    pub(crate) fn backup_keys(&self, destination: Option<&Path>) -> CliResult<Option<KeyRing>> {
        load(self.key_file.clone().map(KeySource::File).or(self.key_command.clone()), destination)
    }

    pub(crate) fn data_keys(&self) -> CliResult<Option<KeyRing>> {
        load(
            self.data_key_file.clone().map(KeySource::File).or(self.data_key_command.clone()),
            None,
        )
    }
}

fn load(source: Option<KeySource>, outside: Option<&Path>) -> CliResult<Option<KeyRing>> {
    let Some(source) = source else { return Ok(None) };
    outside.map_or(Ok(()), |directory| source.check_outside(directory))?;
    Ok(Some(KeyRing::load(&source)?))
}

pub(crate) fn encryption(keys: Option<KeyRing>, plaintext: bool) -> Encryption {
    let without_keys = if plaintext { Encryption::Plaintext } else { Encryption::Unspecified };
    keys.map_or(without_keys, Encryption::Keys)
}

/// Splits at white space outside quotes. Backslashes are literal, as Windows paths need.
fn parse_command(text: &str) -> Result<KeySource, &'static str> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for c in text.chars() {
        match (quote, c) {
            (Some(open), _) if c == open => quote = None,
            (None, '"' | '\'') => (quote, word) = (Some(c), word.or(Some(String::new()))),
            (None, _) if c.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    match quote {
        Some(_) => Err("a quotation mark is not closed"),
        None if words.is_empty() => Err("the command is empty"),
        None => Ok(KeySource::Command(words)),
    }
}
