//! Streams as SQLite's virtual tables: one table for each stream, `_events` for all of them, and
//! `_streams` for their list.
//!
//! A statement registers a table when it names one. Invariant: a range of `id` or time reads only
//! the blocks in that range, and no panic reaches SQLite's frames.

mod access;
mod all_events;
mod all_events_scan;
mod attestations;
mod attribute_scan;
mod attributes;
mod audit;
mod block_reader;
mod bounds;
mod cell;
mod columns;
mod erasures;
mod event_scan;
mod field_probe;
mod groups;
mod join_scan;
mod join_table;
mod lookup;
mod name_conditions;
#[allow(unsafe_code)]
mod operands;
mod position_merge;
mod removals;
mod retention;
mod scan_audit;
mod scan_plan;
mod stream;
mod stream_list;
mod time_plan;
mod views;
#[allow(unsafe_code)]
pub(super) mod virtual_table;
mod wanted;

pub(super) use self::access::AccessTable;
pub(super) use self::all_events::{ASSUMED_EVENTS, AllEventsTable};
pub(super) use self::attestations::{ATTESTATIONS_TABLE, AttestationsTable};
pub(super) use self::audit::AuditTable;
pub(super) use self::bounds::{Comparison, KeyBounds, KeyColumn, KeyOperand};
pub(super) use self::columns::MAX_PATHS;
pub(super) use self::erasures::{ERASURES_TABLE, ErasuresTable};
pub(super) use self::lookup::LookupTable;
pub(super) use self::removals::{REMOVALS_TABLE, RemovalsTable};
pub(super) use self::retention::{RetentionRow, RetentionTable};
pub(super) use self::stream::StreamTable;
pub(super) use self::stream_list::StreamListTable;
pub(super) use self::views::{VIEWS_TABLE, ViewsTable};

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use kimberlite_sql::ATTRIBUTE_PREFIX;
    use kimberlite_wire::sql_table::{STREAM_COLUMNS, SYSTEM};

    use super::virtual_table::VirtualTable;
    use super::*;
    use crate::sql::snapshot::{HoldRow, IndexRow, PolicyRow};
    use crate::state::AppendRule;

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
        // Drivers select every listed column to describe a table, which older servers would reject.
        let unlisted = set(&["merged", "records", "first_ns", "writes"]);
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
