//! The options of `append` and `import` for reading files.

use std::fmt;

use clap::ValueEnum;

use super::cells::{self, DateOrder, Decimal};
use super::encoding::Encoding;
use super::settings::{EventFileFormat, ReadSettings};

/// The separator between events or cells.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Separator(Vec<u8>);

/// How to read files, if that cannot be detected.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Files")]
pub(crate) struct FileOptions {
    /// Shows the first events and the total count, without writing anything
    #[arg(long)]
    pub(crate) dry_run: bool,

    /// The text encoding, such as windows-1252 or utf-16le; utf-8,windows-1252 for files that mix
    /// both; bytes disables conversion [default: detects UTF-8 and UTF-16]
    #[arg(long, value_name = "NAME", value_parser = Encoding::parse)]
    encoding: Option<Encoding>,

    /// The cell separator for tables, or an event separator other than newline: ; or \t or \0
    #[arg(long, value_name = "TEXT", value_parser = separator, allow_hyphen_values = true)]
    separator: Option<Separator>,

    /// The column or field that holds the event time. Every event must have it; times in tables are
    /// stored as RFC 3339
    #[arg(long, value_name = "FIELD")]
    pub(crate) time: Option<String>,

    /// The order of day and month in dates such as 01/02/2026
    #[arg(long, value_enum, value_name = "ORDER")]
    date_order: Option<DateOrder>,

    /// A table column to store as numbers; may be repeated
    #[arg(long, value_name = "COLUMN")]
    number: Vec<String>,

    /// A string that represents null in --number columns, such as n/a; may be repeated
    #[arg(long, value_name = "TEXT", requires = "number", allow_hyphen_values = true)]
    null: Vec<String>,

    /// The decimal separator of the numbers in a table
    #[arg(long, value_enum, value_name = "MARK")]
    decimal: Option<Decimal>,
}

impl FileOptions {
    /// The settings for a given format, or for detecting it with `fallback` as the default.
    pub(crate) fn settings(
        &self,
        format: Option<EventFileFormat>,
        fallback: EventFileFormat,
    ) -> ReadSettings {
        ReadSettings {
            format,
            fallback,
            encoding: self.encoding,
            separator: self.separator.clone().map(|separator| separator.0),
            cells: cells::CellSettings {
                numbers: self.number.clone(),
                nulls: self.null.clone(),
                decimal: self.decimal,
                time: self.time.clone(),
                date_order: self.date_order,
            },
        }
    }
}

impl fmt::Display for FileOptions {
    /// The options that decide what the events are, as they are written on the command line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fn name(value: Option<impl ValueEnum>) -> Option<String> {
            Some(value?.to_possible_value()?.get_name().to_string())
        }
        let separator = self.separator.as_ref().map(|separator| escaped(&separator.0));
        let single = [
            ("encoding", self.encoding.map(Encoding::option)),
            ("separator", separator),
            ("time", self.time.clone()),
            ("date-order", name(self.date_order)),
            ("decimal", name(self.decimal)),
        ];
        let mut options: Vec<(&str, String)> =
            single.into_iter().filter_map(|(option, value)| Some((option, value?))).collect();
        options.extend(self.number.iter().map(|column| ("number", column.clone())));
        options.extend(self.null.iter().map(|text| ("null", text.clone())));
        for (option, value) in options {
            let is_plain = |c: char| c.is_alphanumeric() || "-_.,".contains(c);
            if !value.is_empty() && value.chars().all(is_plain) {
                write!(f, " --{option} {value}")?;
            } else {
                write!(f, " --{option} '{}'", value.replace('\'', "'\\''"))?;
            }
        }
        Ok(())
    }
}

/// A separator with the escapes that `separator` parses.
fn escaped(separator: &[u8]) -> String {
    let escapes = [('\\', "\\\\"), ('\t', "\\t"), ('\n', "\\n"), ('\r', "\\r"), ('\0', "\\0")];
    let text = String::from_utf8_lossy(separator).into_owned();
    escapes.iter().fold(text, |text, (c, escape)| text.replace(*c, escape))
}

/// Parses a separator with the escapes `\t`, `\n`, `\r`, `\0` and `\\`.
fn separator(text: &str) -> Result<Separator, String> {
    let (mut separator, mut chars) = (String::new(), text.chars());
    while let Some(c) = chars.next() {
        separator.push(match c {
            '\\' => match chars.next() {
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('0') => '\0',
                Some('\\') => '\\',
                _ => return Err("\\ must be followed by t, n, r, 0 or another \\".to_string()),
            },
            other => other,
        });
    }
    if separator.is_empty() {
        return Err("the separator is empty".to_string());
    }
    Ok(Separator(separator.into_bytes()))
}
