//! The text of a statement as the trail records it.
//!
//! The trail cannot be erased, so it gets no literal and no comment. A name that may be a value
//! stays only if the database already knows it.

use std::cell::LazyCell;
use std::collections::HashSet;
use std::sync::{Arc, LazyLock};

use kimberlite_sql::execution::snapshot::SavedView;
use kimberlite_sql::{TableRead, function_names, is_keyword};
use kimberlite_wire::sql_table::{STREAM_COLUMNS, SYSTEM};
use kimberlite_wire::sql_text::{mask, names};

/// The schema's name, and those of types and collations, none of which is a keyword.
const OTHER_NAMES: [&str; 9] =
    ["main", "integer", "real", "numeric", "decimal", "blob", "binary", "nocase", "rtrim"];

/// The functions, tables and columns that every tenant has, in lower case.
static BUILT_IN_NAMES: LazyLock<HashSet<&str>> = LazyLock::new(|| {
    let mut all = HashSet::from_iter(function_names());
    all.extend(OTHER_NAMES);
    all.extend(STREAM_COLUMNS.iter().copied());
    for (table, columns) in SYSTEM {
        all.insert(*table);
        all.extend(columns.iter().copied());
    }
    all
});

fn is_built_in(name: &str) -> bool {
    is_keyword(name) || BUILT_IN_NAMES.contains(&*name.to_ascii_lowercase())
}

/// Masks a statement that has compiled, and reads these streams and views.
///
/// Drivers quote the names of tables and columns, which auditors need. Any other quoted name is an
/// alias, which can be arbitrary text, such as a patient's name in a pivot table.
pub(crate) fn mask_compiled(
    sql: &str,
    streams: &[TableRead],
    views: &[Arc<dyn SavedView>],
) -> String {
    let declared = LazyCell::new(|| {
        let mut all = HashSet::new();
        all.extend(streams.iter().map(|stream| stream.name.to_ascii_lowercase()));
        for view in views {
            let definition = view.definition();
            let used = names(&definition.sql).chain(names(&definition.columns));
            all.extend(used.map(|name| name.text.to_ascii_lowercase()));
            all.insert(view.name().to_ascii_lowercase());
        }
        all
    });
    mask(sql, |name| {
        !name.is_quoted
            || is_built_in(name.text)
            || declared.contains(&name.text.to_ascii_lowercase())
    })
}

/// Masks a statement that may be invalid. Any of its words can be a value, as in `name = Ada` or
/// `name = 'O'Brien'`. `is_table` recognizes the tenant's streams and views.
pub(crate) fn mask_failed(sql: &str, is_table: impl Fn(&str) -> bool) -> String {
    mask(sql, |name| is_built_in(name.text) || is_table(name.text))
}
