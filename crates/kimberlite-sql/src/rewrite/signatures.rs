//! The table of operators and functions. The first row that accepts a call's arguments decides how
//! they are checked, what SQLite runs, and the result's type. Without such a row, the call is an
//! error. docs/reference/sql-functions.md is generated from it.

use super::call::{self, Call, FunctionSyntax, Implementation, direct, json, scaled, textual};
use super::operand::Operand;
use super::types::{Role, Type};
use super::{arithmetic, choices, dates, decimals, strict};
use crate::errors::Result;
use crate::tree::{Trait, call};

/// What an argument may be.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Takes {
    Any,
    /// Any number or time, or another value that must spell a number in each row.
    Number,
    /// The same, or a calendar value, which is true unless it is NULL.
    Condition,
    /// Any value, which must be a time in each row.
    Moment,
    /// Any value, as a string. A JSON number or boolean is its JSON text.
    String,
    Integer,
    /// An integer that may have overflowed.
    Whole,
    Real,
    Constant,
    Decimal,
    Timestamp,
    /// A timestamp or a duration.
    Time,
    Duration,
    Periods,
    JulianDay,
    /// A string from `date`, `datetime` or `time`. As a number, it is its year or hour.
    Calendar,
    Text,
    Blob,
}

/// The type of a result.
#[derive(Clone, Copy, Debug)]
pub(super) enum Gives {
    Is(Type),
    /// The type of the first argument.
    First,
    /// A time in the unit of the first argument.
    InUnit(Role),
    /// The implementation derives it from the arguments, as these words say.
    Derived(#[cfg_attr(not(test), expect(dead_code, reason = "for the reference"))] &'static str),
}

pub(super) struct Row {
    /// Separated by spaces. `-x` is a prefix.
    pub(super) names: &'static str,
    /// The last one also stands for all further arguments. SQLite checks their number.
    pub(super) takes: &'static [Takes],
    pub(super) gives: Gives,
    run: Implementation,
}

const fn row(
    names: &'static str,
    takes: &'static [Takes],
    gives: Gives,
    run: Implementation,
) -> Row {
    Row { names, takes, gives, run }
}

use Gives::{Derived, First, InUnit, Is};
use Takes::*;

const UNTYPED: Gives = Is(Type::Untyped);
const NUMBER: Gives = Is(Type::Number);
const INTEGER: Gives = Is(Type::Integer);
const WHOLE: Gives = Is(Type::Whole);
const REAL: Gives = Is(Type::Real);
const EXACT: Gives = Derived("decimal; real if an operand is real");
const DECIMAL: Gives = Derived("decimal");
const TIME: Gives = Derived("timestamp or duration");
const BRANCH: Gives = Derived("the common type of its branches");
const MIXED: Gives = Derived("mixed if an argument is text or mixed; otherwise untyped");
const SAME_UNIT: Gives = InUnit(Role::TimestampOrDuration);

const OPERATORS: &[Row] = &[
    row("+ - * / %", &[Decimal, Number], EXACT, decimals::arithmetic),
    row("+ - * / %", &[Number, Decimal], EXACT, decimals::arithmetic),
    row("+ - * / %", &[Constant, Constant], Derived("constant"), arithmetic::constants),
    row("+ -", &[Time, Number], TIME, arithmetic::shift),
    row("+ -", &[Number, Time], TIME, arithmetic::shift),
    row("+ -", &[JulianDay, Number], Derived("Julian day or number"), arithmetic::shift_days),
    row("+ -", &[Calendar, Number], NUMBER, arithmetic::numbers),
    row("+ -", &[Number, Calendar], NUMBER, arithmetic::numbers),
    row("* / %", &[Calendar, Constant], NUMBER, arithmetic::numbers),
    row("*", &[Constant, Calendar], NUMBER, arithmetic::numbers),
    row("/", &[Timestamp, Constant], Derived("periods"), arithmetic::periods),
    row("*", &[Periods, Constant], Derived("timestamp or number"), arithmetic::from_periods),
    row("*", &[Constant, Periods], Derived("timestamp or number"), arithmetic::from_periods),
    row("* /", &[Duration, Constant], First, arithmetic::numbers),
    row("+ - * / %", &[Real, Number], REAL, arithmetic::numbers),
    row("+ - * / %", &[Number, Real], REAL, arithmetic::numbers),
    row("%", &[Timestamp, Number], InUnit(Role::Duration), arithmetic::remainder),
    row("+ - * / %", &[Whole, Whole], WHOLE, arithmetic::numbers),
    row("+ - * / %", &[Number, Number], NUMBER, arithmetic::numbers),
    row("-x", &[Decimal], DECIMAL, decimals::negated),
    row("-x", &[Constant], Derived("constant"), arithmetic::negated),
    row("-x", &[Time], SAME_UNIT, scaled),
    row("-x", &[Real], REAL, direct),
    row("-x", &[Whole], WHOLE, direct),
    row("-x", &[Number], NUMBER, direct),
    row("+x", &[Any], Derived("its operand's type"), call::positive),
    row("~x & | << >>", &[Number], WHOLE, strict::bitwise),
    row("AND", &[Condition], WHOLE, call::conjunction),
    row("NOT OR", &[Condition], WHOLE, direct),
    row("||", &[String], Derived("text if an operand is"), call::concatenation),
    row("->", &[Any], Is(Type::Json), direct),
    row("->>", &[Any], UNTYPED, direct),
];

const SCALARS: &[Row] = &[
    row("decimal", &[Any], DECIMAL, decimals::conversion),
    row("parse_duration try_number", &[Any], NUMBER, strict::parsed),
    row("abs ceil ceiling floor round trunc", &[Decimal, Number], DECIMAL, decimals::rounded),
    row("mod", &[Decimal, Number], EXACT, decimals::arithmetic),
    row("mod", &[Number, Decimal], EXACT, decimals::arithmetic),
    row("round", &[Timestamp, Number], First, scaled),
    row("ceil ceiling floor", &[Timestamp], InUnit(Role::Computed), scaled),
    row("ceil ceiling floor round trunc", &[Periods, Number], First, scaled),
    row("abs ceil ceiling floor round trunc", &[Time, Number], SAME_UNIT, scaled),
    row("abs ceil ceiling floor round trunc", &[Real, Number], REAL, scaled),
    row("abs", &[Whole], WHOLE, scaled),
    row("abs ceil ceiling floor mod round trunc", &[Number], NUMBER, scaled),
    row("acos acosh asin asinh atan atan2 atanh cos cosh sin sinh", &[Number], NUMBER, direct),
    row("degrees exp ln log log10 log2 pi pow power radians", &[Number], NUMBER, direct),
    row("sign sqrt tan tanh", &[Number], NUMBER, direct),
    row("coalesce ifnull", &[Any], BRANCH, choices::first_value),
    row("if iif", &[Any], BRANCH, choices::conditional),
    row("nullif", &[Any], BRANCH, choices::unless),
    row("likelihood likely unlikely", &[Any], BRANCH, choices::with_option),
    row("substr substring", &[Blob, Number], Is(Type::Blob), direct),
    row("substr substring", &[Timestamp, Number], Is(Type::TimeDigits), scaled),
    row("substr substring", &[Text, Number], Is(Type::Text), textual),
    row("substr substring", &[String, Number], MIXED, textual),
    row("lower ltrim replace rtrim trim upper", &[Text, String], Is(Type::Text), textual),
    row("concat concat_ws lower ltrim replace rtrim trim upper", &[String], MIXED, textual),
    row("format printf", &[Any], MIXED, strict::formatted),
    row("instr length octet_length", &[String], INTEGER, direct),
    row("parse_time quote typeof unistr_quote", &[Decimal, Any], UNTYPED, decimals::as_returned),
    row("glob hex like soundex unicode unistr", &[String], UNTYPED, direct),
    row("quote sqlite_version subtype typeof unistr_quote", &[Any], UNTYPED, direct),
    row("char", &[Number], UNTYPED, direct),
    row("unbase64 unhex", &[Any], Is(Type::Blob), direct),
    row("zeroblob", &[Number], Is(Type::Blob), direct),
    row("date current_date", &[Moment, Any], Is(Type::Date), dates::date),
    row("datetime current_timestamp", &[Moment, Any], Derived("datetime"), dates::datetime),
    row("time current_time", &[Moment, Any], Derived("time"), dates::time),
    row("unixepoch", &[Moment, Any], Derived("timestamp"), dates::unixepoch),
    row("julianday", &[Moment, Any], Is(Type::JulianDay), dates::date),
    row(
        "strftime",
        &[Any, Moment, Any],
        Derived("untyped; Unix time as text for `%s`"),
        dates::strftime,
    ),
    row("date_trunc", &[Any, Moment, Any], Is(Type::TIMESTAMP), dates::truncated),
    row("timediff", &[Moment], UNTYPED, dates::difference),
    row("kimberlite_moment parse_time", &[Any], UNTYPED, strict::parsed),
    row("json_array_length", &[Any], INTEGER, json),
    row("json_valid", &[Any], NUMBER, json),
    row("json json_array json_array_insert json_error_position", &[Any], UNTYPED, json),
    row("json_extract json_insert json_object json_patch json_pretty", &[Any], UNTYPED, json),
    row("json_quote json_remove json_replace json_set json_type", &[Any], UNTYPED, json),
    row("jsonb jsonb_array jsonb_array_insert jsonb_extract", &[Any], UNTYPED, json),
    row("jsonb_insert jsonb_object jsonb_patch jsonb_remove", &[Any], UNTYPED, json),
    row("jsonb_replace jsonb_set", &[Any], UNTYPED, json),
];

const RANDOM: &[Row] =
    &[row("random", &[Any], NUMBER, direct), row("randomblob", &[Number], Is(Type::Blob), direct)];

const AGGREGATES: &[Row] = &[
    row("count", &[Any], INTEGER, direct),
    row("max min", &[Any], BRANCH, choices::extreme),
    row("avg sum", &[Decimal], DECIMAL, decimals::summed),
    row("total", &[Decimal], NUMBER, decimals::summed),
    // SQLite's sum fails instead of overflowing to a real.
    row("sum", &[Integer], INTEGER, scaled),
    row("sum", &[Whole], WHOLE, scaled),
    row("avg sum", &[Real], REAL, scaled),
    row("avg median", &[Timestamp], First, scaled),
    row("avg median", &[Periods], First, scaled),
    row("avg median stddev stddev_pop stddev_samp sum total", &[Time], SAME_UNIT, scaled),
    row("percentile percentile_cont percentile_disc", &[Time, Number], SAME_UNIT, scaled),
    row("avg sum total", &[Number], NUMBER, strict::summed),
    row("median stddev stddev_pop stddev_samp", &[Number], NUMBER, scaled),
    row("percentile percentile_cont percentile_disc", &[Number], NUMBER, scaled),
    row("var_pop var_samp variance", &[Number], NUMBER, direct),
    row("group_concat string_agg", &[String], MIXED, textual),
    row("json_group_array json_group_object", &[Any], UNTYPED, json),
    row("jsonb_group_array jsonb_group_object", &[Any], UNTYPED, json),
];

const WINDOWS: &[Row] = &[
    row("dense_rank ntile rank row_number", &[Number], INTEGER, direct),
    row("cume_dist percent_rank", &[Any], NUMBER, direct),
    row("first_value last_value nth_value", &[Any, Number], BRANCH, choices::with_option),
    row("lag lead", &[Any, Number, Any], BRANCH, choices::with_option),
];

/// The sections of the table, with their titles and the trait that their calls have.
pub(super) const SECTIONS: [(&str, &[Row], Option<Trait>); 5] = [
    ("Operators", OPERATORS, None),
    ("Scalar functions", SCALARS, None),
    ("Random values", RANDOM, Some(Trait::Random)),
    ("Aggregates", AGGREGATES, Some(Trait::Aggregate)),
    ("Window functions", WINDOWS, None),
];

/// The names of the functions that a statement may call, and of the operators. A name can repeat.
pub fn function_names() -> impl Iterator<Item = &'static str> {
    SECTIONS.iter().flat_map(|section| section.1).flat_map(|row| row.names.split(' '))
}

impl Takes {
    fn accepts(self, value: &Operand) -> bool {
        let own = value.value_type;
        match self {
            Any | Condition | Moment | String => true,
            Number => own.formatter().is_none(),
            // The sum of a table's own column has always been described as a number.
            Integer if own == Type::StoredInteger => value.is_declared || value.is_exported,
            Integer => matches!(own, Type::Integer | Type::Boolean),
            Whole => own.is_whole(),
            Real => own == Type::Real,
            Constant => matches!(own, Type::Constant(_)),
            Decimal => matches!(own, Type::Decimal(_)),
            Timestamp => matches!(own, Type::Time(role, _) if role.is_timestamp()),
            Time => matches!(own, Type::Time(..)),
            Duration => matches!(own, Type::Time(Role::Duration, _)),
            Periods => matches!(own, Type::Periods(..)),
            JulianDay => own == Type::JulianDay,
            Calendar => own.formatter().is_some(),
            Text => value.is_from_text(),
            Blob => own == Type::Blob,
        }
    }
}

impl Row {
    fn takes(&self, index: usize) -> Takes {
        self.takes[index.min(self.takes.len() - 1)]
    }

    fn rejects(&self, arguments: &[Operand]) -> Option<usize> {
        (0..arguments.len()).find(|index| !self.takes(*index).accepts(&arguments[*index]))
    }

    fn apply(&self, call: &mut Call<'_>) -> Result<Operand> {
        // Decimal arithmetic reads all digits of a string, and checks them itself.
        for (index, value) in call.arguments.iter_mut().enumerate() {
            if matches!(self.takes(index), Number | Condition) && !self.takes.contains(&Decimal) {
                let checked = value.checked();
                // In a window, SQLite evaluates the arguments of the rows that FILTER excludes too.
                value.sql = match &call.syntax {
                    Some(FunctionSyntax { filter: Some(filter), window: Some(_), .. })
                        if checked != value.sql && index == 0 =>
                    {
                        call!("iif", filter, checked, "NULL")
                    }
                    _ => checked,
                };
            } else if self.takes(index) == String {
                value.sql = value.as_string();
            }
        }
        for index in (0..call.arguments.len()).filter(|index| self.takes(*index) == Moment) {
            call.arguments[index] =
                strict::time(&call.arguments[index], &call.arguments[index + 1..]);
        }
        let first = call.arguments.first().map(|first| first.value_type).unwrap_or_default();
        let result = (self.run)(call)?;
        let value_type = match (self.gives, first) {
            (Is(value_type), _) => value_type,
            (First, _) => first,
            (InUnit(role), Type::Time(_, unit)) => Type::Time(role, unit),
            (InUnit(_) | Derived(_), _) => result.value_type,
        };
        Ok(Operand { value_type, ..result })
    }
}

/// Applies the row for a call.
pub(super) fn resolve(call: &mut Call<'_>) -> Result<Operand> {
    let (name, mut last) = (call.name, None);
    for (_, rows, class) in SECTIONS {
        for row in rows.iter().filter(|row| row.names.split(' ').any(|own| own == name)) {
            last = row.rejects(&call.arguments);
            // A row for a specific type does not apply to a call without arguments.
            if last.is_none()
                && (matches!(row.takes(0), Any | Number | Moment | String)
                    || !call.arguments.is_empty())
            {
                call.syntax.iter_mut().for_each(|syntax| syntax.class = class);
                return row.apply(call);
            }
        }
    }
    match last {
        Some(index) => Err(call.arguments[index].not_a_number(name.trim_end_matches('x'))),
        // SQLite reports an unknown function, or asks the authorizer, which rejects it.
        None => direct(call),
    }
}
