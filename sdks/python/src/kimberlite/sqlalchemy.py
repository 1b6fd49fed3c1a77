"""A read-only SQLAlchemy 2 dialect for URLs such as ``kimberlite://:TOKEN@HOST:PORT/TENANT``.

Streams are reflected as tables, and saved views and system tables as views. The execution
options ``acting_for``, ``purpose``, ``as_of`` and ``stream_results`` are passed to
``dbapi.Connection.cursor``.
"""
# ruff: noqa: D102 -- SQLAlchemy documents the methods of a dialect.

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from sqlalchemy import URL, Connection, Engine, event, exc, types
from sqlalchemy.dialects import registry
from sqlalchemy.dialects.sqlite import base as sqlite
from sqlalchemy.engine.default import DefaultDialect, DefaultExecutionContext

from kimberlite import dbapi
from kimberlite._dbapi_errors import READ_ONLY
from kimberlite._dbapi_types import decimal_size
from kimberlite._forks import this_process
from kimberlite._generated_tables import STREAM_TABLE, SYSTEM_TABLES
from kimberlite._sqlalchemy_compiler import KimberliteCompiler
from kimberlite._sqlalchemy_types import IMPLEMENTATIONS, REFLECTED
from kimberlite._sqlalchemy_urls import connect_arguments
from kimberlite.errors import PermissionDeniedError, QuerySyntaxError

if TYPE_CHECKING:
    from sqlalchemy.engine.interfaces import ReflectedColumn, ReflectedPrimaryKeyConstraint


def _folded(name: str) -> bytes:
    # Like the database, bytes.lower folds only ASCII letters.
    return name.encode().lower()


def _cache(options: dict[str, Any]) -> dict[object, Any]:
    """Returns the inspector's cache, which keeps the reflection of all streams linear."""
    return {} if options.get("info_cache") is None else options["info_cache"]


def _pairs(connection: Connection, sql: str) -> list[tuple[str, str]]:
    """Runs a query about the schema."""
    try:
        return [(row[0], row[1]) for row in connection.exec_driver_sql(sql)]
    except exc.DBAPIError as error:
        cause = getattr(error.orig, "__cause__", None)
        if isinstance(cause, (PermissionDeniedError, QuerySyntaxError)):
            raise exc.UnreflectableTableError(f"cannot describe the table: {cause}") from error
        raise


def _views(connection: Connection, options: dict[str, Any]) -> dict[bytes, tuple[str, str]]:
    """Returns the name and statement of each saved view, by its folded name."""
    cache = _cache(options)
    if "views" not in cache:
        rows = _pairs(connection, "SELECT name, sql FROM _views ORDER BY name")
        cache["views"] = {_folded(row[0]): row for row in rows}
    views: dict[bytes, tuple[str, str]] = cache["views"]
    return views


def _layout(
    connection: Connection, table: str, options: dict[str, Any]
) -> tuple[list[str], list[str]]:
    """Returns the select list with all of a table's columns, and its primary key."""
    if _folded(table) in _views(connection, options):
        return ["*"], []
    return SYSTEM_TABLES.get(table.lower(), STREAM_TABLE)


def _describe(connection: Connection, table: str, select_list: list[str]) -> list[tuple[str, str]]:
    """Returns the names and types of columns."""
    # A query with LIMIT 0 would be audited as possibly reading every subject.
    sql = f"DESCRIBE SELECT {', '.join(select_list)} FROM {table}"  # noqa: S608
    return _pairs(connection, sql)


class _Preparer(sqlite.SQLiteIdentifierPreparer):
    reserved_words = sqlite.SQLiteIdentifierPreparer.reserved_words | {
        "nothing",
        "returning",
        "with",
    }


class _Context(DefaultExecutionContext):
    def create_default_cursor(self) -> Any:
        if self.isddl or self.is_crud:
            raise dbapi.NotSupportedError(READ_ONLY)
        names = "acting_for", "purpose", "as_of", "stream_results"
        options = {name: self.execution_options.get(name) for name in names}
        return self._dbapi_connection.cursor(**options)

    def create_server_side_cursor(self) -> Any:
        return self.create_default_cursor()


def _reject_inherited(connection: Any, _record: object, _proxy: object) -> None:
    """Makes the pool of a forked child replace the parent's connections."""
    this_process()
    if getattr(connection, "_is_inherited", False):
        raise exc.DisconnectionError("the connection belongs to the parent process")


class KimberliteDialect(DefaultDialect):
    """Compiles queries as for SQLite, without inheriting that dialect's use of its catalog."""

    name = "kimberlite"
    driver = "dbapi"
    default_paramstyle = "qmark"
    supports_statement_cache = True
    supports_server_side_cursors = True
    supports_cast = True
    returns_native_bytes = True
    tuple_in_values = True
    statement_compiler = KimberliteCompiler
    type_compiler_cls = sqlite.SQLiteTypeCompiler
    preparer = _Preparer
    execution_ctx_cls = _Context
    colspecs = IMPLEMENTATIONS
    _json_serializer = None
    _json_deserializer = None

    @classmethod
    def import_dbapi(cls) -> Any:
        return dbapi

    @classmethod
    def engine_created(cls, engine: Engine) -> None:
        event.listen(engine, "checkout", _reject_inherited)

    def create_connect_args(self, url: URL) -> tuple[list[str], dict[str, Any]]:
        return [], connect_arguments(url)

    def is_disconnect(self, e: Exception, connection: Any, cursor: object) -> bool:
        # The client reconnects by itself, so only closing makes a connection unusable.
        return isinstance(e, dbapi.InterfaceError) and getattr(connection, "closed", True)

    def do_ping(self, dbapi_connection: Any) -> bool:
        # The pool knows no person, so a token with require_actor would have its query refused.
        return not dbapi_connection.closed

    def get_isolation_level_values(self, dbapi_conn: object) -> list[Any]:
        return ["AUTOCOMMIT", "READ COMMITTED"]

    def get_isolation_level(self, dbapi_connection: object) -> Any:
        return "READ COMMITTED"

    def set_isolation_level(self, dbapi_connection: object, level: str) -> None:
        """Has no effect, because both levels are the same without writes."""

    def get_schema_names(self, connection: Connection, **kw: Any) -> list[str]:
        return ["main"]

    def _get_default_schema_name(self, connection: Connection) -> str:
        return "main"

    def get_table_names(
        self, connection: Connection, schema: str | None = None, **kw: Any
    ) -> list[str]:
        sql = "SELECT name FROM _streams ORDER BY name"
        return list(connection.exec_driver_sql(sql).scalars()) if schema in (None, "main") else []

    def get_view_names(
        self, connection: Connection, schema: str | None = None, **kw: Any
    ) -> list[str]:
        if schema not in (None, "main"):
            return []
        # Checking which system tables the caller may read would record refusals in the audit trail.
        return [*(name for name, _ in _views(connection, kw).values()), *SYSTEM_TABLES]

    def get_view_definition(
        self, connection: Connection, view_name: str, schema: str | None = None, **kw: Any
    ) -> str:
        view = _views(connection, kw).get(_folded(view_name))
        if view is None or schema not in (None, "main"):
            raise exc.NoSuchTableError(view_name)
        return view[1]

    def has_table(
        self, connection: Connection, table_name: str, schema: str | None = None, **kw: Any
    ) -> bool:
        if schema not in (None, "main"):
            return False
        cache = _cache(kw)
        if "names" not in cache:
            names = self.get_table_names(connection) + self.get_view_names(connection, **kw)
            cache["names"] = set(map(_folded, names))
        return _folded(table_name) in cache["names"]

    def get_columns(
        self, connection: Connection, table_name: str, schema: str | None = None, **kw: Any
    ) -> list[ReflectedColumn]:
        if not self.has_table(connection, table_name, schema, **kw):
            raise exc.NoSuchTableError(table_name)
        select_list, key = _layout(connection, table_name, kw)
        table = self.identifier_preparer.quote_identifier(table_name)
        columns = _describe(connection, table, select_list)
        return [
            {
                "name": name,
                "type": types.DECIMAL(*size)
                if (size := decimal_size(kind))
                else REFLECTED.get(kind, types.NullType()),
                "nullable": name not in key,
                "default": None,
            }
            for name, kind in columns
        ]

    def get_pk_constraint(
        self, connection: Connection, table_name: str, schema: str | None = None, **kw: Any
    ) -> ReflectedPrimaryKeyConstraint:
        _, key = _layout(connection, table_name, kw)
        return {"name": None, "constrained_columns": list(key)}

    def get_indexes(
        self, connection: Connection, table_name: str, schema: str | None = None, **kw: Any
    ) -> list[Any]:
        return []

    get_foreign_keys = get_unique_constraints = get_check_constraints = get_indexes


# The package's entry point does this too, but only where the package is installed.
registry.register("kimberlite", __name__, "KimberliteDialect")
