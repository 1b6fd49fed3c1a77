//! Function calls and windows.

use sqlite3_parser::ast::{
    Distinctness, Expr, FrameBound, FunctionCallOrder, FunctionTail, Over, SortedColumn, Window,
    WindowDef,
};

use super::branches::{Choice, sort_key, unify};
use super::conversion::time_unit_ns;
use super::expressions::{direction, keywords};
use super::operand::{Kind, NUMBER, Operand, comma_separated};
use super::state::{Reference, Rewriter};
use super::types::ValueType;
use crate::errors::{Result, is_one_of, syntax_error};
use crate::syntax::quote;
use crate::time::{Period, TimeZone};

/// Listing a function here only makes its comparisons faster.
const NUMERIC_FUNCTIONS: &str = "abs avg ceil count dense_rank floor instr json_array_length \
    json_valid length median ntile octet_length random rank round row_number sum total";

const DATE_FUNCTIONS: &str = "date time datetime julianday unixepoch strftime";

const WORD_MODIFIERS: &str = "auto,ceiling,floor,julianday,localtime,start of day,start of month,\
    start of year,end of day,end of month,end of year,subsec,subsecond,unixepoch,utc";

impl<'a> Rewriter<'a> {
    /// `arguments` is `None` for `*`.
    pub(super) fn call(
        &mut self,
        name: &'a str,
        distinctness: Option<Distinctness>,
        arguments: Option<&'a [Expr<'a>]>,
        order: Option<&'a FunctionCallOrder<'a>>,
        tail: Option<&'a FunctionTail<'a>>,
    ) -> Result<Operand> {
        let name = self.statement.name(name);
        let (at, name) =
            (name.at, name.text.to_ascii_lowercase().replace("jsonb_group", "json_group"));
        // The functions for comparisons and JSON trust their arguments.
        if name.starts_with("kimberlite_") && name != "kimberlite_moment" {
            return Err(syntax_error(&format!("no such function: {name}"), Some(at)));
        }
        self.first_at = Some(at);
        let mut values = self.exprs(arguments.unwrap_or_default())?;
        unify_arguments(&name, &mut values)?;
        if name == "date_trunc" {
            complete_truncation(&mut values, at)?;
        }
        let (kind, collation) = (result_kind(&name, &values), self.collation);
        let nanos_sql = nanos_of_date(&name, &values);
        let has_constant_arguments = values.iter().all(|value| value.is_constant);
        let value_type = result_type(&name, kind, &values);
        let field = match &values[..] {
            [data, path]
                if name == "json_extract" && path.string.iter().any(|it| it.starts_with('$')) =>
            {
                self.indexed_field(data, path)
            }
            _ => None,
        };
        convert_arguments(&name, &mut values)?;
        let distinct = if distinctness == Some(Distinctness::Distinct) { "DISTINCT " } else { "" };
        let mut sql = format!("/*{at}*/{}({distinct}{}", quote(&name), comma_separated(&values));
        if arguments.is_none() {
            sql.push('*');
            let level = self.scopes.len().saturating_sub(1);
            self.references.push(Reference { name: "*".into(), level, ..Reference::default() });
        }
        if let Some(FunctionCallOrder::SortList(terms)) = order {
            sql += &self.order_by(terms)?;
        }
        sql.push(')');
        if let Some(condition) = tail.and_then(|tail| tail.filter_clause) {
            sql += &format!(" FILTER (WHERE {})", self.expr(condition)?.sql);
        }
        match tail.and_then(|tail| tail.over_clause) {
            Some(Over::Name(name)) => {
                sql += &format!(" OVER {}", self.statement.name(name.0).written)
            }
            Some(Over::Window(window)) => sql += &format!(" OVER {}", self.window(window)?),
            None => {}
        }
        self.collation = collation;
        values.retain(|_| {
            !is_one_of(&name, DATE_FUNCTIONS) && !is_one_of(&name, "count date_trunc sign")
        });
        Ok(Operand {
            has_constant_arguments,
            nanos_sql,
            field,
            label: format!("{name}(…)"),
            value_type,
            ..Operand::new(sql, kind).scaled_like(&values)
        })
    }

    fn order_by(&mut self, terms: &'a [SortedColumn<'a>]) -> Result<String> {
        let terms = terms.iter().map(|term| {
            let value = self.expr(&term.expr)?;
            Ok(sort_key(&value).unwrap_or(value.sql) + &direction(term))
        });
        Ok(format!(" ORDER BY {}", terms.collect::<Result<Vec<_>>>()?.join(", ")))
    }

    pub(super) fn named_windows(&mut self, windows: &'a [WindowDef<'a>]) -> Result<String> {
        // Windows belong to the result columns, which cannot use each other's aliases.
        let (aliases, mut sql) = (std::mem::take(&mut self.scope().aliases), String::new());
        for WindowDef { name, window } in windows {
            sql += if sql.is_empty() { " WINDOW " } else { ", " };
            sql += &format!("{} AS {}", self.statement.name(name.0).written, self.window(window)?);
        }
        self.scope().aliases = aliases;
        Ok(sql)
    }

    fn window(&mut self, window: &'a Window<'a>) -> Result<String> {
        let mut sql = String::from("(");
        sql.extend(window.base.iter().map(|base| self.statement.name(base.0).written));
        if let Some(terms) = window.partition_by {
            sql += &format!(" PARTITION BY {}", comma_separated(&self.exprs(terms)?));
        }
        sql.extend(window.order_by.map(|terms| self.order_by(terms)).transpose()?);
        if let Some(frame) = &window.frame_clause {
            let start = self.frame_bound(&frame.start)?;
            let end =
                frame.end.as_ref().map_or(Ok("CURRENT ROW".into()), |e| self.frame_bound(e))?;
            sql += &format!(" {} BETWEEN {start} AND {end}", keywords(&frame.mode));
            sql.extend(frame.exclude.iter().map(|rows| format!(" EXCLUDE {}", keywords(rows))));
        }
        Ok(sql + ")")
    }

    fn frame_bound(&mut self, bound: &'a FrameBound<'a>) -> Result<String> {
        Ok(match bound {
            FrameBound::Preceding(distance) => self.expr(distance)?.sql + " PRECEDING",
            FrameBound::Following(distance) => self.expr(distance)?.sql + " FOLLOWING",
            _ => keywords(bound),
        })
    }
}

/// Selects the arguments that a function may return, by their index and number.
fn is_result(name: &str) -> Option<fn(usize, usize) -> bool> {
    let is_result: fn(usize, usize) -> bool = match name {
        "min" | "max" | "coalesce" | "ifnull" => |_, _| true,
        "nullif" | "first_value" | "last_value" | "nth_value" | "lag" | "lead" | "likely"
        | "unlikely" | "likelihood" => |index, _| index != 1,
        "iif" | "if" => |index, count| index % 2 == 1 || index + 1 == count,
        _ => return None,
    };
    Some(is_result)
}

/// Converts the arguments among which a function chooses to one type.
fn unify_arguments(name: &str, arguments: &mut [Operand]) -> Result<()> {
    let (Some(is_result), count) = (is_result(name), arguments.len()) else { return Ok(()) };
    let choice = match name {
        "min" | "max" => Choice::Ranked,
        "nullif" => Choice::First,
        _ => Choice::Conditional,
    };
    let all = arguments.iter_mut().enumerate();
    let branches = all.filter(|(index, _)| choice == Choice::First || is_result(*index, count));
    unify(&mut Vec::from_iter(branches.map(|(_, branch)| branch)), choice)
}

/// The result of a function that returns one of its arguments.
fn chosen_argument(name: &str, arguments: &[Operand]) -> Option<Operand> {
    let is_result = is_result(name)?;
    let results = (0..arguments.len()).filter(|index| is_result(*index, arguments.len()));
    Some(Operand::one_of(String::new(), results.map(|index| &arguments[index])))
}

fn result_type(name: &str, kind: Kind, arguments: &[Operand]) -> ValueType {
    let first = arguments.first().map(|first| first.value_type).unwrap_or_default();
    match chosen_argument(name, arguments) {
        Some(chosen) => chosen.value_type,
        None if is_one_of(name, "date_trunc parse_time unixepoch") => kind.own_type(),
        None => ValueType::of_call(name, first),
    }
}

fn result_kind(name: &str, arguments: &[Operand]) -> Kind {
    let has = |words| arguments.iter().flat_map(|a| &a.string).any(|text| is_one_of(text, words));
    match (name, arguments.first().map(|first| first.kind)) {
        ("time" | "datetime" | "unixepoch", _) if has("subsec subsecond") => Kind::Any,
        ("date", _) => Kind::Formatted("date"),
        ("time", _) => Kind::Formatted("time"),
        ("datetime", _) => Kind::Formatted("datetime"),
        ("unixepoch" | "date_trunc", _) => Kind::Time { nanos: false },
        ("julianday", _) => Kind::JulianDay,
        ("strftime", _) if has("%s") => Kind::TimeDigits,
        ("substr" | "substring", Some(Kind::Time { .. })) => Kind::TimeDigits,
        ("substr" | "substring", Some(Kind::Bytes)) => Kind::Bytes,
        ("unhex" | "randomblob" | "zeroblob", _) => Kind::Bytes,
        ("avg" | "median" | "round", Some(time @ Kind::Time { .. })) => time,
        _ if is_one_of(name, NUMERIC_FUNCTIONS) => NUMBER,
        _ => chosen_argument(name, arguments).map_or(Kind::Any, |result| result.kind),
    }
}

/// The column whose range a condition on `date(time)` selects.
fn nanos_of_date(name: &str, arguments: &[Operand]) -> Option<String> {
    let (time, modifiers) = arguments.split_first().filter(|_| name == "date")?;
    let is_plain = modifiers.iter().all(|modifier| modifier.string.as_deref() == Some("unixepoch"));
    match time.kind {
        Kind::Time { nanos: true } if is_plain => time.table_column.map(|_| time.sql.clone()),
        Kind::Time { .. } if is_plain => time.nanos_sql.clone(),
        _ => None,
    }
}

fn convert_arguments(name: &str, arguments: &mut Vec<Operand>) -> Result<()> {
    let time = usize::from(name == "strftime");
    if name.starts_with("json_group_") {
        arguments
            .iter_mut()
            .for_each(|value| value.sql = format!("kimberlite_value({})", value.sql));
    } else if let ("strftime", [_, format]) = (name, &arguments[..])
        && format.string.iter().any(|text| text.contains('%'))
    {
        return Err(format.rejected("must be the first argument of", name, "strftime('%Y', x)"));
    } else if name == "timediff" {
        arguments.iter_mut().for_each(to_moment);
    } else if is_one_of(name, DATE_FUNCTIONS) && time < arguments.len() {
        let mut modifiers = arguments.split_off(time + 1);
        let is_zone = |first: &Operand| first.string.as_deref().is_some_and(TimeZone::is_region);
        if modifiers.first().is_some_and(is_zone) {
            let (zone, value) = (modifiers.remove(0), &arguments[time]);
            check_zone(&zone, name)?;
            let unit_ns = time_unit_ns(value).unwrap_or(0);
            let sql = format!("kimberlite_local({}, {}, {unit_ns})", value.sql, zone.sql);
            arguments[time] = Operand::new(sql, Kind::Any);
        }
        // SQLite returns NULL for an unknown modifier, so a condition would match nothing.
        if let Some(unknown) = modifiers.iter().find(|m| m.string.iter().any(|m| !is_modifier(m))) {
            let advice = "use '-7 days', '+01:00', 'start of month', 'localtime', the server's \
                zone, or a zone such as 'Europe/Berlin' as the first modifier";
            return Err(unknown.rejected("is not a valid modifier for", name, advice));
        }
        let is = |modifier: &Operand, words| modifier.string.iter().any(|m| is_one_of(m, words));
        if let Kind::Time { nanos } = arguments[time].kind {
            // The unit is known, and the time is in UTC already.
            let is_local = modifiers.iter().any(|modifier| is(modifier, "localtime"));
            modifiers.retain(|m| !is(m, "unixepoch auto") && (is_local || !is(m, "utc")));
            match nanos {
                true => to_moment(&mut arguments[time]),
                false => arguments[time].sql += ", 'unixepoch'",
            }
        } else if !modifiers.iter().any(|modifier| is(modifier, "unixepoch auto julianday")) {
            to_moment(&mut arguments[time]);
        }
        arguments.extend(modifiers);
    }
    Ok(())
}

fn check_zone(zone: &Operand, function: &str) -> Result<()> {
    match zone.string.as_deref().map(TimeZone::parse) {
        Some(Err(advice)) => Err(zone.rejected("is not a time zone for", function, advice)),
        _ => Ok(()),
    }
}

/// Validates the arguments of `date_trunc`, and adds the default zone and the time's unit.
fn complete_truncation(arguments: &mut Vec<Operand>, at: usize) -> Result<()> {
    if arguments.len() == 2 {
        arguments.push(Operand::new("'UTC'".into(), Kind::Any));
    }
    let [period, time, zone] = &arguments[..] else {
        return Err(syntax_error(
            "date_trunc takes a unit, a time and optionally a zone",
            Some(at),
        ));
    };
    if period.string.iter().any(|name| Period::named(name.as_bytes()).is_none()) {
        return Err(period.rejected("is not a unit of", "date_trunc", Period::ADVICE));
    }
    check_zone(zone, "date_trunc")?;
    let unit_ns = time_unit_ns(time).unwrap_or(0);
    arguments.push(Operand::new(unit_ns.to_string(), NUMBER));
    Ok(())
}

/// States a time's unit, which its size does not reveal near 1970.
fn to_moment(time: &mut Operand) {
    if let Some(scale) = Operand::default().scaled_like([&*time]).scale {
        let per_second = if scale.0.is_finite() { scale.0 } else { 0.0 };
        time.sql = format!("kimberlite_moment({}, {per_second:e})", time.sql);
    }
}

/// Whether SQLite accepts a date modifier: a word, `weekday 1`, `-7 days` or `+01:30`.
fn is_modifier(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    if let Some(day) = text.strip_prefix("weekday ") {
        return day.trim().parse::<f64>().is_ok_and(|day| day.abs() < 7.0 && day.fract() == 0.0);
    }
    let size = text.strip_prefix(['+', '-']).unwrap_or(&text);
    let unit = size.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    if size[..size.len() - unit.len()].parse::<f64>().is_err() {
        return WORD_MODIFIERS.split(',').any(|word| word == text);
    } else if unit.starts_with([':', '-']) {
        return unit.chars().all(|c| c.is_ascii_digit() || ":.- ".contains(c));
    }
    let word = unit.strip_suffix('s').unwrap_or(unit).trim_start();
    unit.starts_with(char::is_whitespace) && is_one_of(word, "second minute hour day month year")
}
