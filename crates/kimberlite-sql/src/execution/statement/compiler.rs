//! Compiles a statement: plans it with the front end, registers the tables that it names, and
//! passes the result to SQLite.

use std::collections::HashMap;
use std::ffi::CString;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use kimberlite_wire::{DataClass, Error, ErrorCode, Value};

use super::authorizer::refuse_table;
use super::bound_stream::BoundStream;
use super::connection::{COMPILE_STEPS, SqliteConnection};
use super::errors;
use super::sqlite_statement::SqliteStatement;
use crate::execution::json::PathColumn;
use crate::execution::running::QueryState;
use crate::execution::tables::virtual_table::VirtualTable;
use crate::execution::tables::{
    ASSUMED_EVENTS, AllEventsTable, AuditTable, MAX_PATHS, StreamListTable, StreamTable,
};
use crate::execution::{ACCESS_TABLE, ALL_EVENTS, EventTable, STREAM_LIST};
use crate::{Catalog, Index, JoinKey, Plan, ViewDefinition, is_audit, not_allowed};

/// How many tables one statement may name.
const MAX_TABLES: usize = 128;

type Registration = Box<dyn FnOnce(&SqliteConnection, &str) -> Result<(), Error> + Send>;

/// Returns the table with a name, if it is one that shows the engine's state.
pub(crate) type SystemTables = fn(&str, Arc<QueryState>) -> Result<Option<NewTable>, Error>;

/// A table that is not registered with a connection yet.
pub struct NewTable {
    schema: &'static str,
    register: Registration,
}

impl NewTable {
    pub fn of<T: VirtualTable + Send>(table: T) -> NewTable {
        let register: Registration = Box::new(|connection, name| connection.register(name, table));
        NewTable { schema: T::schema().to_str().unwrap_or_default(), register }
    }
}

/// Compiles one statement. Streams that it does not name cost nothing.
pub(super) struct Compiler<'a> {
    state: &'a Arc<QueryState>,
    system_tables: SystemTables,
    /// The streams that the statement names.
    pub(super) streams: Vec<Arc<BoundStream>>,
    /// The schemas of all its tables, by name in lower case.
    pub(super) schemas: HashMap<String, &'static str>,
    /// See [`Plan::selections`].
    pub(super) selections: Option<SqliteStatement>,
    /// Planning may run on another thread, which must not use the connection.
    registrations: Vec<(String, Registration)>,
    paths: Vec<PathColumn>,
}

impl<'a> Compiler<'a> {
    pub(super) fn new(state: &'a Arc<QueryState>, system_tables: SystemTables) -> Compiler<'a> {
        let (streams, schemas, registrations, paths) = Default::default();
        Compiler { state, system_tables, streams, schemas, selections: None, registrations, paths }
    }

    pub(super) fn compile(
        &mut self,
        connection: &SqliteConnection,
        sql: &str,
        params: &[Value],
    ) -> Result<(SqliteStatement, Plan), Error> {
        let mut plan = crate::plan(sql, params, self)?;
        self.registrations
            .drain(..)
            .try_for_each(|(name, register)| register(connection, &name))?;
        connection.register_plan(&mut plan)?;
        self.state.feedback().has_avoidable_index = plan.has_avoidable_index;
        self.state.set_paths(std::mem::take(&mut self.paths));
        self.state.set_may_group(plan.may_group);
        self.state.set_may_search(!plan.has_row_in);
        self.state.set_numeric_affinity(plan.has_numeric_affinity);
        // The front end rejects a statement with a NUL.
        let text = CString::new(&*plan.sql).unwrap_or_default();
        let statement = connection
            .watched(&AtomicBool::new(false), COMPILE_STEPS, || connection.compile(&text))
            .map_err(|failure| errors::compile(self.state, &plan, &failure))?;
        if statement.is_empty() || !self.state.selects() || !statement.only_reads() {
            return Err(not_allowed("this statement"));
        }
        if plan.columns.is_empty() {
            plan.columns = statement.columns();
        }
        if !plan.selections.is_empty() {
            // If this fails, every scan is audited as a read of its whole table.
            let text = CString::new(&*plan.selections).unwrap_or_default();
            let compile = || connection.compile(&text).ok();
            self.selections = connection.watched(&AtomicBool::new(false), COMPILE_STEPS, compile);
            self.state.take_failure();
        }
        Ok((statement, plan))
    }

    fn add(&mut self, name: &str, table: NewTable) {
        let name = name.to_ascii_lowercase();
        self.schemas.insert(name.clone(), table.schema);
        self.registrations.push((name, table.register));
    }

    fn stream(&self, name: &str) -> Option<&Arc<BoundStream>> {
        self.streams.iter().find(|stream| stream.name.eq_ignore_ascii_case(name))
    }

    /// Adds the table with this name, if there is one.
    fn find(&mut self, name: &str, at: usize) -> Result<(), Error> {
        let (state, snapshot) = (Arc::clone(self.state), self.state.snapshot()?);
        if name.eq_ignore_ascii_case(STREAM_LIST) {
            self.add(name, NewTable::of(StreamListTable::new(state)));
        } else if let Some(table) = (self.system_tables)(name, Arc::clone(&state))? {
            self.add(name, table);
        } else if name.eq_ignore_ascii_case(ALL_EVENTS) && snapshot.directory()?.is_some() {
            self.add(name, NewTable::of(AllEventsTable::new(state)));
        } else if let Some(error) = refuse_table(name.as_bytes()) {
            return Err(error);
        } else if let Some(table) = BoundStream::find(&*snapshot, name)? {
            let stream = Arc::new(BoundStream::new(name, table));
            self.streams.push(Arc::clone(&stream));
            match is_audit(name) {
                true => self.add(name, NewTable::of(AuditTable(StreamTable::new(stream, state)))),
                false => self.add(name, NewTable::of(StreamTable::new(stream, state))),
            }
        } else if is_audit(name) {
            let detail = format!(
                "reading the table _audit (at byte {at} of the statement) needs the role Auditor \
                 or Admin"
            );
            return Err(Error::new(ErrorCode::PermissionDenied, detail));
        }
        Ok(())
    }
}

impl Catalog for Compiler<'_> {
    fn schema(&mut self, name: &str, at: usize) -> Result<Option<&'static str>, Error> {
        let key = name.to_ascii_lowercase();
        if !self.schemas.contains_key(&key) {
            self.find(name, at)?;
        }
        if self.schemas.len() > MAX_TABLES {
            let what = "the number of tables that the statement names";
            return Err(Error::limit(what, self.schemas.len() as u64, MAX_TABLES as u64));
        }
        Ok(self.schemas.get(&key).copied())
    }

    fn rows(&self, table: &str) -> u64 {
        match &*table.to_ascii_lowercase() {
            ALL_EVENTS => ASSUMED_EVENTS as u64,
            // It cannot be read without a subject or a caller, so any order that supplies one must win.
            ACCESS_TABLE => 1 << 40,
            _ => self.stream(table).map_or(0, |s| s.count().saturating_sub(s.first_id())),
        }
    }

    fn is_audited(&self, table: &str) -> bool {
        table.eq_ignore_ascii_case(ALL_EVENTS)
            || self.stream(table).is_some_and(|stream| stream.data_class() == DataClass::Phi)
    }

    fn index(&self, table: &str, column: &str) -> Index {
        let is_crowded = self.state.feedback().has_crowded_table(table, self.is_audited(table));
        match (table, column) {
            (_, "subject" | "type") if is_crowded => Index::None,
            (ALL_EVENTS | ACCESS_TABLE, "subject") | (ALL_EVENTS, "position") => Index::Selective,
            (STREAM_LIST, "id" | "name") => Index::Selective,
            (ACCESS_TABLE, "principal" | "fingerprint" | "acting_for" | "similar_to") => {
                Index::Selective
            }
            (ALL_EVENTS, "stream" | "id" | "type" | "timestamp" | "timestamp_ns") => Index::Coarse,
            _ if self.stream(table).is_none() => Index::None,
            (_, "id" | "rowid" | "oid" | "_rowid_") => Index::Unique,
            (_, "subject") => Index::Selective,
            (_, "type" | "timestamp" | "timestamp_ns") => Index::Coarse,
            _ => Index::None,
        }
    }

    fn is_crowded(&self, key: JoinKey) -> bool {
        self.state.feedback().has_crowded_key(key)
    }

    fn path_column(&mut self, path: &str, is_written: bool) -> Option<usize> {
        let is_it =
            |known: &PathColumn| known.path() == path.as_bytes() && known.is_written == is_written;
        let known = self.paths.iter().position(is_it);
        if known.is_some() || self.paths.len() == MAX_PATHS {
            return known;
        }
        self.paths.push(PathColumn::new(path.as_bytes())?);
        self.paths.last_mut()?.is_written = is_written;
        Some(self.paths.len() - 1)
    }

    fn has_field_index(&mut self, table: &str, path: &str) -> bool {
        let of_snapshot = || self.state.snapshot().map(|it| it.indexes()).unwrap_or_default();
        let indexes = self.state.indexes.get_or_init(of_snapshot).iter();
        let mut usable = indexes.filter(|it| table == ALL_EVENTS || it.includes(table));
        usable.any(|index| {
            PathColumn::new(path.as_bytes()).is_some_and(|it| index.path().has_steps(it.steps()))
        })
    }

    fn view(&self, name: &str) -> Option<ViewDefinition> {
        Some(self.state.snapshot().ok()?.view(name)?.definition())
    }

    fn check_deadline(&self) -> Result<(), Error> {
        if self.state.may_continue(&AtomicBool::new(false)) {
            return Ok(());
        }
        Err(self.state.take_failure().unwrap_or_else(|| self.state.memory_exceeded()))
    }
}
