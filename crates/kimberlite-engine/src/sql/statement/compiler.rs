//! Compiles a statement and registers the tables that it names.

use std::ffi::CString;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use kimberlite_wire::{Column, Error, ErrorCode, Value, limit};
use rusqlite::ffi;

use super::authorizer::{not_allowed, refuse_statement};
use super::bound_stream::BoundStream;
use super::connection::{COMPILE_STEPS, SqliteConnection, SqliteFailure};
use super::errors;
use super::sqlite_statement::SqliteStatement;
use crate::sql::rewrite::{AttributeNames, rewrite};
use crate::sql::running::QueryState;
use crate::sql::tables::{
    ACCESS_TABLE, AccessTable, AllEventsTable, AuditTable, StreamListTable, StreamTable,
};
use crate::sql::tokens::{TokenKind, find_name, tokens};
use crate::sql::{ALL_EVENTS, STREAM_LIST};
use crate::state::stream_names::{AUDIT_STREAM, is_audit};

/// How many tables one statement may name.
const MAX_TABLES: usize = 128;

/// Refuses a text that cannot be a query, before SQLite gets it.
pub(super) fn check_text(sql: &str) -> Result<(), Error> {
    if sql.len() as u64 > limit::SQL_BYTES {
        let actual = sql.len() as u64;
        return Err(Error::limit("the statement's length in bytes", actual, limit::SQL_BYTES));
    }
    if let Some(at) = sql.find('\0') {
        return Err(errors::syntax("the statement contains a NUL character", at));
    }
    let first = tokens(sql, 0).next().filter(|token| token.kind == TokenKind::Word);
    match first.and_then(|token| refuse_statement(token.text(sql))) {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

/// Compiles the forms of one statement on a connection.
pub(super) struct Compiler<'a> {
    connection: &'a SqliteConnection,
    state: &'a Arc<QueryState>,
    /// The streams that the statement names.
    pub(super) streams: Vec<Arc<BoundStream>>,
    /// The names of all tables.
    pub(super) registered: Vec<String>,
}

impl<'a> Compiler<'a> {
    pub(super) fn new(
        connection: &'a SqliteConnection,
        state: &'a Arc<QueryState>,
    ) -> Compiler<'a> {
        Compiler { connection, state, streams: Vec::new(), registered: Vec::new() }
    }

    /// Finds out which names of a statement mean attributes.
    pub(super) fn find_attributes(&mut self, names: &mut AttributeNames<'_>) -> Result<(), Error> {
        let connection = self.connection;
        let mut try_compile = |sql: &str| {
            self.check_may_continue()?;
            let failure = self.compile_with_tables(sql)?.err();
            // A rewritten form may compile where this one does not.
            self.state.take_failure();
            Ok(failure.map(|failure| failure.message))
        };
        connection
            .watched(&AtomicBool::new(false), COMPILE_STEPS, || names.resolve(&mut try_compile))
    }

    /// Compiles the first of the rewritten forms that SQLite accepts or, if it accepts none, the
    /// statement as it was written.
    pub(super) fn compile_statement(
        &mut self,
        sql: &str,
        params: &[Value],
    ) -> Result<(SqliteStatement, Vec<Column>), Error> {
        let mut forms = rewrite(sql, params)?;
        let (connection, state) = (self.connection, self.state);
        let not_cancelled = AtomicBool::new(false);
        let ((statement, end), form) = connection.watched(&not_cancelled, COMPILE_STEPS, || {
            for (number, form) in forms.iter().enumerate() {
                state.set_may_group(form.may_group);
                if let Ok(compiled) = self.compile(&form.sql) {
                    return Ok((compiled, Some(number)));
                }
            }
            state.set_may_group(false);
            // An error then names the place in the original text.
            self.compile(sql).map(|compiled| (compiled, None))
        })?;
        let form = form.map(|number| forms.swap_remove(number));
        check_statement(state, &statement, form.as_ref().map_or(sql, |form| &form.sql), end)?;
        let mut columns = statement.columns();
        if let Some(form) = form {
            for column in &mut columns {
                column.name = form.original_name(&column.name);
            }
            state.set_paths(form.paths);
        }
        Ok((statement, columns))
    }

    /// Compiles a text, and returns where its first statement ends.
    fn compile(&mut self, sql: &str) -> Result<(SqliteStatement, usize), Error> {
        self.compile_with_tables(sql)?.map_err(|SqliteFailure { code, message, offset }| {
            errors::compile(self.state, sql, code, &message, offset)
        })
    }

    /// SQLite's answer to a text. Each time SQLite misses a table, registers it from the snapshot
    /// and tries again, so that streams which the statement does not name cost nothing.
    fn compile_with_tables(
        &mut self,
        sql: &str,
    ) -> Result<Result<(SqliteStatement, usize), SqliteFailure>, Error> {
        // The statement was checked to contain no NUL.
        let text = CString::new(sql).unwrap_or_default();
        loop {
            let compiled = self.connection.compile(&text);
            match compiled.as_ref().err().and_then(missing_table) {
                Some(name) if self.register(sql, name)? => self.check_may_continue()?,
                _ => return Ok(compiled),
            }
        }
    }

    fn check_may_continue(&self) -> Result<(), Error> {
        if self.state.may_continue(&AtomicBool::new(false)) {
            return Ok(());
        }
        Err(self.state.take_failure().unwrap_or_else(|| self.state.memory_exceeded()))
    }

    /// Registers the table with this name, if the snapshot has it and it is not registered yet. In
    /// its message SQLite puts the database before a qualified name. Every table is in `main`, but
    /// the name of a stream may itself contain a dot.
    fn register(&mut self, sql: &str, name: &str) -> Result<bool, Error> {
        let name = match name.split_once('.') {
            Some((database, table))
                if database.eq_ignore_ascii_case("main") && find_name(sql, name).is_none() =>
            {
                table
            }
            _ => name,
        };
        let is_known = self.registered.iter().any(|known| known.eq_ignore_ascii_case(name));
        if is_known || !self.register_exactly(sql, name)? {
            return Ok(false);
        }
        self.registered.push(name.to_string());
        if self.registered.len() > MAX_TABLES {
            let actual = self.registered.len() as u64;
            let what = "the number of tables that the statement names";
            return Err(Error::limit(what, actual, MAX_TABLES as u64));
        }
        Ok(true)
    }

    fn register_exactly(&mut self, sql: &str, name: &str) -> Result<bool, Error> {
        if name.eq_ignore_ascii_case(STREAM_LIST) {
            self.connection.register(name, StreamListTable::new(Arc::clone(self.state)))?;
            return Ok(true);
        }
        if name.eq_ignore_ascii_case(ACCESS_TABLE) {
            self.connection.register(name, AccessTable::new(Arc::clone(self.state))?)?;
            return Ok(true);
        }
        if name.eq_ignore_ascii_case(ALL_EVENTS) && self.state.snapshot()?.directory()?.is_some() {
            self.connection.register(name, AllEventsTable::new(Arc::clone(self.state)))?;
            return Ok(true);
        }
        let Some(table) = BoundStream::find(&*self.state.snapshot()?, name)? else {
            return if is_audit(name) { Err(audit_denied(sql)) } else { Ok(false) };
        };
        let stream = Arc::new(BoundStream::new(name, table));
        self.streams.push(Arc::clone(&stream));
        let table = StreamTable::new(stream, Arc::clone(self.state));
        match is_audit(name) {
            true => self.connection.register(name, AuditTable(table))?,
            false => self.connection.register(name, table)?,
        }
        Ok(true)
    }
}

fn missing_table(failure: &SqliteFailure) -> Option<&str> {
    if failure.code & 0xff != ffi::SQLITE_ERROR {
        return None;
    }
    failure.message.strip_prefix("no such table: ")
}

fn audit_denied(sql: &str) -> Error {
    let at = find_name(sql, AUDIT_STREAM).unwrap_or(0);
    let detail = format!(
        "reading the table _audit (at byte {at} of the statement) needs the role Auditor or Admin"
    );
    Error::new(ErrorCode::PermissionDenied, detail)
}

/// Checks that the text has exactly one statement, which only selects.
fn check_statement(
    state: &QueryState,
    statement: &SqliteStatement,
    sql: &str,
    end: usize,
) -> Result<(), Error> {
    if statement.is_empty() {
        return Err(errors::syntax("the statement is empty", 0));
    }
    let mut rest = tokens(sql, end).filter(|token| !token.is_symbol(sql, ";"));
    if let Some(token) = rest.next() {
        let what = "something follows the statement; a query is one statement";
        return Err(errors::syntax(what, token.span.start));
    }
    if !state.selects() || !statement.only_reads() {
        return Err(not_allowed("this statement"));
    }
    Ok(())
}
