//! Keeps the digits with which a JSON number was written, where they become a string or a decimal.
//!
//! A real has only about 15 digits, and does not tell the codes 250.10 and 250.1 apart. In the
//! *written form* of a JSON value, a real is a blob with its digits. So is a boolean with its word,
//! which `->>` would return as 1 or 0. Tables return that form, and subqueries pass it on in place
//! of the value, in the same column.
//!
//! The first walk over a statement finds the expressions whose digits are needed, from each
//! conversion back to its fields. Only those have a written form in the second walk.

use std::cell::Cell;
use std::collections::HashMap;
use std::rc::Rc;

use crate::tree::{Shape, Sql, call};

/// What the digits are needed for. If a field has several needs, the last one decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    /// A string function. Other uses still need the number, so its duplicates are those of one.
    Characters,
    /// A view's text column: 2.50 and '2.50' are duplicates, but 2.5 is not.
    Text,
    /// A decimal with this scale: 2.50 and 2.5 are duplicates.
    Value(u8),
}

/// The address of an expression's syntax, which is the same in both walks.
pub(super) type Site = usize;

/// An expression through which a JSON number can pass, and those from which it comes.
#[derive(Debug, Default)]
pub(super) struct Origin {
    need: Cell<Option<Need>>,
    inputs: Vec<Rc<Origin>>,
}

/// What is known about an expression that can return a JSON number.
#[derive(Clone, Debug, Default)]
pub(super) struct Digits {
    origin: Option<Rc<Origin>>,
    pub(super) written: Option<Sql>,
    pub(super) need: Option<Need>,
}

impl Digits {
    /// The digits of a JSON field.
    pub(super) fn of_field(written: Option<Sql>) -> Digits {
        Digits { origin: Some(Rc::default()), written, need: None }
    }

    /// The digits of a result that comes from `inputs`. `write` builds its written form.
    pub(super) fn from<'a>(
        inputs: impl Iterator<Item = &'a Digits> + Clone,
        write: impl FnOnce() -> Sql,
    ) -> Digits {
        Digits {
            written: inputs.clone().any(|input| input.written.is_some()).then(write),
            need: inputs.clone().filter_map(|input| input.need).max(),
            ..Digits::of_string(inputs)
        }
    }

    /// The digits of a string that is computed from the written forms of `inputs`. It has no such
    /// form itself, and only passes needs on.
    pub(super) fn of_string<'a>(inputs: impl Iterator<Item = &'a Digits>) -> Digits {
        let inputs = Vec::from_iter(inputs.filter_map(|input| input.origin.clone()));
        if inputs.is_empty() {
            return Digits::default();
        }
        let origin = Rc::new(Origin { inputs, ..Origin::default() });
        Digits { origin: Some(origin), ..Digits::default() }
    }

    /// Marks this expression, and the fields that it comes from, as needing their digits. Returns
    /// its written form, which may exist only in the second walk over the statement.
    pub(super) fn require(&self, need: Need) -> Option<&Sql> {
        let mut pending = Vec::from_iter(&self.origin);
        while let Some(origin) = pending.pop() {
            if origin.need.get() < Some(need) {
                origin.need.set(Some(need));
                pending.extend(&origin.inputs);
            }
        }
        self.written.as_ref()
    }
}

/// The expressions whose digits a walk keeps, and those that turn out to need them.
#[derive(Default)]
pub(super) struct Marks {
    pub(super) assumed: HashMap<Site, Need>,
    found: Vec<(Site, Rc<Origin>)>,
}

impl Marks {
    /// Registers an expression, and drops its written form unless that is assumed to be needed.
    pub(super) fn visit(&mut self, site: Site, digits: &mut Digits) {
        let Some(input) = digits.origin.take() else { return };
        let origin = Rc::new(Origin { inputs: vec![input], ..Origin::default() });
        self.found.push((site, origin.clone()));
        (digits.origin, digits.need) = (Some(origin), self.assumed.get(&site).copied());
        digits.written.take_if(|_| digits.need.is_none());
    }

    /// Assumes what the walk has found. Returns whether that differs, and needs another walk.
    pub(super) fn learn(&mut self) -> bool {
        let mut is_new = false;
        for (site, origin) in self.found.drain(..) {
            if origin.need.get() > self.assumed.get(&site).copied() {
                self.assumed.extend(origin.need.get().map(|need| (site, need)));
                is_new = true;
            }
        }
        is_new
    }
}

/// The written form of `value`, which is `json ->> path`, where no table can return it.
pub(super) fn extracted(json: &Sql, path: &Sql) -> Sql {
    call!("kimberlite_written", json, path)
}

/// The value that a written form stands for.
pub(super) fn opened(written: &Sql) -> Sql {
    call!("kimberlite_from_written", written)
}

/// A written form in which the values that are duplicates for a `need` are equal.
pub(super) fn comparable(written: &Sql, need: Need, collation: Option<&'static str>) -> Sql {
    let sql = match need {
        Need::Characters => call!("kimberlite_shortest", written, "0"),
        Need::Text => written.cast("TEXT"),
        Need::Value(scale) => call!("kimberlite_shortest", written, scale),
    };
    sql.within(Shape::Collate(collation.unwrap_or("BINARY")))
}
