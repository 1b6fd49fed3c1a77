//! The options of `append` and `import` for reading files.

use std::fmt;

use clap::builder::RangedU64ValueParser;
use clap::{ArgGroup, ValueEnum};
use kimberlite::NewEvent;
use kimberlite::core::import::RecordPath;
use kimberlite_value::TimeZone;

use super::cells::{self, Decimal};
use super::encoding::Encoding;
use super::fhir;
use super::mapping::{AttributeMapping, MappedAttribute};
use super::settings::{EventFileFormat, ReadSettings};
use super::table_footer::MAX_FOOTER_ROWS;
use super::table_header::TableLayout;
use super::table_rows::Quotes;
use super::template::Template;
use super::times::{self, DateOrder, TimeSettings};

/// The options that take attributes from the data.
const MAPPINGS: [&str; 6] =
    ["subject_from", "type_from", "event_id_from", "time_from", "metadata_from", "data_from"];

/// The separator between events or cells.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Separator(Vec<u8>);

/// How to read files, if that cannot be detected.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Files")]
#[command(group = ArgGroup::new("mappings").multiple(true).args(MAPPINGS))]
#[command(group = ArgGroup::new("nullable").multiple(true).args(MAPPINGS).arg("number"))]
#[command(group = ArgGroup::new("times").multiple(true).args(["time", "time_from"]))]
#[command(group = ArgGroup::new("zoned").multiple(true).arg("time_from"))]
pub(crate) struct FileOptions {
    /// Shows the first events and the total count, without writing anything
    #[arg(long)]
    pub(crate) dry_run: bool,

    /// The text encoding, such as windows-1252 or utf-16le; utf-8,windows-1252 for files that mix
    /// both; bytes disables conversion [default: by the byte order mark, otherwise utf-8]
    #[arg(long, value_name = "NAME", value_parser = Encoding::parse)]
    encoding: Option<Encoding>,

    /// Takes the events from JSON documents of any size and layout: '$[*]' from a list,
    /// '$.Records[*]' or '$.entry[*].resource' from within one; '$' stores each document whole
    #[arg(long, value_name = "PATH", value_parser = RecordPath::parse)]
    records: Option<RecordPath>,

    /// The cell separator for tables, or an event separator other than newline: ; or \t or \0
    #[arg(long, value_name = "TEXT", value_parser = separator, allow_hyphen_values = true)]
    separator: Option<Separator>,

    /// What quotes in a table mean [default: standard, but stops if they seem to merge rows]
    #[arg(long, value_enum, value_name = "MEANING")]
    quotes: Option<Quotes>,

    /// Skips the first lines of a table's file, such as a title or account details
    #[arg(long, value_name = "COUNT")]
    skip_lines: Option<u64>,

    /// Leaves out the last non-empty rows of a table; 0 imports rows that look like a footer
    #[arg(long, value_name = "COUNT",
          value_parser = RangedU64ValueParser::<usize>::new().range(..=MAX_FOOTER_ROWS as u64))]
    skip_footer: Option<usize>,

    /// Takes a table's first row as its column names, even if it looks like data
    #[arg(long, conflicts_with_all = ["no_header", "columns"])]
    header: bool,

    /// Takes a table's first row as data; without --columns, the names are column1, column2, …
    #[arg(long)]
    no_header: bool,

    /// The column names of a table that has none, separated by commas
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    columns: Vec<String>,

    /// Takes each event's subject from a column, a JSON path such as $.patient.id, an HL7 field
    /// such as PID-3, or a template such as patient/{ID}; repeat it to add fallbacks
    #[arg(long, value_name = "FIELD", value_parser = Template::parse, conflicts_with = "subject")]
    #[arg(help_heading = "Attributes")]
    subject_from: Vec<Template>,

    /// Takes each event's type from a field or a template
    #[arg(long, value_name = "FIELD", value_parser = Template::parse)]
    #[arg(help_heading = "Attributes", conflicts_with = "event_type")]
    type_from: Vec<Template>,

    /// Takes each event's id from a field or a template
    #[arg(long, value_name = "FIELD", value_parser = Template::parse, help_heading = "Attributes")]
    event_id_from: Vec<Template>,

    /// Takes each event's time from a field, or a template such as '{DATE} {TIME}'
    #[arg(long, value_name = "FIELD", value_parser = Template::parse, help_heading = "Attributes")]
    time_from: Vec<Template>,

    /// Takes each event's metadata, a JSON object, from a column or a JSON path
    #[arg(long, value_name = "FIELD", value_parser = Template::parse_field)]
    #[arg(help_heading = "Attributes")]
    metadata_from: Option<Template>,

    /// Stores only this column or JSON path as each event's data, instead of the whole row
    #[arg(long, value_name = "FIELD", value_parser = Template::parse_field)]
    #[arg(conflicts_with_all = ["number", "decimal"])]
    data_from: Option<Template>,

    /// Accepts events that have no value for this attribute; may be repeated
    #[arg(long, value_enum, value_name = "ATTRIBUTE", value_delimiter = ',')]
    #[arg(help_heading = "Attributes", requires = "mappings")]
    allow_missing: Vec<MappedAttribute>,

    /// The base URL of the FHIR server that the resources come from; absolute references to it
    /// give the same subjects as relative ones
    #[arg(long, value_name = "URL", value_parser = fhir::parse_base)]
    #[arg(help_heading = "Attributes", requires = "subject_from")]
    fhir_base: Option<String>,

    /// Confirms that the patients of this assigning authority or FHIR server get the right
    /// subjects, despite a conflict with another confirmed one; may be repeated
    #[arg(long, value_name = "NAME", help_heading = "Attributes", requires = "subject_from")]
    pub(crate) confirm_authority: Vec<String>,

    /// The zone of times without an offset: UTC, +01:00 or Europe/Berlin
    #[arg(long, value_name = "ZONE", value_parser = TimeZone::parse, allow_hyphen_values = true)]
    #[arg(help_heading = "Attributes", requires = "zoned")]
    time_zone: Option<TimeZone>,

    /// The strftime pattern of times in a notation that is not detected, such as %d%m%Y, or the
    /// unit of Unix times: s, ms, us or ns
    #[arg(long, value_name = "PATTERN", value_parser = times::check_format, requires = "times")]
    time_format: Option<String>,

    /// The earliest year that two digits can mean: 1950 reads them as 1950 to 2049
    #[arg(long, value_name = "YEAR", requires = "times",
          value_parser = clap::value_parser!(i32).range(1678..=2162))]
    first_year: Option<i32>,

    /// A column or field that must hold a time; a table's is stored as RFC 3339. Only --time-from
    /// sets the time attribute
    #[arg(long, value_name = "FIELD")]
    pub(crate) time: Option<String>,

    /// The order of day and month in dates such as 01/02/2026
    #[arg(long, value_enum, value_name = "ORDER")]
    date_order: Option<DateOrder>,

    /// A table column to store as numbers; may be repeated
    #[arg(long, value_name = "COLUMN")]
    number: Vec<String>,

    /// A string that represents null in numbers, attributes and views, such as n/a; may be repeated
    #[arg(long, value_name = "TEXT", requires = "nullable", allow_hyphen_values = true)]
    null: Vec<String>,

    /// A string that is an attribute's value although it looks like null, such as NA; may be
    /// repeated
    #[arg(long, value_name = "TEXT", requires = "mappings", allow_hyphen_values = true)]
    not_null: Vec<String>,

    /// The decimal separator of the numbers in a table
    #[arg(long, value_enum, value_name = "MARK")]
    decimal: Option<Decimal>,
}

impl FileOptions {
    /// In the order of [`MappedAttribute`].
    fn templates(&self) -> [Vec<Template>; MappedAttribute::ALL.len()] {
        MappedAttribute::ALL.map(|attribute| match attribute {
            MappedAttribute::Subject => self.subject_from.clone(),
            MappedAttribute::Type => self.type_from.clone(),
            MappedAttribute::EventId => self.event_id_from.clone(),
            MappedAttribute::Time => self.time_from.clone(),
            MappedAttribute::Metadata => Vec::from_iter(self.metadata_from.clone()),
            MappedAttribute::Data => Vec::from_iter(self.data_from.clone()),
            // A migration sets these.
            MappedAttribute::RequestId | MappedAttribute::Stream | MappedAttribute::CommitTime => {
                Vec::new()
            }
        })
    }

    /// The settings for a given format, or for detecting it with `fallback` as the default.
    /// Every event gets the attributes of `constants`.
    pub(crate) fn settings(
        &self,
        format: Option<EventFileFormat>,
        fallback: EventFileFormat,
        constants: NewEvent,
    ) -> ReadSettings {
        ReadSettings {
            format,
            fallback,
            encoding: self.encoding,
            records: self.records.clone(),
            separator: self.separator.clone().map(|separator| separator.0),
            cells: cells::CellSettings {
                numbers: self.number.clone(),
                nulls: self.null.clone(),
                decimal: self.decimal,
                time: self.time.clone(),
                skips_json: self.data_from.is_some() && self.time.is_none(),
                times: TimeSettings {
                    date_order: self.date_order,
                    first_year: self.first_year,
                    format: self.time_format.clone(),
                    zone: self.time_zone.clone(),
                },
            },
            layout: TableLayout {
                skip_lines: self.skip_lines,
                has_header: (self.header || self.no_header).then_some(self.header),
                columns: self.columns.clone(),
                skip_footer: self.skip_footer,
                quotes: self.quotes,
            },
            mapping: AttributeMapping {
                constants,
                templates: self.templates(),
                not_nulls: self.not_null.clone(),
                may_be_missing: self.allow_missing.clone(),
                fhir_base: self.fhir_base.clone(),
                confirmed_authorities: self.confirm_authority.clone(),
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
            ("encoding", self.encoding.as_ref().map(Encoding::to_string)),
            ("records", self.records.as_ref().map(RecordPath::to_string)),
            ("separator", separator),
            ("time", self.time.clone()),
            ("date-order", name(self.date_order)),
            ("decimal", name(self.decimal)),
            ("quotes", name(self.quotes)),
            ("skip-lines", self.skip_lines.map(|count| count.to_string())),
            ("skip-footer", self.skip_footer.map(|count| count.to_string())),
            ("columns", (!self.columns.is_empty()).then(|| self.columns.join(","))),
            ("time-zone", self.time_zone.as_ref().map(|zone| zone.name.to_string())),
            ("time-format", self.time_format.clone()),
            ("first-year", self.first_year.map(|year| year.to_string())),
            ("fhir-base", self.fhir_base.clone()),
        ];
        let mut options: Vec<(&str, String)> =
            single.into_iter().filter_map(|(option, value)| Some((option, value?))).collect();
        options.extend(self.number.iter().map(|column| ("number", column.clone())));
        options.extend(self.null.iter().map(|text| ("null", text.clone())));
        options.extend(self.not_null.iter().map(|text| ("not-null", text.clone())));
        options.extend(self.allow_missing.iter().map(|a| ("allow-missing", a.name().to_string())));
        for (option, value) in options {
            write!(f, " --{option} {}", shell_word(&value))?;
        }
        for (attribute, templates) in MappedAttribute::ALL.iter().zip(self.templates()) {
            for template in templates {
                write!(f, " --{}-from {}", attribute.name(), shell_word(&template.text))?;
            }
        }
        f.write_str(if self.header { " --header" } else { "" })?;
        f.write_str(if self.no_header { " --no-header" } else { "" })
    }
}

/// Quotes a value for a shell, if necessary.
pub(crate) fn shell_word(value: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_.,".contains(c);
    match !value.is_empty() && value.chars().all(is_plain) {
        true => value.to_string(),
        false => format!("'{}'", value.replace('\'', "'\\''")),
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
