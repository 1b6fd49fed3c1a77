//! The tables that show the engine's state, and the access report.

mod attestations;
mod erasures;
mod removals;
mod retention;
mod views;

use std::sync::Arc;

use kimberlite_sql::execution::running::QueryState;
use kimberlite_wire::Error;

use self::attestations::{ATTESTATIONS_TABLE, AttestationsTable};
use self::erasures::{ERASURES_TABLE, ErasuresTable};
use self::removals::{REMOVALS_TABLE, RemovalsTable};
use self::retention::{RetentionRow, RetentionTable, retention_rows};
use self::views::{VIEWS_TABLE, ViewsTable};
use super::system_rows::{HoldRow, IndexRow, PolicyRow, system_rows};
use crate::audit::AccessTable;
use crate::sql::{ACCESS_TABLE, NewTable};
use crate::state::AppendRule;

/// The table with this name, if it is one of these.
pub(crate) fn system_table(name: &str, state: Arc<QueryState>) -> Result<Option<NewTable>, Error> {
    Ok(Some(match &*name.to_ascii_lowercase() {
        HoldRow::TABLE => NewTable::of(RetentionTable::<HoldRow>::new(state)?),
        PolicyRow::TABLE => NewTable::of(RetentionTable::<PolicyRow>::new(state)?),
        IndexRow::TABLE => NewTable::of(RetentionTable::<IndexRow>::new(state)?),
        AppendRule::TABLE => NewTable::of(RetentionTable::<AppendRule>::new(state)?),
        VIEWS_TABLE => NewTable::of(ViewsTable(state)),
        REMOVALS_TABLE => NewTable::of(RemovalsTable(state)),
        ERASURES_TABLE => {
            // It has the access rules of `_holds`.
            retention_rows(&state)?;
            NewTable::of(ErasuresTable(state))
        }
        ATTESTATIONS_TABLE => NewTable::of(AttestationsTable(state)),
        ACCESS_TABLE => {
            NewTable::of(AccessTable::new(state, |state| system_rows(state)?.audited_streams())?)
        }
        _ => return Ok(None),
    }))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use kimberlite_sql::ATTRIBUTE_PREFIX;
    use kimberlite_wire::sql_table::{STREAM_COLUMNS, SYSTEM};

    use super::*;
    use kimberlite_sql::execution::tables::virtual_table::VirtualTable;
    use kimberlite_sql::execution::tables::{
        AllEventsTable, AuditTable, StreamListTable, StreamTable,
    };

    fn columns_of<T: VirtualTable>() -> BTreeSet<&'static str> {
        let (_, definitions) = T::schema().to_str().unwrap().split_once('(').unwrap();
        let names = definitions.split(',').filter_map(|column| column.split_whitespace().next());
        let names = names.map(|name| name.trim_start_matches(ATTRIBUTE_PREFIX));
        names.filter(|n| !n.starts_with("kimberlite_") && !n.starts_with("absent_")).collect()
    }

    /// spec/api.toml lists exactly the columns that statements can use.
    #[test]
    fn the_contract_matches_the_schemas() {
        let set = |names: &[&'static str]| BTreeSet::from_iter(names.iter().copied());
        assert_eq!(set(STREAM_COLUMNS), columns_of::<StreamTable>());
        // Drivers select every listed column, and these belong to optional forms of the report.
        let unlisted = set(&["merged", "records", "first_ns", "writes", "similar_to"]);
        let schemas = [
            ("_access", &columns_of::<AccessTable>() - &unlisted),
            ("_append_rules", columns_of::<RetentionTable<AppendRule>>()),
            ("_audit", columns_of::<AuditTable>()),
            ("_erasures", columns_of::<ErasuresTable>()),
            ("_events", columns_of::<AllEventsTable>()),
            ("_holds", columns_of::<RetentionTable<HoldRow>>()),
            ("_indexes", columns_of::<RetentionTable<IndexRow>>()),
            ("_policies", columns_of::<RetentionTable<PolicyRow>>()),
            ("_removals", columns_of::<RemovalsTable>()),
            ("_streams", columns_of::<StreamListTable>()),
            ("_views", columns_of::<ViewsTable>()),
        ];
        assert_eq!(Vec::from_iter(SYSTEM.iter().map(|(name, all)| (*name, set(all)))), schemas);
    }
}
