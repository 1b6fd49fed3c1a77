//! The options that name keys. Wherever a file is accepted, so is a command.

use std::path::{Path, PathBuf};

use kimberlite_crypto::{KeyRing, KeySource};

use crate::failure::CliResult;

/// The keys of a data directory.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct DataKeyOptions {
    /// Reads the data directory's keys from this file
    #[arg(long, value_name = "FILE", conflicts_with = "data_key_command")]
    data_key_file: Option<PathBuf>,

    /// Runs this command, without a shell, to print the data directory's keys
    #[arg(long, value_name = "COMMAND", value_parser = parse_command)]
    data_key_command: Option<KeySource>,
}

impl DataKeyOptions {
    pub(crate) fn source(&self) -> Option<KeySource> {
        self.data_key_file.clone().map(KeySource::File).or(self.data_key_command.clone())
    }

    pub(crate) fn load(&self) -> CliResult<Option<KeyRing>> {
        load(self.source(), None)
    }
}

/// A data directory, and its keys if it is encrypted.
#[derive(Debug, clap::Args)]
pub(crate) struct DataDirectory {
    /// The data directory
    pub directory: PathBuf,

    #[command(flatten)]
    keys: DataKeyOptions,
}

impl DataDirectory {
    pub(crate) fn keys(&self) -> CliResult<Option<KeyRing>> {
        load(self.keys.source(), Some(&self.directory))
    }
}

/// A key file must be `outside` that directory.
pub(crate) fn load(
    source: Option<KeySource>,
    outside: Option<&Path>,
) -> CliResult<Option<KeyRing>> {
    let Some(source) = source else { return Ok(None) };
    outside.map_or(Ok(()), |directory| source.check_outside(directory))?;
    Ok(Some(KeyRing::load(&source)?))
}

/// Splits at white space outside quotes. Backslashes are literal, as Windows paths need.
pub(crate) fn parse_command(text: &str) -> Result<KeySource, &'static str> {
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
