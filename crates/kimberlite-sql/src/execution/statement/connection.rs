//! A SQLite connection for one query at a time: in memory, read-only, with limits.

use std::ffi::{CStr, CString, c_int, c_void};
use std::ptr::{self, NonNull};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use kimberlite_wire::{Error, ErrorCode, limit};
use rusqlite::ffi;

use super::authorizer::authorize;
use super::sqlite_statement::SqliteStatement;
use crate::Plan;
use crate::execution::functions;
use crate::execution::resources::limits::{PATTERN_BYTES, VALUE_BYTES};
use crate::execution::running::vfs::file_system;
use crate::execution::running::{QueryState, allocator, may_continue};
use crate::execution::tables::LookupTable;
use crate::execution::tables::virtual_table::{self, VirtualTable};

/// How many steps SQLite runs between two checks of the deadline and the cancellation. While a
/// statement runs, a step is an instruction of SQLite's machine.
pub(crate) const RUN_STEPS: c_int = 200;
/// The same while it compiles. There one step may compare many orders of a join.
pub(crate) const COMPILE_STEPS: c_int = 5;

/// How many arguments a function may have. It handles them all, such as the paths of a JSON
/// function, within one step that nothing interrupts.
const FUNCTION_ARGUMENTS: u64 = 127;

const LIMITS: [(c_int, u64); 11] = [
    (ffi::SQLITE_LIMIT_LENGTH, VALUE_BYTES),
    // Rewriting its comparisons makes a statement longer.
    (ffi::SQLITE_LIMIT_SQL_LENGTH, 32 * limit::SQL_BYTES),
    (ffi::SQLITE_LIMIT_COLUMN, 2_000),
    // 400 levels for the user, and some for rewritten comparisons.
    (ffi::SQLITE_LIMIT_EXPR_DEPTH, 420),
    (ffi::SQLITE_LIMIT_PARSER_DEPTH, 1_000),
    (ffi::SQLITE_LIMIT_COMPOUND_SELECT, 500),
    (ffi::SQLITE_LIMIT_ATTACHED, 0),
    (ffi::SQLITE_LIMIT_FUNCTION_ARG, FUNCTION_ARGUMENTS),
    (ffi::SQLITE_LIMIT_LIKE_PATTERN_LENGTH, PATTERN_BYTES),
    (ffi::SQLITE_LIMIT_VARIABLE_NUMBER, limit::QUERY_PARAMS),
    (ffi::SQLITE_LIMIT_WORKER_THREADS, 0),
];

/// Starts SQLite, once per process, and returns whether its allocator charges queries. Call it
/// outside a query's scope, so that no query pays for the start and no query's limit stops it.
pub(super) fn start_sqlite() -> bool {
    let charges_allocations = allocator::install();
    // Registering the file system starts SQLite, which accepts no allocator afterwards.
    file_system();
    reseed_in_new_process();
    charges_allocations
}

/// A forked child inherits the state of `random()`, and would repeat its parent's values.
fn reseed_in_new_process() {
    static SEEDED_IN: AtomicU32 = AtomicU32::new(0);
    let process = std::process::id();
    if SEEDED_IN.load(Ordering::Acquire) != process {
        // SAFETY: without a buffer, this only makes the next call read a new seed from the system.
        unsafe { ffi::sqlite3_randomness(0, ptr::null_mut()) };
        SEEDED_IN.store(process, Ordering::Release);
    }
}

/// A connection. It may move between threads, but only one uses it at a time.
pub(crate) struct SqliteConnection {
    db: NonNull<ffi::sqlite3>,
    // The connection's callbacks point to the state, so it must live as long.
    state: Arc<QueryState>,
}

// SAFETY: SQLite is compiled thread-safe, and a connection without a mutex of its own may be used
// by one thread at a time, which ownership guarantees. The state is Send and Sync.
unsafe impl Send for SqliteConnection {}

impl SqliteConnection {
    /// Opens a connection for a query.
    pub(crate) fn open(state: Arc<QueryState>) -> Result<SqliteConnection, Error> {
        let mut db = ptr::null_mut();
        let flags = ffi::SQLITE_OPEN_READWRITE | ffi::SQLITE_OPEN_MEMORY | ffi::SQLITE_OPEN_NOMUTEX;
        // SAFETY: the names are C strings, and SQLite writes the connection or null.
        let code = unsafe {
            ffi::sqlite3_open_v2(c":memory:".as_ptr(), &mut db, flags, file_system().as_ptr())
        };
        let Some(db) = NonNull::new(db) else {
            return Err(not_opened(&state, code));
        };
        let connection = SqliteConnection { db, state };
        if code != ffi::SQLITE_OK {
            return Err(not_opened(&connection.state, code));
        }
        match connection.configure() {
            ffi::SQLITE_OK => Ok(connection),
            code => Err(not_opened(&connection.state, code)),
        }
    }

    fn configure(&self) -> c_int {
        let db = self.db.as_ptr();
        // SAFETY: the connection is open and used by this thread alone; every argument has the type
        // that its function or option asks for; the state outlives the connection.
        unsafe {
            // SQLite's own modules would hide streams of the same name.
            ffi::sqlite3_drop_modules(db, ptr::null_mut());
            for (number, value) in LIMITS {
                ffi::sqlite3_limit(db, number, c_int::try_from(value).unwrap_or(c_int::MAX));
            }
            let off: c_int = 0;
            let on: c_int = 1;
            let ignored = ptr::null_mut::<c_int>();
            ffi::sqlite3_db_config(db, ffi::SQLITE_DBCONFIG_DEFENSIVE, on, ignored);
            ffi::sqlite3_db_config(db, ffi::SQLITE_DBCONFIG_TRUSTED_SCHEMA, off, ignored);
            // A misspelt column in double quotes is an error and not a string.
            ffi::sqlite3_db_config(db, ffi::SQLITE_DBCONFIG_DQS_DML, off, ignored);
            let state = Arc::as_ptr(&self.state).cast_mut().cast::<c_void>();
            ffi::sqlite3_set_authorizer(db, Some(authorize), state);
            functions::register(db, &self.state)
        }
    }

    /// Registers a table under a name.
    pub(crate) fn register<T: VirtualTable>(&self, name: &str, table: T) -> Result<(), Error> {
        // A name comes from SQLite and holds no NUL.
        let name = CString::new(name).map_err(|_| not_opened(&self.state, ffi::SQLITE_MISUSE))?;
        // SAFETY: the connection is open and used by this thread alone.
        let code = unsafe { virtual_table::register(self.db.as_ptr(), &name, table) };
        if code == ffi::SQLITE_OK { Ok(()) } else { Err(not_opened(&self.state, code)) }
    }

    /// Registers the functions that a plan calls, and takes its lookups.
    pub(super) fn register_plan(&self, plan: &mut Plan) -> Result<(), Error> {
        let (db, lookups) = (self.db.as_ptr(), std::mem::take(&mut plan.lookups));
        // SAFETY: the connection is open, only this thread uses it, and the state outlives it.
        let mut code = unsafe { functions::register_called(db, &self.state, &plan.functions) };
        if code == ffi::SQLITE_OK && !lookups.is_empty() {
            // SAFETY: as above.
            code = unsafe { functions::register_lookups(db, &self.state) };
        }
        self.state.lookups().declare(&lookups);
        for (number, lookup) in lookups.into_iter().enumerate() {
            let (name, state) = (lookup.name.clone(), Arc::clone(&self.state));
            self.register(&name, LookupTable { state, number, lookup: Arc::new(lookup) })?;
        }
        if code == ffi::SQLITE_OK { Ok(()) } else { Err(not_opened(&self.state, code)) }
    }

    /// Checks the deadline and `cancelled` every `steps` steps while `work` runs.
    pub(crate) fn watched<R>(
        &self,
        cancelled: &AtomicBool,
        steps: c_int,
        work: impl FnOnce() -> R,
    ) -> R {
        let state = Arc::as_ptr(&self.state).cast_mut().cast::<c_void>();
        let flag = ptr::from_ref(cancelled).cast_mut();
        self.state.cancelled.store(flag, Ordering::Relaxed);
        // SAFETY: the connection is open and used by this thread alone, and the state outlives it.
        unsafe {
            ffi::sqlite3_progress_handler(self.db.as_ptr(), steps, Some(progress), state);
        }
        // SQLite uses the flag until the guard removes the handler, also after a panic.
        let _guard = RemoveProgressHandler(self);
        work()
    }

    /// Compiles a statement.
    pub(crate) fn compile(&self, sql: &CStr) -> Result<SqliteStatement, SqliteFailure> {
        let mut statement = ptr::null_mut();
        let length = c_int::try_from(sql.count_bytes() + 1).unwrap_or(c_int::MAX);
        // SAFETY: the connection is open, the text is a C string of this length with its NUL.
        let code = unsafe {
            ffi::sqlite3_prepare_v3(
                self.db.as_ptr(),
                sql.as_ptr(),
                length,
                0,
                &mut statement,
                ptr::null_mut(),
            )
        };
        if code != ffi::SQLITE_OK {
            return Err(self.failure(code));
        }
        Ok(SqliteStatement(statement))
    }

    /// Compiles a statement's text again.
    pub(crate) fn compile_again(&self, statement: &SqliteStatement) -> Option<SqliteStatement> {
        // SAFETY: the statement is valid, and so is its text for as long.
        unsafe { self.compile(CStr::from_ptr(ffi::sqlite3_sql(statement.0))) }.ok()
    }

    /// SQLite's error for the last call, which returned `code`.
    pub(crate) fn failure(&self, code: c_int) -> SqliteFailure {
        let db = self.db.as_ptr();
        // SAFETY: the connection is open; the message is a C string until the next call.
        let (message, offset) = unsafe {
            let message = CStr::from_ptr(ffi::sqlite3_errmsg(db)).to_string_lossy().into_owned();
            (message, ffi::sqlite3_error_offset(db))
        };
        SqliteFailure { code, message, offset }
    }
}

impl Drop for SqliteConnection {
    fn drop(&mut self) {
        // SAFETY: the connection is open, and its statements are already finalized.
        unsafe { ffi::sqlite3_close(self.db.as_ptr()) };
    }
}

fn not_opened(state: &QueryState, code: c_int) -> Error {
    if state.account.exceeded() {
        return state.memory_exceeded();
    }
    Error::new(
        ErrorCode::Internal,
        format!("SQLite could not open a connection: result code {code}"),
    )
}

/// SQLite's error.
pub(crate) struct SqliteFailure {
    pub(crate) code: c_int,
    pub(crate) message: String,
    /// The byte of the statement that caused it, or a negative number.
    pub(crate) offset: c_int,
}

struct RemoveProgressHandler<'a>(&'a SqliteConnection);

impl Drop for RemoveProgressHandler<'_> {
    fn drop(&mut self) {
        let SqliteConnection { db, state, .. } = self.0;
        // SAFETY: the connection is open and used by this thread alone.
        unsafe { ffi::sqlite3_progress_handler(db.as_ptr(), 0, None, ptr::null_mut()) };
        state.cancelled.store(ptr::null_mut(), Ordering::Relaxed);
    }
}

unsafe extern "C" fn progress(state: *mut c_void) -> c_int {
    // SAFETY: `watched` passed the pointer to the state, and SQLite calls back. Nothing here
    // panics.
    unsafe {
        let state = &*state.cast::<QueryState>();
        let left = state.checks_left.load(Ordering::Relaxed);
        state.checks_left.store(left.saturating_sub(1), Ordering::Relaxed);
        c_int::from(left == 0 || state.is_short() || !may_continue(state))
    }
}
