//! Writes a tree as the text that SQLite compiles.

use super::node::{Shape, Sql, Trait};
use crate::interface::Plan;
use crate::syntax::quote;

/// Sets a plan's text, and what the engine needs to know about it.
pub(crate) fn render(statement: &Sql, plan: &mut Plan) {
    plan.sql = String::with_capacity(statement.size());
    plan.positions.clear();
    plan.has_collation = statement.has(Trait::Collation);
    plan.has_numeric_affinity = reads_several_tables(statement);
    write(statement, plan);
}

fn reads_several_tables(statement: &Sql) -> bool {
    let mentions = statement.mentions();
    let mut columns = mentions.iter().filter_map(|mention| mention.sql.as_column());
    columns.next().is_some_and(|first| columns.any(|other| other.table != first.table))
}

fn write(sql: &Sql, plan: &mut Plan) {
    let children = sql.children();
    match sql.shape() {
        Shape::Word(text) | Shape::Name(text) | Shape::Literal(text) => plan.sql += text,
        Shape::Parameter(number) => plan.sql += &format!("?{number}"),
        Shape::Column(column) => plan.sql.extend([&column.table, ".", &column.name]),
        Shape::Call(name) => {
            if !plan.functions.contains(&**name) {
                plan.functions.insert(name.to_string());
            }
            plan.positions.extend(sql.at().map(|at| (plan.sql.len(), at)));
            match sql.at() {
                Some(_) => plan.sql += &quote(name),
                None => plan.sql += name,
            }
            join(["(", ", ", ")"], children, plan);
        }
        Shape::Infix(symbol) => join(["(", &format!(" {symbol} "), ")"], children, plan),
        Shape::Cast(name) => {
            plan.has_numeric_affinity |= *name != "TEXT";
            join(["CAST(", "", &format!(" AS {name})")], children, plan);
        }
        Shape::Collate(name) => join(["", "", &format!(" COLLATE {name}")], children, plan),
        Shape::Bare => join(["+", "", ""], children, plan),
        Shape::Row => join(["(", ", ", ")"], children, plan),
        Shape::List(separator) => join(["", separator, ""], children, plan),
        Shape::Query => join(["", "", ""], children, plan),
        Shape::Over => join(["", " OVER ", ""], children, plan),
        Shape::Syntax(syntax) => {
            debug_assert_eq!(syntax.matches("{}").count(), children.len(), "{syntax}");
            for (index, text) in syntax.split("{}").enumerate() {
                plan.sql += text;
                children.get(index).into_iter().for_each(|child| write(child, plan));
            }
        }
    }
}

fn join([before, between, after]: [&str; 3], children: &[Sql], plan: &mut Plan) {
    plan.sql += before;
    for (index, child) in children.iter().enumerate() {
        plan.sql += if index > 0 { between } else { "" };
        write(child, plan);
    }
    plan.sql += after;
}
