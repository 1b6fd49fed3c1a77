//! Calls SQLite's own functions that ours replace.
//!
//! On a query's connection a function of ours hides SQLite's function of the same name. A second
//! connection still has it: a call runs there as a statement, compiled once for each form.

use std::ffi::{CStr, CString, c_int, c_void};
use std::ptr;

use rusqlite::ffi;

use super::call::{FunctionCall, FunctionResult};
use crate::execution::UTF8;
use crate::execution::resources::limits::VALUE_BYTES;

/// The name under which a query's connection holds the second one.
const NAME: &CStr = c"kimberlite-builtins";

/// How many compiled statements are kept.
const MAX_STATEMENTS: usize = 64;

/// SQLite's subtype of texts that are JSON.
pub(crate) const JSON_SUBTYPE: u32 = b'J' as u32;

/// Stands for `->>` that returns a real or a boolean as a blob with its JSON text.
pub(super) const WRITTEN: &str = "written";

/// An argument of a call.
#[derive(Clone, Copy)]
pub(crate) enum BuiltinArgument<'a> {
    /// A value of SQLite's.
    Value(*mut ffi::sqlite3_value),
    /// Bytes, passed as text.
    Text(&'a [u8]),
    /// A text that is JSON rather than a string.
    Json(&'a [u8]),
    /// A time in seconds since 1970, with the modifier that says so.
    Seconds(f64),
    /// The same for a function without modifiers, as text.
    SecondsAsText(f64),
}

impl BuiltinArgument<'_> {
    /// Its text in the statement.
    fn sql(&self) -> &'static str {
        match self {
            BuiltinArgument::Value(_) | BuiltinArgument::Text(_) => "?",
            BuiltinArgument::Json(_) => "json(?)",
            BuiltinArgument::Seconds(_) => "?,'unixepoch'",
            BuiltinArgument::SecondsAsText(_) => "strftime('%Y-%m-%d %H:%M:%f',?,'unixepoch')",
        }
    }

    /// # Safety
    /// The statement has the parameter, and the value lives until it has run.
    unsafe fn bind(&self, statement: *mut ffi::sqlite3_stmt, place: c_int) -> c_int {
        // SAFETY: see above; the bytes are borrowed for longer than they are bound.
        unsafe {
            match self {
                BuiltinArgument::Value(value) => ffi::sqlite3_bind_value(statement, place, *value),
                BuiltinArgument::Seconds(value) | BuiltinArgument::SecondsAsText(value) => {
                    ffi::sqlite3_bind_double(statement, place, *value)
                }
                BuiltinArgument::Text(text) | BuiltinArgument::Json(text) => {
                    ffi::sqlite3_bind_text64(
                        statement,
                        place,
                        text.as_ptr().cast(),
                        text.len() as u64,
                        ffi::SQLITE_STATIC(),
                        UTF8,
                    )
                }
            }
        }
    }
}

/// A connection with SQLite's own functions, which lives as long as the query's connection.
struct BuiltinConnection {
    db: *mut ffi::sqlite3,
    statements: Vec<(String, *mut ffi::sqlite3_stmt)>,
}

/// The statement that calls a function.
fn statement_of(name: &str, arguments: &[BuiltinArgument<'_>]) -> String {
    let arguments: Vec<&str> = arguments.iter().map(BuiltinArgument::sql).collect();
    if matches!((name, &arguments[..]), ("->>" | "json_extract" | WRITTEN, ["?", "?"])) {
        let value = if name == WRITTEN { "?1->>?2".into() } else { format!("\"{name}\"(?1,?2)") };
        let real = if name == WRITTEN { "CAST(?1->?2 AS BLOB)" } else { &value };
        let boolean = match name {
            WRITTEN => "WHEN ?1->?2 IN ('true','false') THEN CAST(?1->?2 AS BLOB) ",
            _ => "",
        };
        // SQLite rounds integers beyond 64 bits, which keep their digits here.
        return format!(
            "SELECT CASE {boolean}WHEN typeof({value})<>'real' THEN {value} \
             WHEN ?1->?2 GLOB '*[.eE]*' THEN {real} ELSE (?1->?2)||'' END"
        );
    }
    format!("SELECT \"{name}\"({})", arguments.join(","))
}

/// Returns what SQLite's own function returns. If that complains about malformed JSON, `malformed`
/// gives the result.
///
/// # Safety
/// SQLite has called back, with values that the arguments are made of.
pub(crate) unsafe fn call_builtin(
    call: &FunctionCall<'_>,
    name: &str,
    arguments: &[BuiltinArgument<'_>],
    malformed: impl FnOnce() -> FunctionResult,
) -> FunctionResult {
    // SQLite reads a document up to a NUL, which JSON cannot contain.
    if let Some(BuiltinArgument::Text(document)) = arguments.first()
        && memchr::memchr(0, document).is_some()
    {
        return malformed();
    }
    // SAFETY: see above. Callbacks do not nest, so that nobody else uses the connection.
    unsafe {
        let Some(builtins) = BuiltinConnection::of(call).as_mut() else {
            return FunctionResult::NoMemory;
        };
        match builtins.statement(statement_of(name, arguments)) {
            Ok(statement) => builtins.run(call, statement, arguments, malformed),
            Err(code) => builtins.failed(call, code, malformed),
        }
    }
}

impl BuiltinConnection {
    /// The connection of the call's query, opened with the first call; null if memory ran out.
    ///
    /// # Safety
    /// SQLite calls back on the query's connection.
    unsafe fn of(call: &FunctionCall<'_>) -> *mut BuiltinConnection {
        // SAFETY: the connection is open. What it holds under the name is such a box, which is
        // dropped with the connection, or at once if it cannot be held.
        unsafe {
            let db = ffi::sqlite3_context_db_handle(call.context);
            let kept = ffi::sqlite3_get_clientdata(db, NAME.as_ptr()).cast::<BuiltinConnection>();
            if !kept.is_null() {
                return kept;
            }
            let Some(builtins) = BuiltinConnection::open() else { return ptr::null_mut() };
            let builtins = Box::into_raw(Box::new(builtins));
            let drop = Some(drop_connection as unsafe extern "C" fn(*mut c_void));
            let code = ffi::sqlite3_set_clientdata(db, NAME.as_ptr(), builtins.cast(), drop);
            if code == ffi::SQLITE_OK { builtins } else { ptr::null_mut() }
        }
    }

    fn open() -> Option<BuiltinConnection> {
        let flags = ffi::SQLITE_OPEN_READWRITE | ffi::SQLITE_OPEN_MEMORY | ffi::SQLITE_OPEN_NOMUTEX;
        let mut builtins = BuiltinConnection { db: ptr::null_mut(), statements: Vec::new() };
        // SAFETY: the names are C strings, and SQLite writes what it opened or null.
        unsafe {
            let memory = c":memory:".as_ptr();
            let code = ffi::sqlite3_open_v2(memory, &mut builtins.db, flags, c"memdb".as_ptr());
            if code != ffi::SQLITE_OK {
                return None;
            }
            let most = c_int::try_from(VALUE_BYTES).unwrap_or(c_int::MAX);
            ffi::sqlite3_limit(builtins.db, ffi::SQLITE_LIMIT_LENGTH, most);
        }
        Some(builtins)
    }

    fn statement(&mut self, sql: String) -> Result<*mut ffi::sqlite3_stmt, c_int> {
        if let Some((_, statement)) = self.statements.iter().find(|(kept, _)| *kept == sql) {
            return Ok(*statement);
        }
        if self.statements.len() == MAX_STATEMENTS {
            self.finalize();
        }
        let text = CString::new(sql.as_str()).map_err(|_| ffi::SQLITE_MISUSE)?;
        let mut statement = ptr::null_mut();
        // SAFETY: the connection is open, and the text is a C string.
        let code = unsafe {
            let none = ptr::null_mut();
            ffi::sqlite3_prepare_v3(self.db, text.as_ptr(), -1, 0, &mut statement, none)
        };
        if code != ffi::SQLITE_OK {
            return Err(code);
        }
        self.statements.push((sql, statement));
        Ok(statement)
    }

    /// # Safety
    /// As for `call_builtin`; the statement is one of this connection's and takes the arguments.
    unsafe fn run(
        &self,
        call: &FunctionCall<'_>,
        statement: *mut ffi::sqlite3_stmt,
        arguments: &[BuiltinArgument<'_>],
        malformed: impl FnOnce() -> FunctionResult,
    ) -> FunctionResult {
        // SAFETY: see above; SQLite copies what it answers with.
        unsafe {
            let mut code = ffi::SQLITE_OK;
            for (place, argument) in (1..).zip(arguments) {
                if code == ffi::SQLITE_OK {
                    code = argument.bind(statement, place);
                }
            }
            if code == ffi::SQLITE_OK {
                code = ffi::sqlite3_step(statement);
            }
            let outcome = if code == ffi::SQLITE_ROW {
                let value = ffi::sqlite3_column_value(statement, 0);
                let subtype = ffi::sqlite3_value_subtype(value);
                ffi::sqlite3_result_value(call.context, value);
                if subtype == JSON_SUBTYPE {
                    ffi::sqlite3_result_subtype(call.context, JSON_SUBTYPE);
                }
                FunctionResult::Set
            } else {
                self.failed(call, code, malformed)
            };
            ffi::sqlite3_reset(statement);
            ffi::sqlite3_clear_bindings(statement);
            outcome
        }
    }

    /// # Safety
    /// As for `call_builtin`; the connection has just given the code.
    unsafe fn failed(
        &self,
        call: &FunctionCall<'_>,
        code: c_int,
        malformed: impl FnOnce() -> FunctionResult,
    ) -> FunctionResult {
        // SAFETY: see above; the message is a C string until the next call.
        unsafe {
            match code & 0xff {
                ffi::SQLITE_NOMEM => return FunctionResult::NoMemory,
                ffi::SQLITE_TOOBIG => ffi::sqlite3_result_error_toobig(call.context),
                _ => {
                    let message = ffi::sqlite3_errmsg(self.db);
                    if CStr::from_ptr(message) == c"malformed JSON" {
                        return malformed();
                    }
                    ffi::sqlite3_result_error(call.context, message, -1);
                }
            }
        }
        FunctionResult::Set
    }

    fn finalize(&mut self) {
        for (_, statement) in self.statements.drain(..) {
            // SAFETY: the statement is this connection's and not finalized yet.
            unsafe { ffi::sqlite3_finalize(statement) };
        }
    }
}

impl Drop for BuiltinConnection {
    fn drop(&mut self) {
        self.finalize();
        // SAFETY: the connection is open or null, and its statements have gone.
        unsafe { ffi::sqlite3_close(self.db) };
    }
}

unsafe extern "C" fn drop_connection(builtins: *mut c_void) {
    // SAFETY: it is the box that `of` handed over, and SQLite drops it once.
    drop(unsafe { Box::from_raw(builtins.cast::<BuiltinConnection>()) });
}
