//! A sort key whose direction is chosen while a statement runs.

use std::cmp::Reverse;

/// Only keys with the same direction are compared with each other.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Directed<T> {
    Ascending(T),
    Descending(Reverse<T>),
}

impl<T> Directed<T> {
    pub(super) fn new(key: T, descends: bool) -> Directed<T> {
        if descends { Directed::Descending(Reverse(key)) } else { Directed::Ascending(key) }
    }
}
