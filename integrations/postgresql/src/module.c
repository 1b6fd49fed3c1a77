// The entry points of the extension.

#include "kimberlite_fdw.h"

#include "access/reloptions.h"
#include "fmgr.h"

PG_MODULE_MAGIC;
PG_FUNCTION_INFO_V1(kimberlite_fdw_handler);
PG_FUNCTION_INFO_V1(kimberlite_fdw_validator);

PGDLLEXPORT void _PG_init(void);  // NOLINT: PostgreSQL chooses the name.

// This may run in the postmaster, so it must not start the library's threads.
void _PG_init(void) {  // NOLINT
  if (kmb_abi_version() != KMB_ABI_VERSION) {
    ereport(ERROR, errmsg("kimberlite_fdw needs ABI version %d, but libkimberlite_ffi has %u",
                          KMB_ABI_VERSION, kmb_abi_version()));
  }
  kfdw_define_settings();
  kfdw_register_callbacks();
  kfdw_install_join_hook();
}

// Without further callbacks, tables are read-only, and parallel workers never scan them. ANALYZE
// skips them, so pg_statistic holds no samples that an erasure would miss.
Datum kimberlite_fdw_handler(PG_FUNCTION_ARGS) {
  FdwRoutine *routine = makeNode(FdwRoutine);
  kfdw_add_planner(routine);
  kfdw_add_executor(routine);
  routine->ImportForeignSchema = kfdw_import;
  PG_RETURN_POINTER(routine);
}

Datum kimberlite_fdw_validator(PG_FUNCTION_ARGS) {
  kfdw_validate_options(untransformRelOptions(PG_GETARG_DATUM(0)), PG_GETARG_OID(1));
  PG_RETURN_VOID();
}

ErrorData *kfdw_attempt(void (*action)(void *), void *argument, bool (*is_expected)(int)) {
  MemoryContext context = CurrentMemoryContext;
  ErrorData *volatile error = NULL;
  PG_TRY();
  {
    action(argument);
  }
  PG_CATCH();
  {
    MemoryContextSwitchTo(context);
    if (!is_expected(geterrcode())) PG_RE_THROW();
    error = CopyErrorData();
    FlushErrorState();
  }
  PG_END_TRY();
  return error;
}

bool kfdw_is_data_error(int sqlstate) {
  return ERRCODE_TO_CATEGORY(sqlstate) == ERRCODE_DATA_EXCEPTION;
}
