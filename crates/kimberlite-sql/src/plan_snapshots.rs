//! Compares the plans of the statements in `plans.sql` with the ones that the file records. After
//! an intended change, run this test with `KIMBERLITE_UPDATE_PLANS=1`, and review the difference.

use crate::{Catalog, Index, JoinKey, ViewDefinition};
use kimberlite_wire::Error;

const SCHEMA: &str = "CREATE TABLE x(id INTEGER, timestamp INTEGER, data BLOB, \
    timestamp_ns INTEGER HIDDEN, kimberlite$subject TEXT HIDDEN, kimberlite_0 HIDDEN)";

/// Streams whose sizes are ten to the power of their names' lengths, and the view `v`.
#[derive(Default)]
struct Streams {
    paths: Vec<String>,
}

impl Catalog for Streams {
    fn schema(&mut self, _: &str, _: usize) -> Result<Option<&'static str>, Error> {
        Ok(Some(SCHEMA))
    }

    fn rows(&self, table: &str) -> u64 {
        10_u64.pow(table.len() as u32)
    }

    fn is_audited(&self, _: &str) -> bool {
        false
    }

    fn index(&self, _: &str, column: &str) -> Index {
        match column {
            "id" => Index::Unique,
            "subject" => Index::Selective,
            _ => Index::None,
        }
    }

    fn is_crowded(&self, _: JoinKey) -> bool {
        false
    }

    fn path_column(&mut self, path: &str, is_written: bool) -> Option<usize> {
        let path = format!("{path} {is_written}");
        if !self.paths.contains(&path) {
            self.paths.push(path.clone());
        }
        self.paths.iter().position(|known| *known == path)
    }

    fn has_field_index(&mut self, _: &str, path: &str) -> bool {
        path == "indexed"
    }

    fn view(&self, name: &str) -> Option<ViewDefinition> {
        (name == "v").then(|| ViewDefinition {
            sql: "SELECT data ->> 'k' AS k, data ->> 'at' AS at, data ->> 'x' AS x FROM rates"
                .into(),
            columns: "k text, at timestamp, x decimal(9, 2)".into(),
        })
    }

    fn check_deadline(&self) -> Result<(), Error> {
        Ok(())
    }
}

/// Only a number that can exceed 64 bits is checked, and only a pattern that can match a boolean
/// or a number needs their JSON text.
#[test]
fn unaffected_expressions_have_no_extra_work() {
    let sql_of = |result: &str| {
        let sql = format!("SELECT {result} FROM orders");
        crate::plan(&sql, &[], &mut Streams::default()).unwrap().sql
    };
    for value in ["id", "(id > 1)", "(id / 10)", "length(data)", "((id & 1) % 2)", "timestamp"] {
        for form in ["CAST(# AS INTEGER)", "# | 1", "# % 2", "printf('%d', #)"] {
            let sql = sql_of(&form.replace('#', value));
            assert!(!sql.contains("kimberlite"), "{sql}");
        }
    }
    assert_eq!(sql_of("data ->> 'x' & 1").matches("kimberlite_numeric").count(), 1);
    assert!(!sql_of("data ->> 'x' LIKE 'north%'").contains("CAST"));
    assert!(sql_of("data ->> 'x' LIKE 't%'").contains("CAST"));
}

/// Each statement is followed by its plan, as comments.
#[test]
fn plans_match_their_snapshots() {
    let (recorded, mut actual) = (include_str!("plans.sql").replace('\r', ""), String::new());
    for line in recorded.lines().filter(|line| !line.starts_with("--> ")) {
        actual += &format!("{line}\n");
        if line.is_empty() || line.starts_with("--") {
            continue;
        }
        let plan = crate::plan(line, &[], &mut Streams::default()).unwrap();
        let sql = plan.sql.replace(" CROSS JOIN", "\n  CROSS JOIN").replace(" WHERE", "\n  WHERE");
        let types = plan.columns.iter().map(|it| format!("{} {}", it.name, it.declared_type));
        let types = format!("types: {}", Vec::from_iter(types).join(", "));
        let lines = sql.lines().chain(plan.warnings.iter().map(String::as_str)).chain([&*types]);
        lines.for_each(|text| actual += &format!("--> {}\n", text.trim_end()));
    }
    if std::env::var_os("KIMBERLITE_UPDATE_PLANS").is_some() {
        return std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/src/plans.sql"), actual)
            .unwrap();
    }
    actual.lines().zip(recorded.lines()).for_each(|(new, old)| assert_eq!(new, old));
    assert_eq!(actual.len(), recorded.len());
}
