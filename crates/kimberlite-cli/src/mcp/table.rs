//! Converts between SQL values and JSON that is exact in JavaScript, and small enough for a model.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kimberlite::{RowCursor, Value, ValueRef};
use serde_json::{Value as Json, json};

use crate::failure::{CliResult, Failure};
use crate::output::escape;
use crate::rows::displayed;

pub(super) const MAX_ROWS: usize = 200;
pub(super) const MAX_RESULT_BYTES: usize = 32 << 10;
pub(super) const MAX_VALUE_BYTES: usize = 4 << 10;
const MAX_WARNINGS: usize = 10;
const MAX_WARNING_BYTES: usize = 1 << 10;
/// Room for the members of a result other than its columns, rows and warnings.
const ENVELOPE_BYTES: usize = 256;
/// JavaScript rounds larger integers.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;

/// The first rows of a result.
pub(super) struct Table {
    columns: Vec<String>,
    rows: Vec<Vec<Json>>,
    position: u64,
    is_truncated: bool,
    warnings: Vec<String>,
    bytes: usize,
}

impl Table {
    fn new(columns: Vec<String>, position: u64, is_truncated: bool) -> CliResult<Table> {
        let bytes = ENVELOPE_BYTES + encode(&json!(columns)).len();
        if bytes > MAX_RESULT_BYTES {
            return Err(Failure::usage("the column names are too long").hint("rename them with AS"));
        }
        Ok(Table { columns, rows: Vec::new(), position, is_truncated, warnings: Vec::new(), bytes })
    }

    /// Reads rows up to the limits. Dropping the cursor stops the query.
    pub(super) async fn read(mut cursor: RowCursor) -> CliResult<Table> {
        let names = cursor.columns().iter().map(|column| column.name.clone()).collect();
        let mut table = Table::new(names, cursor.position(), false)?;
        let mut buffer = String::new();
        while let Some(batch) = cursor.next_batch().await? {
            for row in batch.rows() {
                let mut cells = Vec::new();
                for (index, column) in batch.columns().iter().enumerate() {
                    cells.push(cell(displayed(row.value(index)?, column, &mut buffer)));
                }
                if !table.push(cells)? {
                    return Ok(table);
                }
            }
        }
        Ok(table)
    }

    /// Returns the rows, and an empty table with one more column.
    pub(super) fn widen(mut self, column: &str) -> CliResult<(Vec<Vec<Json>>, Table)> {
        self.columns.push(column.to_string());
        Ok((self.rows, Table::new(self.columns, self.position, self.is_truncated)?))
    }

    /// Returns each row's values of some columns, which must exist.
    pub(super) fn values<const N: usize>(
        &self,
        names: [&str; N],
    ) -> impl Iterator<Item = [&Json; N]> {
        let index_of = |name| self.columns.iter().position(|column| column == name);
        let indexes = names.map(|name| index_of(name).expect("the statement has this column"));
        self.rows.iter().map(move |row| indexes.map(|index| &row[index]))
    }

    /// Adds statements of what the rows omit. They take the place of the last rows if necessary.
    pub(super) fn with_warnings(self, mut warnings: Vec<String>) -> CliResult<Table> {
        if warnings.len() > MAX_WARNINGS {
            let rest = warnings.split_off(MAX_WARNINGS);
            warnings.push(format!("{} more warnings are not shown", rest.len()));
        }
        for warning in &mut warnings {
            warning.truncate(warning.floor_char_boundary(MAX_WARNING_BYTES));
        }
        let mut table = Table::new(self.columns, self.position, self.is_truncated)?;
        table.bytes += encode(&json!({"warnings": warnings})).len();
        table.warnings = warnings;
        for row in self.rows {
            if !table.push(row)? {
                break;
            }
        }
        Ok(table)
    }

    /// Adds a row, or marks the table as truncated and returns false.
    pub(super) fn push(&mut self, row: Vec<Json>) -> CliResult<bool> {
        self.bytes += row.iter().map(|cell| encode(cell).len() + 1).sum::<usize>() + 2;
        if self.bytes <= MAX_RESULT_BYTES && self.rows.len() < MAX_ROWS {
            self.rows.push(row);
            return Ok(true);
        }
        if self.rows.is_empty() {
            return Err(Failure::usage(format!("the first row exceeds {MAX_RESULT_BYTES} bytes"))
                .hint("select fewer columns, or use substr"));
        }
        self.is_truncated = true;
        Ok(false)
    }

    pub(super) fn finish(self, notice: &str) -> String {
        let mut result = json!({
            "columns": self.columns,
            "notice": notice,
            "position": self.position,
            "rows": self.rows,
            "truncated": self.is_truncated,
        });
        if !self.warnings.is_empty() {
            result["warnings"] = json!(self.warnings);
        }
        encode(&result)
    }
}

/// Escapes the characters that could control a terminal or reorder text.
fn encode(json: &Json) -> String {
    escape::json(&json.to_string())
}

fn cell(value: ValueRef<'_>) -> Json {
    let bytes = match value {
        ValueRef::Null => return Json::Null,
        ValueRef::Bool(v) => return v.into(),
        ValueRef::Int64(v) if v.unsigned_abs() <= MAX_SAFE_INTEGER => return v.into(),
        ValueRef::Int64(v) => return json!({"int64": v.to_string()}),
        ValueRef::Float64(v) if v.is_finite() => return v.into(),
        ValueRef::Float64(v) => return json!({"float64": v.to_string()}),
        ValueRef::String(v) => v.as_bytes(),
        ValueRef::Bytes(v) => v,
    };
    let head = &bytes[..bytes.len().min(MAX_VALUE_BYTES)];
    let shown = match str::from_utf8(bytes) {
        // The limit may split the last character.
        Ok(_) => head.utf8_chunks().next().map_or("", |chunk| chunk.valid()).into(),
        Err(_) => json!({"base64": STANDARD.encode(head)}),
    };
    match head.len() < bytes.len() {
        true => json!({"starts_with": shown, "total_bytes": bytes.len()}),
        false => shown,
    }
}

/// Parses a parameter. The client may already have rounded a larger number.
pub(super) fn parameter(json: &Json) -> CliResult<Value> {
    let integer = || json["int64"].as_str()?.parse().ok().map(Value::Int64);
    let bytes = || STANDARD.decode(json["base64"].as_str()?).ok().map(Value::Bytes);
    let value = match json {
        Json::Null => Some(Value::Null),
        Json::Bool(v) => Some(Value::Bool(*v)),
        Json::String(v) => Some(Value::String(v.clone())),
        Json::Number(v) => {
            let float = v.as_f64().filter(|float| float.abs() <= MAX_SAFE_INTEGER as f64);
            float.map(|float| v.as_i64().map_or(Value::Float64(float), Value::Int64))
        }
        Json::Object(members) if members.len() == 1 => integer().or_else(bytes),
        Json::Object(_) | Json::Array(_) => None,
    };
    value.ok_or_else(|| {
        Failure::usage(
            "a parameter must be a string, a boolean, null, a number below 2^53, \
             {\"int64\": \"digits\"} or {\"base64\": \"text\"}",
        )
    })
}
