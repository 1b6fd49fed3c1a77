//! Function calls and windows.

use sqlite3_parser::ast::{
    Distinctness, Expr, FrameBound, FrameMode, FunctionCallOrder, FunctionTail, Over, SortedColumn,
    Window, WindowDef,
};

use super::branches::{Choice, is_untyped, sort_key, unify, written_choice};
use super::conversion::time_unit_ns;
use super::decimals;
use super::expressions::{direction, keywords};
use super::operand::{Kind, NUMBER, Operand, trees};
use super::state::{Reference, Rewriter};
use super::types::ValueType;
use crate::decimal::Returned;
use crate::errors::{Result, is_one_of, syntax_error};
use crate::scalar::Scalar;
use crate::time::{Period, TimeZone};
use crate::tree::{Shape, Sql, call, sql};

/// Listing a function here only makes its comparisons faster.
const NUMERIC_FUNCTIONS: &str = "abs avg ceil count dense_rank floor instr json_array_length \
    json_valid length median ntile octet_length random rank round row_number sum total trunc";

/// The functions that treat a number as a string, as `replace(amount, ',', '.')` does.
const STRING_FUNCTIONS: &str =
    "concat concat_ws lower ltrim replace rtrim substr substring trim upper";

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
        } else if let ("nullif", [value, marker]) = (&*name, &mut values[..])
            && is_numeric_marker(value, marker)
        {
            value.sql = call!("kimberlite_unless", &value.sql, &marker.sql);
        }
        let is_plain = distinctness.is_none() && order.is_none() && tail.is_none();
        if let (true, "decimal", [value, precision, scale @ ..]) = (is_plain, &*name, &values[..])
            && scale.len() < 2
        {
            self.learned.needs_digits |= value.as_written().is_none() && value.kind == Kind::Any;
            let to = decimals::sized(precision, scale.first())?.at_least(Returned::AsDecimal);
            return decimals::cast(value, to);
        } else if name == "decimal" {
            return Err(syntax_error("write decimal(x, precision, scale)", Some(at)));
        } else if is_plain
            && values.iter().any(|value| value.kind == Kind::Decimal)
            && let Some(result) = decimals::scalar_call(&name, &values)?
        {
            return Ok(Operand { label: format!("{name}(…)"), ..result });
        }
        let (kind, collation) = (result_kind(&name, &values), self.collation);
        let mut precise = nanos_of_date(&name, &values);
        let has_constant_arguments = values.iter().all(|value| value.is_constant);
        let value_type = result_type(&name, kind, &values);
        let field = match &values[..] {
            [data, path]
                if name == "json_extract" && path.string.iter().any(|it| it.starts_with('$')) =>
            {
                precise = Some(decimals::as_written(data, path, &data.sql.infix("->>", &path.sql)));
                self.indexed_field(data, path)
            }
            _ => None,
        };
        convert_arguments(&name, &mut values)?;
        let (label, mut called) = (format!("{name}(…)"), name.clone());
        let finish_decimal = decimals::aggregate_call(&mut called, &mut values);
        let mut list = trees(&values);
        if arguments.is_none() {
            list.push("*".into());
            let level = self.scopes.len().saturating_sub(1);
            self.references.push(Reference { name: "*".into(), level, ..Reference::default() });
        }
        let mut list = match distinctness {
            Some(Distinctness::Distinct) => vec![sql!("DISTINCT {}", Sql::list(", ", list))],
            _ => list,
        };
        if let Some(FunctionCallOrder::SortList(terms)) = order {
            list = vec![sql!("{}{}", Sql::list(", ", list), self.order_by(terms, false)?)];
        }
        let sql = self.call_tail(Sql::user_call(called, list, at), tail)?;
        self.collation = collation;
        if let Some(finish) = finish_decimal {
            return Ok(Operand { label, ..finish(sql) });
        }
        values.retain(|_| {
            !is_one_of(&name, DATE_FUNCTIONS) && !is_one_of(&name, "count date_trunc sign")
        });
        let result = Operand::new(sql, kind).scaled_like(&values);
        let precise = precise.or_else(|| written_result(&name, &values, &result));
        Ok(Operand { has_constant_arguments, precise, field, label, value_type, ..result })
    }

    /// Adds FILTER and OVER to a call.
    fn call_tail(&mut self, mut call: Sql, tail: Option<&'a FunctionTail<'a>>) -> Result<Sql> {
        if let Some(condition) = tail.and_then(|tail| tail.filter_clause) {
            call = sql!("{} FILTER (WHERE {})", call, self.expr(condition)?.sql);
        }
        let window = match tail.and_then(|tail| tail.over_clause) {
            Some(Over::Name(name)) => self.statement.name(name.0).written.into(),
            Some(Over::Window(window)) => self.window(window, false)?,
            None => return Ok(call),
        };
        Ok(Sql::new(Shape::Over, vec![call, window]))
    }

    /// `is_ranged` says whether a RANGE frame measures distances in the sorted values.
    fn order_by(&mut self, terms: &'a [SortedColumn<'a>], is_ranged: bool) -> Result<Sql> {
        let keys = terms.iter().map(|term| {
            let value = self.expr(&term.expr)?;
            let value = decimals::as_number(&value).filter(|_| is_ranged).unwrap_or(value);
            // SQLite would ignore the distance.
            if is_ranged && matches!(value.kind, Kind::Decimal | Kind::Formatted(_)) {
                let advice = "order by julianday(x) for a date, or by CAST(x * 100 AS INTEGER)";
                return Err(value.rejected(
                    "must be an integer or real in",
                    "a RANGE frame",
                    advice,
                ));
            }
            Ok(sql!("{}{}", sort_key(&value).unwrap_or(value.sql), direction(term)))
        });
        Ok(sql!(" ORDER BY {}", Sql::list(", ", keys.collect::<Result<Vec<_>>>()?)))
    }

    pub(super) fn named_windows(&mut self, windows: &'a [WindowDef<'a>]) -> Result<Sql> {
        // Windows belong to the result columns, which cannot use each other's aliases.
        let (aliases, mut list) = (std::mem::take(&mut self.scope().aliases), Vec::new());
        // A window can extend only earlier ones, which need to know its frame.
        for WindowDef { name, window } in windows.iter().rev() {
            let name = self.statement.name(name.0);
            let is_ranged = self.scope().ranged_windows.contains(&name.text.to_ascii_lowercase());
            list.push(sql!("{} AS {}", name.written, self.window(window, is_ranged)?));
        }
        self.scope().aliases = aliases;
        Ok(sql!(" WINDOW {}", Sql::list(", ", list.into_iter().rev())))
    }

    /// `is_ranged` says whether another window adds a RANGE frame with a distance to this one.
    fn window(&mut self, window: &'a Window<'a>, mut is_ranged: bool) -> Result<Sql> {
        is_ranged |= window.frame_clause.as_ref().is_some_and(|frame| {
            let has_distance = |bound: &FrameBound<'_>| {
                matches!(bound, FrameBound::Preceding(_) | FrameBound::Following(_))
            };
            frame.mode == FrameMode::Range
                && frame.end.iter().chain([&frame.start]).any(has_distance)
        });
        let mut parts = Vec::new();
        if let Some(base) = window.base.as_ref().map(|base| self.statement.name(base.0)) {
            self.scope().ranged_windows.extend(is_ranged.then(|| base.text.to_ascii_lowercase()));
            parts.push(base.written.into());
        }
        if let Some(terms) = window.partition_by {
            parts.push(sql!(" PARTITION BY {}", Sql::list(", ", trees(&self.exprs(terms)?))));
        }
        parts.extend(window.order_by.map(|terms| self.order_by(terms, is_ranged)).transpose()?);
        if let Some(frame) = &window.frame_clause {
            let start = self.frame_bound(&frame.start)?;
            let end =
                frame.end.as_ref().map_or(Ok("CURRENT ROW".into()), |e| self.frame_bound(e))?;
            parts.push(sql!(" {} BETWEEN {} AND {}", keywords(&frame.mode), start, end));
            parts.extend(frame.exclude.iter().map(|rows| sql!(" EXCLUDE {}", keywords(rows))));
        }
        Ok(Sql::list("", parts).within(Shape::Row))
    }

    fn frame_bound(&mut self, bound: &'a FrameBound<'a>) -> Result<Sql> {
        Ok(match bound {
            FrameBound::Preceding(distance) => sql!("{} PRECEDING", self.expr(distance)?.sql),
            FrameBound::Following(distance) => sql!("{} FOLLOWING", self.expr(distance)?.sql),
            _ => keywords(bound).into(),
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

/// Whether `nullif` compares an untyped value with a constant such as -999 or '-999'. SQLite would
/// find only one of these spellings, although `=` finds both.
fn is_numeric_marker(value: &Operand, marker: &Operand) -> bool {
    let is_number = match &marker.string {
        Some(text) => Scalar::Text(text.as_bytes()).number().is_some(),
        None => marker.is_constant && marker.kind.is_numeric(),
    };
    is_number && is_untyped(value)
}

/// The result of a function that returns one of its arguments.
fn chosen_argument(name: &str, arguments: &[Operand]) -> Option<Operand> {
    let is_result = is_result(name)?;
    let results = (0..arguments.len()).filter(|index| is_result(*index, arguments.len()));
    Some(Operand::one_of(Sql::default(), results.map(|index| &arguments[index])))
}

fn result_type(name: &str, kind: Kind, arguments: &[Operand]) -> ValueType {
    let first = arguments.first().map(Operand::numeric_type).unwrap_or_default();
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
fn nanos_of_date(name: &str, arguments: &[Operand]) -> Option<Sql> {
    let (time, modifiers) = arguments.split_first().filter(|_| name == "date")?;
    let is_plain = modifiers.iter().all(|modifier| modifier.string.as_deref() == Some("unixepoch"));
    match time.kind {
        Kind::Time { nanos: true } if is_plain => time.table_column.map(|_| time.sql.clone()),
        Kind::Time { .. } if is_plain => time.nanos().cloned(),
        _ => None,
    }
}

fn convert_arguments(name: &str, arguments: &mut Vec<Operand>) -> Result<()> {
    let time = usize::from(name == "strftime");
    if name.starts_with("json") {
        // JSON holds a decimal as a number with all its digits.
        let decimals = arguments.iter_mut().filter(|value| value.kind == Kind::Decimal);
        decimals.for_each(|value| value.sql = call!("json", &value.sql));
    }
    if name.starts_with("json_group_") {
        arguments.iter_mut().for_each(|value| value.sql = call!("kimberlite_value", &value.sql));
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
            let sql = call!("kimberlite_local", &value.sql, zone.sql, unit_ns);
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
                false => modifiers.insert(0, Operand::new("'unixepoch'", Kind::Any)),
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
        arguments.push(Operand::new("'UTC'", Kind::Any));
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
    arguments.push(Operand::new(unit_ns, NUMBER));
    Ok(())
}

/// States a time's unit, which its size does not reveal near 1970.
fn to_moment(time: &mut Operand) {
    if let Some(scale) = Operand::default().scaled_like([&*time]).scale {
        let per_second = if scale.0.is_finite() { scale.0 } else { 0.0 };
        time.sql = call!("kimberlite_moment", &time.sql, format!("{per_second:e}"));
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

/// The [`Operand::as_written`] form of a call that returns a number, or a string of its digits.
fn written_result(name: &str, arguments: &[Operand], result: &Operand) -> Option<Sql> {
    match name {
        // As a condition of `iif`, a number's digits have the same truth value as the number.
        "iif" | "if" => written_choice(result, arguments, |all| Sql::call("iif", all)),
        "coalesce" | "ifnull" => {
            written_choice(result, arguments, |all| Sql::call("coalesce", all))
        }
        "nullif" => written_choice(result, arguments.get(..1)?, |first| {
            call!("iif", result.sql.infix("IS", "NULL"), "NULL", &first[0])
        }),
        _ => {
            let name = STRING_FUNCTIONS.split(' ').find(|known| *known == name)?;
            written_choice(result, arguments, |all| Sql::call(name, all))
        }
    }
}
