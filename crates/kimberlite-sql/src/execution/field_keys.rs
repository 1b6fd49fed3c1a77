//! The keys of indexes on JSON fields: those that an event has, and those that a condition wants.
//!
//! Invariant: if a comparison of a field is true for an event, or fails for it, then they share a
//! key. An index therefore changes neither the rows of a query nor that kind of error.

use kimberlite_log::IndexedField;
use kimberlite_value::{ColumnType, Converted, Notation, Scalar, TimeError};

use super::json::path::{self, PathStep};
use super::json::{JsonScalar, scan};

/// Raise this when the keys of any value change. All indexes are then built again.
pub const KEYS_VERSION: u64 = 1;

/// The key of events whose value only SQLite can tell. Every search includes it.
pub(super) const UNKNOWN: u64 = 0x8000_0000_0000_0001;
/// Values that fail a comparison with a date.
const AMBIGUOUS_TIME: u64 = UNKNOWN + 1;
/// Values that fail in a view's column of the type `integer`.
const NOT_AN_INTEGER: u64 = UNKNOWN + 2;
/// A longer real may change when it is converted to or from a string.
const EXACT_REAL_BYTES: usize = 15;

/// The keys of the values that equal a constant, or fail the comparison, apart from [`UNKNOWN`].
pub(super) fn wanted_keys(
    value: Option<Scalar<'_>>,
    is_integer: bool,
) -> impl Iterator<Item = u64> {
    let is_date = value.is_some_and(|value| {
        matches!(value, Scalar::Text(text) if text.contains(&b'-')) && value.time().is_ok()
    });
    let own = value.map(|value| value.key().cast_unsigned());
    own.into_iter()
        .chain(value.and_then(Scalar::boolean_key).map(i64::cast_unsigned))
        .chain(is_date.then_some(AMBIGUOUS_TIME))
        .chain(is_integer.then_some(NOT_AN_INTEGER))
}

/// Whether a real keeps its value in every conversion to a string or an integer, and back.
fn is_exact(spelling: &[u8]) -> bool {
    let real = str::from_utf8(spelling).ok().and_then(|text| text.trim().parse::<f64>().ok());
    // The words `true` and `false` contain an e as well.
    spelling.len() <= EXACT_REAL_BYTES
        && real.is_none_or(|real| real.abs() < 1e15 && !real.is_subnormal())
}

/// Passes the keys of a value of strict JSON to `take`.
fn visit_value_keys(json: &[u8], take: &mut dyn FnMut(u64)) {
    let Some(parsed) = JsonScalar::of(json) else { return take(UNKNOWN) };
    let (value, spelling) = match &parsed {
        JsonScalar::Null => return,
        JsonScalar::Integer(number) => (Scalar::Integer(*number), json),
        JsonScalar::Real(bits) => (Scalar::Real(f64::from_bits(*bits)), json),
        JsonScalar::Text(text) => (Scalar::Text(text), &text[..]),
    };
    let number = value.number();
    if number.is_some() && scan::is_real(spelling) && !is_exact(spelling) {
        return take(UNKNOWN);
    }
    take(value.key().cast_unsigned());
    if number.unwrap_or(value).time().is_err_and(|error| error != TimeError::NotATime) {
        take(AMBIGUOUS_TIME);
    }
    if matches!(ColumnType::Integer.convert(value, &Notation::default()), Converted::Invalid(_)) {
        take(NOT_AN_INTEGER);
    }
}

/// One spelling for all paths with the same steps; `None` unless it leads to a member or element.
pub fn canonical_path(path: &str) -> Option<String> {
    let mut text = String::from("$");
    for step in path::parse_short(path.as_bytes(), rusqlite::ffi::SQLITE_TEXT)? {
        text += &match step {
            PathStep::Index(index) => format!("[{index}]"),
            PathStep::FromEnd(back) => format!("[#-{back}]"),
            PathStep::Key(key) => match str::from_utf8(&key).ok()? {
                key if key.is_empty() || key.contains(['.', '[']) => format!(".\"{key}\""),
                key => format!(".{key}"),
            },
        };
    }
    (text != "$" && path::parse(text.as_bytes()).is_some()).then_some(text)
}

/// What an event's data has at a path, as a unique index compares it.
#[derive(Debug, PartialEq, Eq)]
pub enum FieldValue {
    /// The data lacks the field, or is not JSON at all.
    Absent,
    Null,
    /// A string, number or boolean.
    Scalar {
        /// Equal only for strings with the same characters, and other values with the same text.
        exact: Vec<u8>,
        /// An index key that every event with this value has.
        key: u64,
    },
    /// An array or an object.
    Compound,
    /// The data begins like an object or array, but is not strict JSON. Lenient parsers, including
    /// SQLite's, may find a value in it.
    Unreadable,
}

impl FieldValue {
    fn of(json: &[u8]) -> FieldValue {
        let exact = match (json.first(), JsonScalar::of(json)) {
            (Some(b'n'), _) => return FieldValue::Null,
            (Some(b'{' | b'['), _) => return FieldValue::Compound,
            // No JSON text starts with this byte.
            (Some(b'"'), Some(JsonScalar::Text(text))) => [b"'", &text[..]].concat(),
            _ => json.to_vec(),
        };
        let mut first_key = None;
        visit_value_keys(json, &mut |key| first_key = first_key.or(Some(key)));
        FieldValue::Scalar { exact, key: first_key.unwrap_or(UNKNOWN) }
    }
}

/// The path of an indexed field.
#[derive(Debug)]
pub struct FieldPath(Vec<PathStep>);

impl FieldPath {
    pub fn new(canonical: &str) -> FieldPath {
        FieldPath(path::parse(canonical.as_bytes()).unwrap_or_default())
    }

    pub(super) fn has_steps(&self, steps: &[PathStep]) -> bool {
        self.0 == steps
    }

    /// The field's value in an event's data.
    pub fn value(&self, data: &[u8]) -> FieldValue {
        match scan::find(data, &self.0) {
            Some(Some(value)) => FieldValue::of(&data[value]),
            Some(None) => FieldValue::Absent,
            None => {
                let text = data.strip_prefix("\u{feff}".as_bytes()).unwrap_or(data);
                match text.trim_ascii_start().first() {
                    Some(b'{' | b'[') => FieldValue::Unreadable,
                    _ => FieldValue::Absent,
                }
            }
        }
    }

    /// Passes the keys of an event's data to `take`.
    #[inline]
    pub fn visit_keys(&self, data: &[u8], take: &mut dyn FnMut(u64)) {
        match scan::find(data, &self.0) {
            Some(Some(value)) => visit_value_keys(&data[value], take),
            Some(None) => {}
            None => take(UNKNOWN),
        }
    }
}

/// An index on a JSON field, as queries use it.
pub trait PathIndex: IndexedField {
    fn path(&self) -> &FieldPath;

    /// Whether it includes the stream with this name.
    fn includes(&self, stream: &str) -> bool;

    /// The prefix of its streams' names, unless it has a single stream.
    fn prefix(&self) -> Option<&str>;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs on disks hold these keys. If this test fails, raise `KEYS_VERSION`.
    #[test]
    fn keys_belong_to_their_version() {
        let values = r#"7 "007" true 1.5 "Ab" "2026-01-31" "1/2/2026" 1767225600000 20260131
            12345678901234567890 [1] null 0.30000000000000004 "2026-01-31T12:00:00.5+01:00""#;
        let mut keys = Vec::new();
        for value in values.split_ascii_whitespace() {
            visit_value_keys(value.as_bytes(), &mut |key| keys.extend(key.to_le_bytes()));
        }
        assert_eq!((KEYS_VERSION, crc32c::crc32c(&keys)), (1, 2_785_107_471));
    }

    /// Only the spelling of a string's characters is ignored, and the index has each value's key.
    #[test]
    fn values_are_exact() {
        let path = FieldPath::new("$.k");
        let data = |json: &str| format!(r#"{{"k": {json}}}"#).into_bytes();
        assert_eq!(path.value(&data(r#""\u00e9\/""#)), path.value(&data(r#""é/""#)));
        let distinct =
            r#"1 1.0 "1" true "true" "a" "A" "" "\ud800" "\\ud800" 0.30000000000000004 "null""#;
        let mut seen = Vec::new();
        for json in distinct.split(' ') {
            let FieldValue::Scalar { exact, key } = path.value(&data(json)) else {
                panic!("{json}")
            };
            let mut keys = Vec::new();
            path.visit_keys(&data(json), &mut |key| keys.push(key));
            assert!(keys.contains(&key) && !seen.contains(&exact), "{json}");
            seen.push(exact);
        }
        assert_eq!(path.value(&data("null")), FieldValue::Null);
        assert_eq!(path.value(&data("[1]")), FieldValue::Compound);
        assert_eq!(path.value(&data("NaN")), FieldValue::Unreadable);
        assert_eq!([path.value(b"{}"), path.value(b"text")], [const { FieldValue::Absent }; 2]);
    }

    #[test]
    fn paths_have_one_spelling() {
        for path in ["mrn", "$.mrn", "$.\"mrn\""] {
            assert_eq!(canonical_path(path).as_deref(), Some("$.mrn"));
        }
        assert_eq!(canonical_path("$.\"a.b\"[01][#-1]").as_deref(), Some("$.\"a.b\"[1][#-1]"));
        assert_eq!(["", "$", "$.", "$a", "$[*]"].map(canonical_path), [const { None }; 5]);
    }
}
