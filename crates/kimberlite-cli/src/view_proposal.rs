//! Proposes a view for JSON events: a column for each field, with a type that all its values have.

use std::collections::HashSet;

use kimberlite::{Attributes, Client, CreateViewOptions, limit};
use kimberlite_value::{ParsedTime, TimeError, TimeHints, TimePrecision};
use serde_json::value::RawValue;

use crate::failure::{CliResult, Failure};
use crate::output::escape;
use crate::transfer::cells::{CellSettings, is_null_marker, is_plain_number};
use crate::transfer::json_members::members;
use crate::transfer::options::shell_word;

/// The most fields of an object at each depth. A larger or deeper object is one JSON column.
const MAX_FIELDS: [usize; 3] = [250, 24, 24];
const MAX_NAME_BYTES: usize = 128;
/// A column with more kinds of null markers is text.
const MAX_MARKERS: usize = 16;
/// The most digits before and after the point of a decimal. Together they are SQL's 38.
const MAX_DECIMAL_DIGITS: (usize, usize) = (20, 18);
/// A number of 15 or more digits is probably a computed real if more than these follow the point.
const MAX_SHORT_SCALE: usize = 8;
/// How much of a value a note quotes.
const MAX_QUOTED_CHARS: usize = 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum FieldType {
    Integer,
    /// One that a real would round.
    LargeInteger,
    Decimal,
    /// One that a real would round.
    LargeDecimal,
    Real,
    Date,
    Timestamp,
    TimestampNs,
    Boolean,
    Text,
    Object,
    Json,
}

impl FieldType {
    fn of_number(text: &str) -> FieldType {
        let (whole, scale) = digit_counts(text);
        let is_fixed = text.contains('.') && !text.contains(['e', 'E']);
        let fits = is_fixed && whole <= MAX_DECIMAL_DIGITS.0 && scale <= MAX_DECIMAL_DIGITS.1;
        let is_short = scale <= MAX_SHORT_SCALE || text.trim_matches(['-', '0', '.']).len() < 15;
        match text.parse::<i64>() {
            Ok(number) if number.unsigned_abs() > 1 << 53 => FieldType::LargeInteger,
            Ok(_) => FieldType::Integer,
            Err(_) if fits && !is_exact_real(text) => FieldType::LargeDecimal,
            Err(_) if fits && is_short => FieldType::Decimal,
            Err(_) if is_exact_real(text) => FieldType::Real,
            Err(_) => FieldType::Json,
        }
    }

    /// The type that holds both without losing anything.
    fn with(self, other: FieldType) -> FieldType {
        match (self.min(other), self.max(other)) {
            (a, b) if a == b => a,
            (FieldType::LargeInteger, FieldType::Decimal) => FieldType::LargeDecimal,
            (FieldType::Integer | FieldType::Decimal, b @ FieldType::Real)
            | (_, b @ (FieldType::LargeInteger | FieldType::Decimal | FieldType::LargeDecimal))
            | (
                FieldType::Date | FieldType::Timestamp,
                b @ (FieldType::Timestamp | FieldType::TimestampNs),
            ) => b,
            (_, FieldType::Object | FieldType::Json) => FieldType::Json,
            _ => FieldType::Text,
        }
    }
}

/// The numbers of digits before and after the point.
fn digit_counts(number: &str) -> (usize, usize) {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    (whole.trim_start_matches('-').len(), fraction.len())
}

/// Whether a number has a fraction or an exponent, and a real keeps all its digits. That includes
/// the 17 or more digits with which programs print a real.
fn is_exact_real(text: &str) -> bool {
    let digits = |number: &str| {
        let mantissa = number.split(['e', 'E']).next().unwrap_or(number);
        mantissa.replace(['-', '.'], "").trim_matches('0').to_string()
    };
    let (written, real) = (digits(text), text.parse::<f64>().unwrap_or(f64::NAN));
    let decimals = written.len().saturating_sub(1).min(40);
    text.contains(['.', 'e', 'E'])
        && real.is_finite()
        && (written == digits(&format!("{real:e}"))
            || written == digits(&format!("{real:.decimals$e}")))
}

/// What the values of one field have been.
#[derive(Debug, Default)]
struct FieldShape {
    field_type: Option<FieldType>,
    /// The first value, as JSON, that fits no type together with those before it.
    cause: Option<String>,
    /// Whether any value looks like a number, a time or a boolean.
    looks_typed: bool,
    has_numeric_strings: bool,
    /// The most digits that a number has before and after the point.
    digits: (usize, usize),
    /// Whether `->>` would round one of its JSON numbers.
    has_large_decimals: bool,
    /// Strings such as `n/a`, which are NULL unless the column has only words or codes.
    markers: Vec<String>,
    /// Strings that the user has declared as NULL, in any type of column.
    nulls: Vec<String>,
    /// Whether its name says that its digits are a code.
    is_code: bool,
    has_json_booleans: bool,
    has_json_reals: bool,
    /// What SQL must be told to read its times.
    hints: Option<TimeHints>,
    /// Whether SQL would read a time differently than the import does.
    has_foreign_times: bool,
    has_local_times: bool,
    /// Whether a time, such as 9999-12-31, does not fit in nanoseconds.
    has_distant_times: bool,
    fields: Vec<(String, FieldShape)>,
    omits_fields: bool,
}

impl FieldShape {
    fn add(&mut self, value: &RawValue, depth: usize, settings: &CellSettings) {
        let json = value.get();
        let found = match json.bytes().next() {
            Some(b'n') => return,
            Some(b't' | b'f') => {
                self.has_json_booleans = true;
                FieldType::Boolean
            }
            Some(b'{') if depth < MAX_FIELDS.len() => self.add_object(value, depth, settings),
            Some(b'{' | b'[') => FieldType::Json,
            Some(b'"') => match serde_json::from_str::<String>(json) {
                Ok(text) if self.markers.contains(&text) || self.nulls.contains(&text) => return,
                Ok(text) if settings.nulls.contains(&text) => return self.nulls.push(text),
                Ok(text) if is_null_marker(&text) && self.markers.len() < MAX_MARKERS => {
                    return self.markers.push(text);
                }
                Ok(text) => self.add_string(&text, settings),
                Err(_) => FieldType::Text,
            },
            _ => {
                self.has_json_reals |= json.contains(['.', 'e', 'E']);
                let may_merge = self.is_code && json.contains('.');
                if may_merge { FieldType::Text } else { self.add_number(json) }
            }
        };
        self.has_large_decimals |= found == FieldType::LargeDecimal && !json.starts_with('"');
        let merged = match self.field_type.map_or(found, |known| known.with(found)) {
            FieldType::Text if self.has_large_decimals => FieldType::Json,
            merged => merged,
        };
        let is_structure = json.starts_with(['{', '[']);
        self.looks_typed |= found != FieldType::Text && !is_structure;
        if matches!(merged, FieldType::Text | FieldType::Json) && self.field_type != Some(merged) {
            self.cause = (!is_structure).then(|| excerpt(json));
        }
        self.field_type = Some(merged);
    }

    fn add_number(&mut self, text: &str) -> FieldType {
        let (whole, scale) = digit_counts(text);
        self.digits = (self.digits.0.max(whole), self.digits.1.max(scale));
        FieldType::of_number(text)
    }

    fn add_string(&mut self, text: &str, settings: &CellSettings) -> FieldType {
        if text.parse::<f64>().is_ok() {
            // Without a point, +4917123 may be a phone number.
            let text = text.strip_prefix('+').filter(|size| size.contains('.')).unwrap_or(text);
            // Keys such as 007 and 12e4 are not quantities.
            let is_hex = text.contains(['e', 'E']) && !text.contains(['.', '+', '-']);
            let is_long_fraction = || {
                serde_json::from_str::<serde_json::Number>(text).is_ok()
                    && (is_exact_real(text)
                        || FieldType::of_number(text) == FieldType::LargeDecimal)
            };
            let is_quantity =
                (is_plain_number(text) || is_long_fraction()) && !is_hex && !self.is_code;
            self.has_numeric_strings = true;
            self.looks_typed |= !self.is_code && text.contains(|c: char| c.is_ascii_digit());
            return if is_quantity { self.add_number(text) } else { FieldType::Text };
        }
        if ["true", "false"].iter().any(|word| text.eq_ignore_ascii_case(word)) {
            return FieldType::Boolean;
        }
        let hints = settings.times.hints();
        let read = ParsedTime::read(text.as_bytes(), hints);
        self.looks_typed |= read != Err(TimeError::NotATime);
        let Ok(time) = read else { return FieldType::Text };
        if settings.times.contradicts(text, time) {
            self.has_foreign_times = true;
            return FieldType::Text;
        }
        // Even if this date reads the same in both orders, a later one may not.
        if (hints.day_first.is_some() || hints.first_year.is_some()) && text.get(4..5) != Some("-")
            || ParsedTime::read(text.as_bytes(), TimeHints::default()) != Ok(time)
        {
            self.hints = Some(hints);
        }
        self.has_local_times |=
            time.precision > TimePrecision::Day && time.offset_seconds.is_none();
        self.has_distant_times |= i64::try_from(time.nanos).is_err();
        let needs_nanos = time.has_fraction() || self.field_type == Some(FieldType::TimestampNs);
        match time.precision {
            // Seconds would lose the fractions.
            _ if needs_nanos && self.has_distant_times => FieldType::Text,
            TimePrecision::Fraction(10..) => FieldType::Text,
            // As a date, it would get a day that nobody recorded.
            TimePrecision::Year | TimePrecision::Month => FieldType::Text,
            TimePrecision::Day => FieldType::Date,
            _ if time.has_fraction() => FieldType::TimestampNs,
            _ => FieldType::Timestamp,
        }
    }

    fn add_object(
        &mut self,
        object: &RawValue,
        depth: usize,
        settings: &CellSettings,
    ) -> FieldType {
        for (name, value) in members(object).unwrap_or_default() {
            let known = self.fields.iter().position(|(known, _)| *known == name);
            let at = known.unwrap_or(self.fields.len());
            if known.is_none() {
                // The keys of a map may be personal data, and a definition cannot be erased.
                let is_key =
                    depth > 0 && (name.contains('@') || name.matches(char::is_numeric).count() > 2);
                let is_odd = name.contains(['"', '\\']) || name.contains(escape::is_unsafe);
                if is_key || is_odd || name.len() > MAX_NAME_BYTES || at == MAX_FIELDS[depth] {
                    self.omits_fields = true;
                    continue;
                }
                let shape = FieldShape { is_code: is_code(&name), ..FieldShape::default() };
                self.fields.push((name, shape));
            }
            self.fields[at].1.add(value, depth + 1, settings);
        }
        FieldType::Object
    }

    /// Collects the name, JSON path and shape of each column in an object.
    fn columns<'a>(
        &'a self,
        prefix: &str,
        path: &str,
        all: &mut Vec<(String, String, &'a FieldShape)>,
    ) {
        for (key, field) in &self.fields {
            let is_mark = |c: char| !c.is_alphanumeric() && c != '_';
            let words: Vec<&str> = key.split(is_mark).filter(|word| !word.is_empty()).collect();
            let step = if words == [key.as_str()] { key.clone() } else { quoted(key) };
            let name = if words.is_empty() { "field".into() } else { words.join("_") };
            let (name, path) = (format!("{prefix}{name}"), format!("{path}.{step}"));
            if field.field_type == Some(FieldType::Object)
                && !field.fields.is_empty()
                && !field.omits_fields
            {
                field.columns(&format!("{name}_"), &path, all);
            } else {
                all.push((name, path, field));
            }
        }
    }

    /// The column's expression and type.
    fn select(&self, path: &str) -> (String, String) {
        let path = path.replace('\'', "''");
        let unless = |value: String, null: &String| {
            format!("nullif({value}, '{}')", null.replace('\'', "''"))
        };
        let value = self.nulls.iter().fold(format!("data ->> '{path}'"), unless);
        // Declaring `or null` instead would also hide invalid values that arrive later. Among
        // words, `NA` may be a country and `none` an answer.
        let value = self.markers.iter().filter(|_| self.looks_typed).fold(value, unless);
        let type_name = match self.field_type {
            Some(FieldType::Object | FieldType::Json) => {
                return (format!("data -> '{path}'"), "json".into());
            }
            // The operator ->> would turn 250.10 into 250.1, and true into 1.
            Some(FieldType::Text) if self.has_json_reals => {
                let is_changed = format!("json_type(data, '{path}') IN ('real', 'true', 'false')");
                return (format!("iif({is_changed}, data -> '{path}', {value})"), "text".into());
            }
            Some(FieldType::Text) if self.has_json_booleans => {
                let words = "WHEN 'true' THEN 'true' WHEN 'false' THEN 'false'";
                return (format!("CASE data -> '{path}' {words} ELSE {value} END"), "text".into());
            }
            Some(FieldType::Text) | None => return (value, "text".into()),
            Some(FieldType::Decimal | FieldType::LargeDecimal) => return (value, self.decimal()),
            // A later file may reveal that the digits are a code, such as 0416.
            Some(FieldType::Integer | FieldType::LargeInteger) if self.has_numeric_strings => {
                "integer strict"
            }
            Some(FieldType::Real) if self.has_numeric_strings => "real strict",
            Some(FieldType::Integer | FieldType::LargeInteger) => "integer",
            Some(FieldType::Real) => "real",
            Some(FieldType::Date) => "date",
            Some(FieldType::TimestampNs) => "timestamp_ns",
            Some(FieldType::Timestamp) => "timestamp",
            Some(FieldType::Boolean) => "boolean",
        };
        let Some(hints) = self.hints else { return (value, type_name.into()) };
        let order = hints.day_first.map_or("", |day_first| if day_first { "dmy" } else { "mdy" });
        let year = hints.first_year.map_or(String::new(), |year| format!(", {year}"));
        (format!("coalesce(parse_time({value}, '{order}'{year}), {value})"), type_name.into())
    }

    /// The type of a decimal column, with room for larger values.
    fn decimal(&self) -> String {
        let (whole, scale) = self.digits;
        let precision = if whole + scale <= 12 { 18 } else { 38 };
        // Programs write the amount 9.50 as the JSON number 9.5, so a later one may have cents.
        let (scale, strict) =
            if self.has_numeric_strings { (scale, " strict") } else { (scale.max(2), "") };
        format!("decimal({precision},{scale}){strict}")
    }

    /// What a user may not expect of the column.
    fn note(&self, name: &str, type_name: &str) -> Option<String> {
        let has_digits = self.has_numeric_strings || self.has_json_reals;
        let what = if self.has_foreign_times {
            "stays text, because it needs --time-zone or --time-format; event_time applies them"
        } else if self.is_code && has_digits && type_name == "text" {
            "stays text, because its name suggests a code"
        } else if let Some(cause) = self.cause.as_ref().filter(|_| self.looks_typed) {
            return Some(format!("{name} stays {type_name}, because of the value {cause}"));
        } else if self.has_local_times && type_name.starts_with("timestamp") {
            "has times without a zone, which the view reads as UTC"
        } else if self.nulls.iter().any(|null| is_plain_number(null)) {
            "has numbers that --null turns into NULL"
        } else {
            return None;
        };
        Some(format!("{name} {what}"))
    }
}

/// The start of a value, safe for a terminal.
fn excerpt(json: &str) -> String {
    match json.char_indices().nth(MAX_QUOTED_CHARS) {
        Some((end, _)) => escape::text(&json[..end]) + "…",
        None => escape::text(json),
    }
}

/// Whether a field is named like a code. As numbers, the diagnoses 250.1 and 250.10 would be equal.
fn is_code(name: &str) -> bool {
    let name = name.to_lowercase();
    let name = name.trim_end_matches(|c: char| !c.is_alphabetic());
    let last_word = name.rsplit(|c: char| !c.is_alphabetic()).next().unwrap_or(name);
    name.ends_with("code")
        || ["dx", "diag", "diagnosis"].contains(&name)
        || ["cd", "dgns", "drg", "hcpcs", "loinc", "snomed"].contains(&last_word)
        || ["cpt", "icd", "mrn", "ndc", "npi", "phone", "ssn", "zip"].contains(&last_word)
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// The fields and attributes of some events.
#[derive(Debug, Default)]
pub(crate) struct EventShapes {
    settings: CellSettings,
    data: FieldShape,
    has_type: bool,
    has_subject: bool,
    has_time: bool,
    has_other_data: bool,
    /// Whether the events come from an import, which does not print the declarations.
    is_import: bool,
}

impl EventShapes {
    /// Interprets values with the options of an import.
    pub(crate) fn new(settings: CellSettings) -> EventShapes {
        EventShapes { settings, is_import: true, ..EventShapes::default() }
    }

    pub(crate) fn add(&mut self, data: &[u8], attributes: &Attributes<'_>) {
        let Ok(json) = serde_json::from_slice(data) else {
            self.has_other_data |= !data.is_empty();
            return;
        };
        self.data.add(json, 0, &self.settings);
        self.has_type |= attributes.event_type.is_some();
        self.has_subject |= attributes.subject.is_some();
        self.has_time |= attributes.time_ns.is_some();
    }

    pub(crate) fn propose(&self, name: &str, stream: &str) -> CliResult<ViewDefinition> {
        if name.eq_ignore_ascii_case(stream) {
            return Err(Failure::usage("a view cannot have the name of its stream"));
        }
        let mut fields = Vec::new();
        self.data.columns("", "$", &mut fields);
        if fields.is_empty() {
            return Err(Failure::usage(
                "cannot propose a view: no event is a JSON object with fields",
            )
            .hint("write its query for `kimberlite views create`"));
        }
        let (mut taken, mut notes) = (HashSet::new(), Vec::new());
        let mut unique = |name: &str| {
            let numbered = (2..u32::MAX).map(|number| format!("{name}_{number}"));
            let mut names = [name.to_string()].into_iter().chain(numbered);
            quoted(&names.find(|name| taken.insert(name.to_lowercase())).unwrap_or_default())
        };
        let (mut selected, mut declared) = (Vec::new(), Vec::new());
        let mut words = Vec::new();
        // This is more than the rest of the statement needs.
        let mut bytes = 1_024;
        for (name, path, field) in &fields {
            let (name, (value, type_name)) = (unique(name), field.select(path));
            let (select, declare) = (format!("{value} AS {name}"), format!("{name} {type_name}"));
            bytes += select.len() + declare.len() + ",\n  , ".len();
            if bytes as u64 > limit::VIEW_BYTES {
                break;
            }
            match field.note(&name, &type_name) {
                Some(note) => notes.push(note),
                // Their values may be personal data, and would explain nothing.
                None if type_name == "text" => words.push(name),
                None => {}
            }
            selected.push(select);
            declared.push(declare);
        }
        if self.data.omits_fields || selected.len() < fields.len() {
            notes.push(format!(
                "the view omits fields that have unusual names, or exceed its limits of {} fields \
                 and {} bytes of SQL",
                MAX_FIELDS[0],
                limit::VIEW_BYTES
            ));
        }
        if self.is_import && !words.is_empty() {
            notes.push(format!("text, without any number, time or boolean: {}", words.join(", ")));
        }
        selected.push(format!("id AS {}", unique("event_offset")));
        for (column, is_set) in
            [("type", self.has_type), ("subject", self.has_subject), ("time", self.has_time)]
        {
            if is_set {
                let name = unique(&format!("event_{column}"));
                selected.push(format!("{column} AS {name}"));
                declared.extend((column == "time").then(|| format!("{name} timestamp")));
            }
        }
        let mut sql = format!("SELECT\n  {}\nFROM {}", selected.join(",\n  "), quoted(stream));
        if self.has_other_data {
            sql.push_str("\nWHERE json_valid(data)");
            notes.push("the view omits events that are not JSON".into());
        } else {
            // An erased event would be a row of NULLs.
            sql.push_str("\nWHERE length(data) > 0");
        }
        Ok(ViewDefinition { name: name.into(), sql, columns: declared.join(", "), notes })
    }
}

/// A view to print or to save.
pub(crate) struct ViewDefinition {
    pub(crate) name: String,
    pub(crate) sql: String,
    pub(crate) columns: String,
    /// What a user may not expect.
    pub(crate) notes: Vec<String>,
}

impl ViewDefinition {
    /// The shell command that saves it, for the user to edit.
    pub(crate) fn command(&self) -> String {
        let (name, sql, mut end) = (shell_word(&self.name), self.sql.trim(), String::from("SQL"));
        while sql.lines().any(|line| line == end) {
            end.push('_');
        }
        let columns = match self.columns.as_str() {
            "" => String::new(),
            columns => format!(" --columns {}", shell_word(columns)),
        };
        format!("kimberlite views create {name}{columns} <<'{end}'\n{sql}\n{end}")
    }

    /// Returns a line that reports the outcome.
    pub(crate) async fn save(&self, client: &Client, replace: bool) -> CliResult<String> {
        let mut options = CreateViewOptions::default();
        (options.columns, options.replace) =
            (Some(self.columns.clone()).filter(|text| !text.is_empty()), replace);
        let name = escape::text(&self.name);
        Ok(match client.create_view(&self.name, &self.sql, &options).await?.changed {
            true => format!("saved view {name}"),
            false => format!("view {name} is unchanged"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn propose(events: impl IntoIterator<Item = String>) -> ViewDefinition {
        let mut shapes = EventShapes::default();
        for event in events {
            shapes.add(event.as_bytes(), &Attributes::default());
        }
        shapes.propose("v", "s").expect("a view")
    }

    /// A column gets a type only if that changes none of its values.
    #[test]
    fn types_lose_nothing() {
        for (values, expected) in [
            (r#"1 "2" null "n/a""#, "integer strict"),
            ("1 2", "integer"),
            (r#""0.30000000000000004" "0.10000000000000001" "NA""#, "real strict"),
            (r#""12345678901234567.89""#, "decimal(38,2) strict"),
            ("0.5 12345678901234567.89", "decimal(38,2)"),
            (r#""-0.1" "7" "NA""#, "decimal(18,1) strict"),
            ("36.6 1.125", "decimal(18,3)"),
            ("0.5 0.30000000000000004", "real"),
            ("1e3 12345678901234567.89", "json"),
            (r#""12345678901234567.89" "pending""#, "text"),
            ("123456789012345678901.5", "json"),
            ("1e999", "json"),
            (r#""9999-12-31" "2026-03-01T08:00:00.5Z""#, "text"),
            (r#""2026-03-01T08:00:00.5Z" "9999-12-31""#, "text"),
            (r#"1 "2.50" "1E+03""#, "real strict"),
            (r#""12e4""#, "text"),
            (r#""+50.00" "-3.49""#, "decimal(18,2) strict"),
            (r#""+4917123""#, "text"),
            ("9007199254740993 0.5", "decimal(38,2)"),
            ("9007199254740993 0.5 1e3", "text"),
            ("123456789012345678901", "json"),
            (r#""7" "007""#, "text"),
            (r#"100 "pending""#, "text"),
            (r#"true "FALSE""#, "boolean"),
            (r#""1985-03-01" "1985""#, "text"),
            (r#""2026-03-01" "2026-03-01T08:00:00Z""#, "timestamp"),
            (r#""2026-03-01T08:00:00.5Z""#, "timestamp_ns"),
            (r#""1/2/2026""#, "text"),
            (r#"{"b":1} 2"#, "json"),
            (r#"{"p1234":1}"#, "json"),
        ] {
            let view = propose(values.split(' ').map(|value| format!("{{\"a\":{value}}}")));
            assert_eq!(view.columns, format!("\"a\" {expected}"), "{values}");
        }
    }

    /// Codes that are written as JSON numbers keep their trailing zeros.
    #[test]
    fn text_keeps_the_digits_of_numbers() {
        for values in [["250.10", "\"V58.6\""], ["416", "250.10"]] {
            let view = propose(values.map(|value| format!("{{\"dx\":{value}}}")));
            assert!(
                view.sql.contains("'false'), data -> '$.dx', data ->> '$.dx')"),
                "{}",
                view.sql
            );
        }
    }

    /// Any number of fields gives a definition that can be saved.
    #[test]
    fn proposals_are_bounded() {
        let view = propose((0..300).map(|n| format!("{{\"{n:x<100}\":1}}")));
        assert!(((view.sql.len() + view.columns.len()) as u64) < limit::VIEW_BYTES);
        assert!(view.notes[0].contains("omits fields"));
    }
}
