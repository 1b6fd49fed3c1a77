//! Read-only virtual tables: the only place where SQLite calls Rust for rows.
//!
//! A [`VirtualTable`] is registered as a module and can then be read under the module's name,
//! without a CREATE statement. Callbacks whose code could panic run in `run_callback`, so that no
//! panic reaches SQLite's frames. Errors are noted in the query's state; SQLite only gets an error
//! code.

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::ptr;
use std::slice;

use kimberlite_wire::{Error, ErrorCode};
use rusqlite::ffi;

use super::operands::Operands;
use crate::execution::UTF8;
use crate::execution::functions::{return_field_column, return_path_column};
use crate::execution::json::{FoundValue, PathColumn};
use crate::execution::running::{Field, QueryState, may_continue};

/// A virtual table.
pub trait VirtualTable: 'static {
    type Cursor: TableCursor;

    /// `CREATE TABLE x(…)` with its columns.
    fn schema() -> &'static CStr;

    /// The definitions of further columns for this statement, each after a comma.
    fn extra_columns(&self) -> String {
        String::new()
    }

    /// The state of its query.
    fn state(&self) -> &QueryState;

    /// Chooses a plan for what SQLite requests.
    fn plan(&self, request: &mut PlanRequest<'_>);

    /// A cursor before its first `filter`.
    fn open(&self) -> Self::Cursor;
}

/// A scan of a table's rows. `advance`, `is_at_end` and `id` must not panic: they are called for
/// every row and are not guarded.
pub trait TableCursor {
    /// The state of its query.
    fn state(&self) -> &QueryState;

    /// Starts a planned scan with the values of the conditions that the plan consumes. What takes
    /// long calls `may_continue` now and then.
    fn filter(
        &mut self,
        plan: i32,
        operands: &Operands<'_>,
        may_continue: &dyn Fn() -> bool,
    ) -> Result<(), Error>;

    /// Goes to the next row.
    fn advance(&mut self);

    /// Whether there are no more rows.
    fn is_at_end(&self) -> bool;

    /// Looks for further rows after `advance` has reached the end of those that were known.
    fn find_more(&mut self, _may_continue: &dyn Fn() -> bool) -> Result<(), Error> {
        Ok(())
    }

    /// The row id.
    fn id(&self) -> i64;

    /// Returns a column of the row.
    fn column(&mut self, column: c_int, output: ColumnOutput<'_>) -> Result<(), Error>;
}

/// How many conditions a plan may consume for its range of ids.
pub(crate) const MAX_OPERANDS: usize = 7;

/// The operator under which SQLite offers the condition `kimberlite_group(column, 0)`.
pub(super) const GROUP_HINT: c_int = ffi::SQLITE_INDEX_CONSTRAINT_FUNCTION + 1;

/// How many conditions one table may have. While it compiles, SQLite compares each with all others,
/// and nothing interrupts that.
const MAX_CONDITIONS: c_int = 1_000;

/// The conditions and order for which SQLite requests a plan, and the response.
pub struct PlanRequest<'a>(&'a mut ffi::sqlite3_index_info);

impl PlanRequest<'_> {
    /// The conditions: column (-1 for the row id), operator, and whether it may be used.
    pub fn conditions(&self) -> Vec<(c_int, u8, bool)> {
        let count = usize::try_from(self.0.nConstraint).unwrap_or(0);
        if count == 0 {
            return Vec::new();
        }
        // SAFETY: SQLite says that nConstraint elements stand there for the length of the call.
        let constraints = unsafe { slice::from_raw_parts(self.0.aConstraint, count) };
        constraints.iter().map(|c| (c.iColumn, c.op, c.usable != 0)).collect()
    }

    /// The requested order: column, and whether it descends.
    pub fn order(&self) -> Vec<(c_int, bool)> {
        let count = usize::try_from(self.0.nOrderBy).unwrap_or(0);
        if count == 0 {
            return Vec::new();
        }
        // SAFETY: SQLite says that nOrderBy elements stand there for the length of the call.
        let terms = unsafe { slice::from_raw_parts(self.0.aOrderBy, count) };
        terms.iter().map(|term| (term.iColumn, term.desc != 0)).collect()
    }

    /// The only column by which rows are grouped (or sorted for that purpose), and whether it
    /// descends. `None` if the statement uses other columns than that and `others`, which has a bit
    /// for each.
    pub(crate) fn grouped(&self, others: u64) -> Option<(c_int, bool)> {
        let order = self.order();
        let [(column, descends)] = order[..] else { return None };
        let bit = 1u64.checked_shl(u32::try_from(column).ok()?)?;
        (self.0.colUsed & !others == bit).then_some((column, descends))
    }

    /// The columns that the statement uses, a bit for each.
    pub fn used(&self) -> u64 {
        self.0.colUsed
    }

    /// Consumes condition `index`: its value becomes operand number `operand`, from 0, and SQLite
    /// does not check it again.
    pub fn consume(&mut self, index: usize, operand: c_int) {
        debug_assert!(index < usize::try_from(self.0.nConstraint).unwrap_or(0));
        // SAFETY: there are as many usages as constraints, of which index is one.
        let usage = unsafe { &mut *self.0.aConstraintUsage.add(index) };
        usage.argvIndex = operand + 1;
        usage.omit = 1;
    }

    /// How many conditions have become operands.
    pub(crate) fn operand_count(&self) -> c_int {
        let count = usize::try_from(self.0.nConstraint).unwrap_or(0);
        // SAFETY: there are as many usages as constraints.
        let operand = |index| unsafe { (*self.0.aConstraintUsage.add(index)).argvIndex };
        (0..count).map(operand).max().unwrap_or(0)
    }

    /// Asks for the value of condition `index` as operand number `operand`, and for all values of
    /// an IN at once. SQLite still checks the condition. False if it would pass them one by one.
    pub fn observe(&mut self, index: usize, operand: c_int) -> bool {
        let Ok(number @ ..32) = c_int::try_from(index) else { return false };
        self.consume(index, operand);
        // SAFETY: this is what SQLite passed to xBestIndex, and index is one of its constraints.
        unsafe {
            (*self.0.aConstraintUsage.add(index)).omit = 0;
            ffi::sqlite3_vtab_in(self.0, number, 1);
        }
        true
    }

    /// Whether condition `index` compares strings byte by byte.
    pub fn is_binary(&mut self, index: usize) -> bool {
        // SAFETY: this is what SQLite passed to xBestIndex. It returns null or a C string.
        unsafe {
            let name = ffi::sqlite3_vtab_collation(self.0, c_int::try_from(index).unwrap_or(-1));
            !name.is_null() && CStr::from_ptr(name).to_bytes().eq_ignore_ascii_case(b"BINARY")
        }
    }

    /// Whether condition `index` is an IN whose values can be passed at once.
    pub fn is_list(&mut self, index: usize) -> bool {
        // SAFETY: this is what SQLite passed to xBestIndex; -1 changes nothing.
        index < 32 && unsafe { ffi::sqlite3_vtab_in(self.0, index as c_int, -1) } != 0
    }

    /// Whether the statement ignores a row that repeats another in all columns that it uses.
    pub fn is_distinct(&mut self) -> bool {
        // SAFETY: this is what SQLite passed to xBestIndex.
        unsafe { ffi::sqlite3_vtab_distinct(self.0) >= 2 }
    }

    /// Stores a string with the plan, for [`Operands::plan_text`].
    pub(crate) fn set_plan_text(&mut self, text: &str) {
        let text = CString::new(text).unwrap_or_default();
        // SAFETY: the format takes one C string. SQLite frees the copy, which is null on failure.
        self.0.idxStr = unsafe { ffi::sqlite3_mprintf(c"%s".as_ptr(), text.as_ptr()) };
        self.0.needToFreeIdxStr = 1;
    }

    /// Promises rows in the requested order.
    pub fn consume_order(&mut self) {
        self.0.orderByConsumed = 1;
    }

    /// Responds with the plan's number, the number of its rows, and its cost.
    pub fn respond(&mut self, plan: c_int, rows: u64, cost: f64, one_row: bool) {
        self.0.idxNum = plan;
        self.0.estimatedRows = i64::try_from(rows).unwrap_or(i64::MAX);
        self.0.estimatedCost = cost;
        if one_row {
            self.0.idxFlags |= ffi::SQLITE_INDEX_SCAN_UNIQUE;
        }
    }
}

/// Takes the value of a column. SQLite copies it.
pub struct ColumnOutput<'a>(&'a mut ffi::sqlite3_context);

impl ColumnOutput<'_> {
    #[inline]
    pub(crate) fn null(self) {
        // SAFETY: the context is valid for the length of the callback.
        unsafe { ffi::sqlite3_result_null(self.0) }
    }

    #[inline]
    pub(crate) fn integer(self, value: i64) {
        // SAFETY: the context is valid for the length of the callback.
        unsafe { ffi::sqlite3_result_int64(self.0, value) }
    }

    /// The value at a JSON path.
    pub(crate) fn path(
        self,
        path: &PathColumn,
        text: &[u8],
        found: Option<FoundValue>,
    ) -> Result<(), Error> {
        // SAFETY: the context is valid for the length of the callback.
        unsafe { return_path_column(path, self.0, text, found) }
    }

    pub(crate) fn field(self, field: Field<'_>) -> Result<(), Error> {
        // SAFETY: the context is valid for the length of the callback.
        unsafe { return_field_column(field, self.0) }
    }

    #[inline]
    pub(crate) fn blob(self, value: &[u8]) {
        if value.is_empty() {
            // SAFETY: the context is valid. A null pointer to no bytes would mean NULL.
            return unsafe { ffi::sqlite3_result_zeroblob(self.0, 0) };
        }
        // SAFETY: the bytes are valid until the call returns, and TRANSIENT copies them by then.
        unsafe {
            ffi::sqlite3_result_blob64(
                self.0,
                value.as_ptr().cast(),
                value.len() as u64,
                ffi::SQLITE_TRANSIENT(),
            );
        }
    }

    /// A text that is empty where the row has none.
    pub(crate) fn text_or_null(self, value: &str) {
        if value.is_empty() { self.null() } else { self.text(value) }
    }

    pub(crate) fn text(self, value: &str) {
        self.utf8(value.as_bytes());
    }

    /// A string that is already validated.
    #[inline]
    pub(crate) fn utf8(self, value: &[u8]) {
        // SAFETY: the bytes are valid until the call returns, and TRANSIENT copies them by then;
        // the pointer of an empty slice is not null.
        unsafe {
            ffi::sqlite3_result_text64(
                self.0,
                value.as_ptr().cast(),
                value.len() as u64,
                ffi::SQLITE_TRANSIENT(),
                UTF8,
            );
        }
    }
}

#[repr(C)]
struct TableObject<T: VirtualTable> {
    base: ffi::sqlite3_vtab,
    table: *const T,
}

#[repr(C)]
struct CursorObject<C: TableCursor> {
    base: ffi::sqlite3_vtab_cursor,
    cursor: C,
}

/// Registers a table under a name. SQLite owns it from then on and drops it with the connection.
///
/// # Safety
/// `db` is an open connection that no other thread uses now.
pub(crate) unsafe fn register<T: VirtualTable>(
    db: *mut ffi::sqlite3,
    name: &CStr,
    table: T,
) -> c_int {
    let table = Box::into_raw(Box::new(table));
    // SAFETY: the module is static; SQLite calls the destructor also where registering fails.
    unsafe {
        ffi::sqlite3_create_module_v2(
            db,
            name.as_ptr(),
            Callbacks::<T>::MODULE,
            table.cast(),
            Some(drop_table::<T>),
        )
    }
}

struct Callbacks<T>(std::marker::PhantomData<T>);

impl<T: VirtualTable> Callbacks<T> {
    const MODULE: &'static ffi::sqlite3_module = &ffi::sqlite3_module {
        iVersion: 1,
        // No xCreate: the table exists under its module's name and cannot be created.
        xCreate: None,
        xConnect: Some(connect::<T>),
        xBestIndex: Some(best_index::<T>),
        xDisconnect: Some(disconnect::<T>),
        xDestroy: None,
        xOpen: Some(open::<T>),
        xClose: Some(close::<T::Cursor>),
        xFilter: Some(filter::<T::Cursor>),
        xNext: Some(next::<T::Cursor>),
        xEof: Some(at_end::<T::Cursor>),
        xColumn: Some(column::<T::Cursor>),
        xRowid: Some(row_id::<T::Cursor>),
        xUpdate: None,
        xBegin: None,
        xSync: None,
        xCommit: None,
        xRollback: None,
        xFindFunction: Some(find_function),
        xRename: None,
        xSavepoint: None,
        xRelease: None,
        xRollbackTo: None,
        xShadowName: None,
        xIntegrity: None,
    };
}

/// Makes SQLite offer the hints `kimberlite_seek(column, keys)` and `kimberlite_group(column, 0)`
/// to the table as conditions.
unsafe extern "C" fn find_function(
    _table: *mut ffi::sqlite3_vtab,
    _arguments: c_int,
    name: *const c_char,
    function: *mut Option<
        unsafe extern "C" fn(*mut ffi::sqlite3_context, c_int, *mut *mut ffi::sqlite3_value),
    >,
    _data: *mut *mut c_void,
) -> c_int {
    unsafe extern "C" fn is_true(
        context: *mut ffi::sqlite3_context,
        _: c_int,
        _: *mut *mut ffi::sqlite3_value,
    ) {
        // SAFETY: the context is valid for the length of the callback.
        unsafe { ffi::sqlite3_result_int(context, 1) }
    }
    // SAFETY: SQLite passes a C string, and a place for the function.
    unsafe {
        let operator = match CStr::from_ptr(name).to_bytes() {
            b"kimberlite_seek" => ffi::SQLITE_INDEX_CONSTRAINT_FUNCTION,
            b"kimberlite_group" => GROUP_HINT,
            _ => return 0,
        };
        *function = Some(is_true);
        operator
    }
}

/// Runs the body of a callback. Notes an error or panic and returns SQLITE_ERROR.
fn run_callback(state: &QueryState, body: impl FnOnce() -> Result<(), Error>) -> c_int {
    // A panic ends the query, so that nobody sees what it left half done.
    match catch_unwind(AssertUnwindSafe(body)) {
        Ok(Ok(())) => ffi::SQLITE_OK,
        Ok(Err(error)) => {
            state.fail(error);
            ffi::SQLITE_ERROR
        }
        Err(_panic) => {
            state.fail(Error::new(ErrorCode::Panic, "reading a table panicked"));
            ffi::SQLITE_ERROR
        }
    }
}

unsafe extern "C" fn drop_table<T: VirtualTable>(table: *mut c_void) {
    // SAFETY: the pointer came from Box::into_raw in `register`, and SQLite passes it once.
    let table = unsafe { Box::from_raw(table.cast::<T>()) };
    let _ = catch_unwind(AssertUnwindSafe(|| drop(table)));
}

#[inline(never)]
fn extended(schema: &CStr, columns: String) -> CString {
    let open = schema.to_str().unwrap_or_default().trim_end_matches(')');
    CString::new(format!("{open}{columns})")).unwrap_or_default()
}

unsafe extern "C" fn connect<T: VirtualTable>(
    db: *mut ffi::sqlite3,
    table: *mut c_void,
    _argc: c_int,
    _argv: *const *const c_char,
    out: *mut *mut ffi::sqlite3_vtab,
    _error: *mut *mut c_char,
) -> c_int {
    // SAFETY: SQLite passes the table that was registered with the module.
    let schema = extended(T::schema(), unsafe { &*table.cast::<T>() }.extra_columns());
    // SAFETY: SQLite calls this with its connection; the schema is a C string.
    let declared = unsafe { ffi::sqlite3_declare_vtab(db, schema.as_ptr()) };
    if declared != ffi::SQLITE_OK {
        return declared;
    }
    let base = ffi::sqlite3_vtab { pModule: ptr::null(), nRef: 0, zErrMsg: ptr::null_mut() };
    let object = Box::new(TableObject::<T> { base, table: table.cast() });
    // SAFETY: SQLite passes a place for the result. The base is the object's first member.
    unsafe { *out = Box::into_raw(object).cast() };
    ffi::SQLITE_OK
}

unsafe extern "C" fn disconnect<T: VirtualTable>(vtab: *mut ffi::sqlite3_vtab) -> c_int {
    // SAFETY: the pointer came from Box::into_raw in `connect`, and SQLite passes it once.
    drop(unsafe { Box::from_raw(vtab.cast::<TableObject<T>>()) });
    ffi::SQLITE_OK
}

/// The table of an object that SQLite passes.
///
/// # Safety
/// `vtab` was made by `connect::<T>` and is not disconnected yet.
unsafe fn table_of<'a, T: VirtualTable>(vtab: *mut ffi::sqlite3_vtab) -> &'a T {
    // SAFETY: see above; the module keeps the table until its last object is disconnected.
    unsafe { &*(*vtab.cast::<TableObject<T>>()).table }
}

unsafe extern "C" fn best_index<T: VirtualTable>(
    vtab: *mut ffi::sqlite3_vtab,
    info: *mut ffi::sqlite3_index_info,
) -> c_int {
    // SAFETY: SQLite passes an object of this module and what it asks.
    let (table, info) = unsafe { (table_of::<T>(vtab), &mut *info) };
    run_callback(table.state(), || {
        if info.nConstraint > MAX_CONDITIONS {
            let (what, count) = ("the number of conditions on one table", info.nConstraint as u64);
            return Err(Error::limit(what, count, MAX_CONDITIONS as u64));
        }
        table.plan(&mut PlanRequest(info));
        Ok(())
    })
}

unsafe extern "C" fn open<T: VirtualTable>(
    vtab: *mut ffi::sqlite3_vtab,
    out: *mut *mut ffi::sqlite3_vtab_cursor,
) -> c_int {
    // SAFETY: SQLite passes an object of this module.
    let table = unsafe { table_of::<T>(vtab) };
    run_callback(table.state(), || {
        let base = ffi::sqlite3_vtab_cursor { pVtab: vtab };
        let object = Box::new(CursorObject { base, cursor: table.open() });
        // SAFETY: SQLite passes a place for the result. The base is the object's first member.
        unsafe { *out = Box::into_raw(object).cast() };
        Ok(())
    })
}

unsafe extern "C" fn close<C: TableCursor>(cursor: *mut ffi::sqlite3_vtab_cursor) -> c_int {
    // SAFETY: the pointer came from Box::into_raw in `open`, and SQLite passes it once.
    let object = unsafe { Box::from_raw(cursor.cast::<CursorObject<C>>()) };
    let _ = catch_unwind(AssertUnwindSafe(|| drop(object)));
    ffi::SQLITE_OK
}

/// The cursor of an object that SQLite passes.
///
/// # Safety
/// `cursor` was made by `open` for a cursor of type C and is not closed yet, and no other reference
/// to it lives: SQLite calls one callback at a time.
unsafe fn cursor_of<'a, C: TableCursor>(cursor: *mut ffi::sqlite3_vtab_cursor) -> &'a mut C {
    // SAFETY: see above.
    unsafe { &mut (*cursor.cast::<CursorObject<C>>()).cursor }
}

unsafe extern "C" fn filter<C: TableCursor>(
    cursor: *mut ffi::sqlite3_vtab_cursor,
    plan: c_int,
    plan_text: *const c_char,
    argc: c_int,
    argv: *mut *mut ffi::sqlite3_value,
) -> c_int {
    // SAFETY: SQLite has called back with a cursor of this module and the values for this call.
    unsafe {
        let operands = Operands::new(plan_text, argc, argv);
        run_long(cursor_of::<C>(cursor), |cursor, check| cursor.filter(plan, &operands, check))
    }
}

/// Runs the body of a cursor's callback that may take long, and gives it the check whether the
/// query may continue.
///
/// # Safety
/// SQLite has called this thread back on the cursor's connection.
unsafe fn run_long<C: TableCursor>(
    cursor: &mut C,
    body: impl FnOnce(&mut C, &dyn Fn() -> bool) -> Result<(), Error>,
) -> c_int {
    // A pointer to the state, because the body borrows the cursor.
    let state: *const QueryState = cursor.state();
    // SAFETY: the state is held by the cursor through an Arc that no callback replaces.
    let state = unsafe { &*state };
    // SAFETY: SQLite has called back.
    let check = || unsafe { may_continue(state) };
    run_callback(state, || body(cursor, &check))
}

unsafe extern "C" fn next<C: TableCursor>(cursor: *mut ffi::sqlite3_vtab_cursor) -> c_int {
    // SAFETY: SQLite passes a cursor of this module.
    let cursor = unsafe { cursor_of::<C>(cursor) };
    cursor.advance();
    if !cursor.is_at_end() {
        return ffi::SQLITE_OK;
    }
    // SAFETY: SQLite has called back.
    unsafe { run_long(cursor, C::find_more) }
}

unsafe extern "C" fn at_end<C: TableCursor>(cursor: *mut ffi::sqlite3_vtab_cursor) -> c_int {
    // SAFETY: SQLite passes a cursor of this module.
    c_int::from(unsafe { cursor_of::<C>(cursor) }.is_at_end())
}

unsafe extern "C" fn row_id<C: TableCursor>(
    cursor: *mut ffi::sqlite3_vtab_cursor,
    out: *mut ffi::sqlite3_int64,
) -> c_int {
    // SAFETY: SQLite passes a cursor of this module and a place for the result.
    unsafe { *out = cursor_of::<C>(cursor).id() };
    ffi::SQLITE_OK
}

unsafe extern "C" fn column<C: TableCursor>(
    cursor: *mut ffi::sqlite3_vtab_cursor,
    context: *mut ffi::sqlite3_context,
    column: c_int,
) -> c_int {
    // SAFETY: SQLite passes a cursor of this module and a context, both for the call alone.
    let (cursor, context) = unsafe { (cursor_of::<C>(cursor), &mut *context) };
    let state: *const QueryState = cursor.state();
    // SAFETY: the state is held by the cursor through an Arc that no callback replaces.
    run_callback(unsafe { &*state }, || cursor.column(column, ColumnOutput(context)))
}
