//! Keeps text as text in a recursive query.
//!
//! Its later SELECTs read its columns before their types are known, and assume those of the first
//! SELECT. If they add text to a column, the statement is resolved again with that knowledge.

use super::digits::Site;
use super::state::{Column, Cte, Rewriter, Usage};
use super::types::Type;

fn site(cte: &Cte<'_>) -> Site {
    std::ptr::from_ref(cte.syntax).addr()
}

impl Rewriter<'_> {
    /// Widens the columns that a common table expression shows to its own later SELECTs.
    pub(super) fn widen_recursive_columns(&mut self, index: usize) {
        let cte = &mut self.ctes[index];
        let site = site(cte);
        for (at, Column { value, .. }) in cte.query.columns.iter_mut().enumerate() {
            // No walk keeps the digits of the reals that later SELECTs add.
            value.sources.has_real = true;
            if self.hints.recursive_text.contains(&(site, at)) {
                value.value_type = Type::TextOrUntyped;
            }
        }
    }

    /// Notes the columns of a recursive query that have text, but were assumed to have none.
    pub(super) fn learn_recursive_text(
        &mut self,
        usage: Usage,
        is_recursive: bool,
        all: &[Column],
    ) {
        let (Usage::Table(Some(index)), true) = (usage, is_recursive) else { return };
        let cte = &self.ctes[index];
        for (at, (assumed, found)) in cte.query.columns.iter().zip(all).enumerate() {
            if assumed.value.value_type == Type::Untyped && found.value.value_type.has_text() {
                self.learned.recursive_text.insert((site(cte), at));
            }
        }
    }
}
