//! Function calls and windows.

use kimberlite_value::is_one_of;
use sqlite3_parser::ast::{
    Distinctness, Expr, FrameBound, FrameMode, FunctionCallOrder, FunctionTail, Over, SortedColumn,
    Window, WindowDef,
};

use super::branches::sort_key;
use super::call::{Call, FunctionSyntax};
use super::expressions::{direction, keywords};
use super::operand::{Operand, Sources, trees};
use super::state::{Reference, Rewriter};
use super::{decimals, signatures};
use crate::errors::{Result, syntax_error};
use crate::tree::{Shape, Sql, sql};

impl<'a> Rewriter<'a> {
    /// Applies an operator or a function to its resolved arguments.
    pub(super) fn apply(&mut self, call: &mut Call<'_>) -> Result<Operand> {
        let before: usize = call.arguments.iter().map(|value| value.sql.size()).sum();
        let mut sources = Sources::of(&call.arguments);
        sources.has_json |= is_one_of(call.name, "-> ->> json_extract jsonb_extract");
        sources.has_json &= !is_one_of(call.name, "unbase64 unhex");
        // A literal has no sign, so a division by such an integer only makes a number smaller.
        let shrinks = |it: &Operand| it.value_type.is_integer() && it.sql.as_literal().is_some();
        match (call.name, &call.arguments[..]) {
            ("/", [_, divisor]) if shrinks(divisor) => {}
            ("+" | "-" | "*" | "/" | "-x", _) => sources.may_overflow = true,
            ("%" | "~x" | "&" | "|" | "<<" | ">>", _) => sources.may_overflow = false,
            _ => {}
        }
        let mut result = signatures::resolve(call)?;
        // Only a function that returns one of its arguments passes a real on.
        result.sources = Sources { has_real: result.sources.has_real, ..sources };
        // Some implementations repeat an argument.
        self.charge(result.sql.size().saturating_sub(before))?;
        Ok(result)
    }

    /// `arguments` is `None` for `*`. `keeps_digits` says whether the result's are needed.
    pub(super) fn call(
        &mut self,
        (name, keeps_digits): (&'a str, bool),
        distinctness: Option<Distinctness>,
        arguments: Option<&'a [Expr<'a>]>,
        order: Option<&'a FunctionCallOrder<'a>>,
        tail: Option<&'a FunctionTail<'a>>,
    ) -> Result<Operand> {
        let name = self.statement.name(name);
        let (at, name) = (name.at, name.text.to_ascii_lowercase());
        // The functions for comparisons and JSON trust their arguments.
        if name.starts_with("kimberlite_") && name != "kimberlite_moment" {
            return Err(syntax_error(&format!("no such function: {name}"), Some(at)));
        }
        self.first_at = Some(at);
        let (values, collation) = (self.exprs(arguments.unwrap_or_default())?, self.collation);
        let is_distinct = distinctness == Some(Distinctness::Distinct);
        let mut syntax =
            FunctionSyntax { at, is_distinct, is_star: arguments.is_none(), ..Default::default() };
        if syntax.is_star {
            let level = self.scopes.len().saturating_sub(1);
            self.references.push(Reference { name: "*".into(), level, ..Reference::default() });
        }
        if let Some(FunctionCallOrder::SortList(terms)) = order {
            syntax.order = Some(self.order_by(terms, false)?);
        }
        if let Some(condition) = tail.and_then(|tail| tail.filter_clause) {
            syntax.filter = Some(self.expr(condition)?.checked());
        }
        syntax.window = match tail.and_then(|tail| tail.over_clause) {
            Some(Over::Name(name)) => Some(self.statement.name(name.0).written.into()),
            Some(Over::Window(window)) => Some(self.window(window, false)?),
            None => None,
        };
        self.collation = collation;
        let has_constant_arguments = values.iter().all(|value| value.is_constant);
        let mut call = Call { name: &name, arguments: values, syntax: Some(syntax) };
        let mut result = self.apply(&mut call)?;
        if let ("json_extract" | "jsonb_extract", [json, path]) = (&*name, &call.arguments[..])
            && path.string.iter().any(|path| path.starts_with('$'))
        {
            result.field = self.indexed_field(json, path);
            result.json_path.clone_from(&path.string);
            result.digits = self.field_digits(json, path, keeps_digits);
        }
        Ok(Operand { has_constant_arguments, label: format!("{name}(…)"), ..result })
    }

    /// `is_ranged` says whether a RANGE frame measures distances in the sorted values.
    fn order_by(&mut self, terms: &'a [SortedColumn<'a>], is_ranged: bool) -> Result<Sql> {
        let keys = terms.iter().map(|term| {
            let value = self.expr(&term.expr)?;
            let value = decimals::as_number(&value).filter(|_| is_ranged).unwrap_or(value);
            // SQLite would ignore the distance.
            if is_ranged
                && (value.decimal_type().is_some() || value.value_type.formatter().is_some())
            {
                let advice = "order by julianday(x) for a date, or by CAST(x * 100 AS INTEGER)";
                return Err(value.rejected(
                    "must be an integer or real in",
                    "a RANGE frame",
                    advice,
                ));
            }
            if is_ranged && value.may_be_no_number() {
                return Ok(sql!("{}{}", value.checked().cast("NUMERIC"), direction(term)));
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
            let terms = self.exprs(terms)?;
            if let Some(scope) = self.scopes.last_mut() {
                scope.note_partition(&terms);
            }
            parts.push(sql!(" PARTITION BY {}", Sql::list(", ", trees(&terms))));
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
