//! Generates the tables of docs/reference/sql-functions.md from the table of signatures.

use super::describe::type_name;
use super::operand::Operand;
use super::signatures::{Gives, SECTIONS, Takes};
use super::types::{Role, Type};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/sql-functions.md");
const MARKER: &str = "<!-- Generated from the table of signatures, from here on. -->\n";

fn argument(takes: &Takes) -> String {
    match takes {
        Takes::JulianDay => "Julian day".into(),
        other => format!("{other:?}").to_lowercase(),
    }
}

fn result(gives: Gives) -> &'static str {
    match gives {
        Gives::Is(Type::Whole) => "whole",
        Gives::Is(Type::Real) => "real",
        Gives::Is(Type::Json) => "json",
        Gives::Is(Type::Blob) => "blob",
        Gives::Is(Type::JulianDay) => "Julian day",
        Gives::Is(own) => type_name(&Operand::new("", own)).unwrap_or("untyped"),
        Gives::First => "the first argument's type",
        Gives::InUnit(Role::Computed) => "timestamp",
        Gives::InUnit(Role::Duration) => "duration",
        Gives::InUnit(_) => "number, in the time's unit",
        Gives::Derived(words) => words,
    }
}

/// The page lists every row. `KIMBERLITE_UPDATE_PLANS=1` rewrites it.
#[test]
fn the_reference_matches_the_table() {
    let page = std::fs::read_to_string(PAGE).unwrap().replace('\r', "");
    let mut expected = format!("{}{MARKER}", page.split_once(MARKER).unwrap().0);
    for (title, rows, _) in SECTIONS {
        expected +=
            &format!("\n## {title}\n\n| names | arguments | result |\n| --- | --- | --- |\n");
        for row in rows {
            let names = row.names.split(' ').filter(|name| !name.starts_with("kimberlite_"));
            let names = Vec::from_iter(names.map(|name| format!("`{}`", name.replace('|', "\\|"))));
            let takes = Vec::from_iter(row.takes.iter().map(argument)).join(", ");
            expected += &format!("| {} | {takes} | {} |\n", names.join(", "), result(row.gives));
        }
    }
    if std::env::var_os("KIMBERLITE_UPDATE_PLANS").is_some() {
        return std::fs::write(PAGE, expected).unwrap();
    }
    assert_eq!(page, expected);
}
