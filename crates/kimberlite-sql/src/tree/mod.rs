//! The resolved tree of a statement. The rewriter builds it, the planner rearranges it, and
//! [`render`] turns it into text once.

mod node;
mod render;

pub(crate) use node::{
    ColumnFacts, ColumnInfo, Compared, Evaluation, IndexedField, Membership, Seek, Shape, Sortable,
    Sought, Sql, TRIED, Trait,
};
pub(crate) use render::render;

/// A node of fixed syntax, with a child for each `{}`.
macro_rules! sql {
    ($syntax:literal $(, $child:expr)* $(,)?) => {
        $crate::tree::Sql::new($crate::tree::Shape::Syntax($syntax), vec![$($child.into()),*])
    };
}

/// A call of a function that the user did not write.
macro_rules! call {
    ($name:expr $(, $argument:expr)* $(,)?) => {
        $crate::tree::Sql::call($name, vec![$($argument.into()),*])
    };
}

pub(crate) use {call, sql};
