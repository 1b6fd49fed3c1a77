//! The types of columns in Arrow and Parquet, for the CLI, the C ABI and the SDKs above it.

use crate::decimal::DecimalType;

/// A column's type. Unlike in SQL, it applies to every cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum ArrowType {
    Null,
    Bool,
    Int64,
    UInt64,
    Float64,
    Utf8,
    Binary,
    /// Microseconds in UTC. SQL has seconds, but their average has a fraction, and nanoseconds
    /// would cover only the years 1678 to 2261.
    Timestamp,
    /// Nanoseconds in UTC.
    TimestampNs,
    /// Microseconds without a zone.
    DateTime,
    /// Days since 1970.
    Date,
    Decimal(DecimalType),
}

use ArrowType::*;

impl ArrowType {
    /// The type for a name that a column declares or `DESCRIBE` returns, unless it depends on the
    /// values.
    pub fn named(name: &str) -> Option<ArrowType> {
        Some(match name {
            "INTEGER" | "integer" => Int64,
            // Any row of a NUMERIC column may have a fraction.
            "REAL" | "real" | "NUMERIC" => Float64,
            "TEXT" | "text" | "JSON" | "json" | "time" => Utf8,
            "BLOB" | "blob" => Binary,
            "BOOLEAN" | "boolean" => Bool,
            "TIMESTAMP" | "timestamp" => Timestamp,
            "TIMESTAMP_NS" | "timestamp_ns" => TimestampNs,
            "DATE" | "calendar_date" | "date" => Date,
            "datetime" => DateTime,
            _ => Decimal(DecimalType::named(name)?),
        })
    }

    /// The type that holds the cells as SQL returns them, which has no times or booleans.
    pub fn plain(self) -> ArrowType {
        match self {
            Bool | Timestamp | TimestampNs => Int64,
            Date | DateTime => Utf8,
            other => other,
        }
    }

    /// The type that holds the values of both; `None` if no type does.
    pub fn joined(self, other: ArrowType) -> Option<ArrowType> {
        match (self, other) {
            (one, two) if one == two => Some(one),
            (Null, one) | (one, Null) => Some(one),
            (Int64, Float64) | (Float64, Int64) => Some(Float64),
            (Int64, Bool) | (Bool, Int64) => Some(Int64),
            (Utf8, Binary) | (Binary, Utf8) => Some(Binary),
            _ => None,
        }
    }

    /// The format in Arrow's C data interface.
    pub fn format(self) -> String {
        match self {
            Decimal(own) => format!("d:{},{}", own.precision, own.scale),
            _ => self.spellings().0.into(),
        }
    }

    /// Arrow's name, for errors.
    pub fn name(self) -> &'static str {
        self.spellings().1
    }

    /// SQL's name, for errors.
    pub fn sql_name(self) -> &'static str {
        self.spellings().2
    }

    fn spellings(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Null => ("n", "null", "NULL"),
            Bool => ("b", "bool", "BOOLEAN"),
            Int64 => ("l", "int64", "INTEGER"),
            UInt64 => ("L", "uint64", "INTEGER"),
            Float64 => ("g", "float64", "REAL"),
            Utf8 => ("u", "utf8", "TEXT"),
            Binary => ("z", "binary", "BLOB"),
            Timestamp => ("tsu:UTC", "timestamp", "TIMESTAMP"),
            TimestampNs => ("tsn:UTC", "timestamp", "TIMESTAMP"),
            DateTime => ("tsu:", "timestamp", "TEXT"),
            Date => ("tdD", "date32", "DATE"),
            Decimal(_) => ("d", "decimal128", "DECIMAL"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Joining two Arrow types gives the one that holds the values of both, whichever comes first.
    #[test]
    fn types_join() {
        let all = [Null, Bool, Int64, Float64, Utf8, Binary];
        for one in all {
            assert_eq!(one.joined(Null), Some(one));
            for two in all {
                assert_eq!(one.joined(two), two.joined(one));
            }
        }
        assert_eq!(Int64.joined(Float64), Some(Float64));
        assert_eq!(Bool.joined(Int64), Some(Int64));
        assert_eq!(Utf8.joined(Binary), Some(Binary));
        assert_eq!(Int64.joined(Utf8), None);
        assert_eq!(Bool.joined(Float64), None);
    }
}
