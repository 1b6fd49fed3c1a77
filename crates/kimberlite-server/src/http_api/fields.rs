//! Parses the fields that `schema` declares. Errors name fields, never their values.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chrono::DateTime;
use kimberlite_client::LabeledParam;
use kimberlite_wire::{DataClass, Error, Value, limit};

use super::json::split;
use super::schema::{Field, Groups, Kind, MAX_SAFE_INTEGER, Shape, TYPED_VALUE, fields};
use crate::truncate::truncated;

/// More members than any object has.
const MAX_MEMBERS: u64 = 64;

/// The value of a field.
pub(super) enum Parsed {
    Text(String),
    Number(u64),
    Time(i64),
    Flag(bool),
    Class(DataClass),
    Bytes(Vec<u8>),
    /// The values, and their names unless they are positional.
    Params((Vec<String>, Vec<LabeledParam>)),
    List(Vec<Parsed>),
    Object(Fields),
}

/// The fields of a request or of an object in it. A handler takes those that it uses, and
/// [`Fields::finish`] rejects the rest, so that none is ever ignored.
#[derive(Default)]
pub(super) struct Fields(Vec<(&'static str, Parsed)>);

/// Defines the methods that take a field of each type, and a list of them.
macro_rules! getters {
    ($($one:ident $(and $many:ident)?: $variant:ident($type:ty),)*) => {$(
        pub(super) fn $one(&mut self, name: &str) -> Option<$type> {
            let Parsed::$variant(value) = self.take(name)? else { return None };
            Some(value)
        }
        $(pub(super) fn $many(&mut self, name: &str) -> Option<Vec<$type>> {
            let value = |item| if let Parsed::$variant(value) = item { Some(value) } else { None };
            self.list(name)?.into_iter().map(value).collect()
        })?
    )*};
}

impl Fields {
    getters! {
        text and texts: Text(String),
        number: Number(u64),
        time: Time(i64),
        flag: Flag(bool),
        class and classes: Class(DataClass),
        bytes: Bytes(Vec<u8>),
        params: Params((Vec<String>, Vec<LabeledParam>)),
        list: List(Vec<Parsed>),
    }

    pub(super) fn objects(&mut self, name: &str) -> Option<Vec<Fields>> {
        let object = |item| if let Parsed::Object(object) = item { Some(object) } else { None };
        self.list(name)?.into_iter().map(object).collect()
    }

    /// A time that is compared with commit times, in which 0 means none.
    pub(super) fn timestamp(&mut self, name: &str) -> Result<Option<u64>, Error> {
        let positive = |ns| u64::try_from(ns).ok().filter(|ns| *ns > 0);
        let checked = |ns| positive(ns).ok_or_else(|| must_be(name, "after 1970-01-01T00:00:00Z"));
        self.time(name).map(checked).transpose()
    }

    fn take(&mut self, name: &str) -> Option<Parsed> {
        let index = self.0.iter().position(|(found, _)| *found == name)?;
        Some(self.0.remove(index).1)
    }

    pub(super) fn finish(self) -> Result<(), Error> {
        self.0.first().map_or(Ok(()), |(name, _)| {
            Err(Error::invalid(format!("{name} cannot be used with the other fields; remove it")))
        })
    }

    fn add(&mut self, name: &'static str, value: Parsed) -> Result<(), Error> {
        if self.0.iter().any(|(found, _)| *found == name) {
            return Err(Error::invalid(format!("{name} is given twice")));
        }
        self.0.push((name, value));
        Ok(())
    }

    /// Adds the members of a JSON object.
    pub(super) fn add_object(
        &mut self,
        what: &str,
        shape: &Shape,
        json: &str,
    ) -> Result<(), Error> {
        for (name, json) in split(what, json, '{', MAX_MEMBERS)? {
            let (name, kind, _) = find(shape.groups, "field", &name)?;
            self.add(name, from_json(name, *kind, json)?)?;
        }
        let is_missing = |name: &&str| self.0.iter().all(|(found, _)| found != name);
        let missing = shape.required.split_whitespace().find(is_missing);
        missing.map_or(Ok(()), |name| Err(Error::invalid(format!("{what} needs the field {name}"))))
    }

    /// Adds a parameter of a URL, where a list repeats its name.
    pub(super) fn add_parameter(
        &mut self,
        groups: Groups,
        name: &str,
        text: String,
    ) -> Result<(), Error> {
        let &(name, kind, _) = find(groups, "URL parameter", name)?;
        let Kind::List(item, _) = kind else { return self.add(name, from_text(name, kind, text)?) };
        let mut items = self.list(name).unwrap_or_default();
        items.push(from_text(name, *item, text)?);
        self.add(name, Parsed::List(items))
    }

    /// Adds a field whose value is a string, or JSON if it is a list.
    pub(super) fn add_text(&mut self, &(name, kind, _): &Field, text: String) -> Result<(), Error> {
        match kind {
            Kind::List(..) => self.add(name, from_json(name, kind, &text)?),
            _ => self.add(name, from_text(name, kind, text)?),
        }
    }
}

fn find(groups: Groups, what: &str, name: &str) -> Result<&'static Field, Error> {
    fields(groups).find(|field| field.0 == name).ok_or_else(|| {
        let known = Vec::from_iter(fields(groups).map(|field| field.0)).join(", ");
        let known = if known.is_empty() { "none" } else { &known };
        Error::invalid(format!("unknown {what} {:?}; allowed: {known}", truncated(name, 64)))
    })
}

fn must_be(name: &str, what: &str) -> Error {
    Error::invalid(format!("{name} must be {what}"))
}

fn from_json(name: &str, kind: Kind, json: &str) -> Result<Parsed, Error> {
    let is_safe = || json.parse().is_ok_and(|number: u64| number <= MAX_SAFE_INTEGER);
    Ok(match kind {
        Kind::Json => Parsed::Bytes(json.into()),
        Kind::JsonObject if json.starts_with('{') => Parsed::Text(json.into()),
        Kind::Flag => from_text(name, kind, json.into())?,
        Kind::Number if is_safe() => from_text(name, kind, json.into())?,
        Kind::Params => Parsed::Params(params(json)?),
        Kind::List(item, max) => {
            let items = split(name, json, '[', max)?.into_iter().enumerate();
            let parse = |(index, (_, json))| from_json(&format!("{name}[{index}]"), *item, json);
            Parsed::List(items.map(parse).collect::<Result<_, _>>()?)
        }
        Kind::Object(shape) => {
            let mut object = Fields::default();
            object.add_object(name, shape, json)?;
            Parsed::Object(object)
        }
        _ => {
            let text = serde_json::from_str(json).map_err(|_| must_be(name, expected(kind)))?;
            from_text(name, kind, text)?
        }
    })
}

fn from_text(name: &str, kind: Kind, text: String) -> Result<Parsed, Error> {
    let parsed = match kind {
        Kind::Text => Some(Parsed::Text(text)),
        Kind::Number if !text.starts_with('+') => text.parse().ok().map(Parsed::Number),
        Kind::Flag => text.parse().ok().map(Parsed::Flag),
        Kind::Base64 => STANDARD.decode(text).ok().map(Parsed::Bytes),
        Kind::Class => DataClass::ALL.into_iter().find(|c| c.name() == text).map(Parsed::Class),
        Kind::Time => {
            let time = DateTime::parse_from_rfc3339(&text).ok();
            time.and_then(|time| time.timestamp_nanos_opt()).map(Parsed::Time)
        }
        _ => None,
    };
    parsed.ok_or_else(|| must_be(name, expected(kind)))
}

fn expected(kind: Kind) -> &'static str {
    match kind {
        Kind::Text => "a string of valid Unicode",
        Kind::Number => "an unsigned 64-bit integer, in a string if it exceeds 2^53 - 1",
        Kind::Time => "a time from 1678 to 2261, such as 2026-03-01T12:00:00Z (RFC 3339)",
        Kind::Flag => "true or false",
        Kind::Class => "PHI, NonPHI or Deidentified",
        Kind::Base64 => "a string in Base64, with padding",
        Kind::JsonObject | Kind::Object(_) => "a JSON object",
        Kind::Integer | Kind::Json | Kind::Value | Kind::Params | Kind::List(..) => "JSON",
    }
}

fn params(json: &str) -> Result<(Vec<String>, Vec<LabeledParam>), Error> {
    let is_named = json.starts_with('{');
    let parts = split("params", json, if is_named { '{' } else { '[' }, limit::QUERY_PARAMS)?;
    let values = parts.iter().map(|(_, json)| sql_param(json)).collect::<Result<_, _>>()?;
    Ok((parts.into_iter().filter(|_| is_named).map(|(name, _)| name).collect(), values))
}

/// Whether a real has all digits of the JSON number from which it was parsed. Encoders write either
/// the shortest digits or a fixed number of them, as in 0.10000000000000001.
fn keeps_digits(real: f64, json: &str) -> bool {
    let significant = |number: &str| {
        let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
        mantissa.replace(['-', '.'], "").trim_matches('0').to_string()
    };
    let digits = significant(json);
    // A longer precision makes the formatter panic.
    let precision = digits.len().saturating_sub(1).min(usize::from(u8::MAX));
    digits == significant(&format!("{real:e}"))
        || digits == significant(&format!("{real:.precision$e}"))
}

/// A real keeps its digits as a label, because the subjects `250.10` and `250.1` differ.
fn sql_param(json: &str) -> Result<LabeledParam, Error> {
    let value = sql_value(json)?;
    let mut labels = Vec::new();
    if let Value::Float64(real) = value
        && !json.starts_with('{')
        && format!("{real:?}") != json
    {
        labels.push(Value::String(json.to_string()));
    }
    Ok(LabeledParam { value, labels })
}

fn sql_value(json: &str) -> Result<Value, Error> {
    let finite = |text: &str| text.parse().ok().filter(|real: &f64| real.is_finite());
    let value = match json {
        "null" => Some(Value::Null),
        "true" | "false" => Some(Value::Bool(json == "true")),
        _ if json.starts_with('"') => serde_json::from_str(json).ok().map(Value::String),
        _ if json.starts_with('{') => {
            let mut typed = Fields::default();
            typed.add_object("a typed value", &TYPED_VALUE, json)?;
            match &mut typed.0[..] {
                [("int64", Parsed::Text(text))] => text.parse().ok().map(Value::Int64),
                [(_, Parsed::Text(text))] => match text.as_str() {
                    "Infinity" | "-Infinity" => text.parse().ok().map(Value::Float64),
                    text => finite(text).map(Value::Float64),
                },
                [(_, Parsed::Bytes(bytes))] => Some(Value::Bytes(std::mem::take(bytes))),
                _ => None,
            }
        }
        _ if json.contains(['.', 'e', 'E']) => {
            let real = finite(json);
            if real.is_some_and(|real| !keeps_digits(real, json)) {
                return Err(Error::invalid(
                    "a number in params has more digits than a SQL real. Round it, or pass it as \
                     a string",
                ));
            }
            real.map(Value::Float64)
        }
        // JavaScript may already have rounded a larger one.
        _ => json
            .parse()
            .ok()
            .filter(|n: &i64| n.unsigned_abs() <= MAX_SAFE_INTEGER)
            .map(Value::Int64),
    };
    let what = "null, a boolean, a string, a finite real, an integer within ±(2^53 - 1), or an \
                object with one valid string named int64, float64 or base64";
    value.ok_or_else(|| must_be("each value in params", what))
}
