"""A read-only SQLAlchemy 2 dialect for URLs such as ``kimberlite://:TOKEN@HOST:PORT/TENANT``.

Streams are reflected as tables, and system tables such as ``_events`` as views. The execution
options ``acting_for``, ``purpose``, ``as_of`` and ``stream_results`` are passed to
``dbapi.Connection.cursor``.
"""
# ruff: noqa: D102 -- SQLAlchemy documents the methods of a dialect.

from __future__ import annotations

from datetime import date, datetime, time
from typing import TYPE_CHECKING, Any, Callable, Final

from sqlalchemy import URL, Connection, exc, types
from sqlalchemy.dialects import registry
from sqlalchemy.dialects.sqlite import base as sqlite
from sqlalchemy.dialects.sqlite.json import JSONIndexType, JSONPathType
from sqlalchemy.engine.default import DefaultDialect, DefaultExecutionContext

from kimberlite import dbapi
from kimberlite._dbapi_errors import READ_ONLY
from kimberlite._dbapi_types import TYPE_CODES
from kimberlite._generated_tables import STREAM_TABLE, SYSTEM_TABLES
from kimberlite._sqlalchemy_urls import connect_arguments
from kimberlite.errors import PermissionDeniedError, QuerySyntaxError

if TYPE_CHECKING:
    from sqlalchemy.engine.interfaces import ReflectedColumn, ReflectedPrimaryKeyConstraint

# What every server has, as it is returned without DESCRIBE.
_BASIC_COLUMNS: Final = [("id", "integer"), ("timestamp", "integer"), ("data", "blob")]
_TYPES: Final[dict[str | None, types.TypeEngine[Any]]] = {
    "TIMESTAMP": types.TIMESTAMP(timezone=True),
    "INTEGER": types.BIGINT(),
    "TEXT": types.TEXT(),
    "BLOB": types.BLOB(),
}


def _parser(parse: Callable[[str], object]) -> Callable[[Any], Any]:
    """Parses the strings of SQL's date functions; time columns arrive as datetimes already."""
    return lambda value: parse(value.replace("Z", "+00:00")) if isinstance(value, str) else value


class _DateTime(types.DateTime):
    def result_processor(self, dialect: object, coltype: object) -> Any:
        return _parser(datetime.fromisoformat)


class _Date(types.Date):
    def result_processor(self, dialect: object, coltype: object) -> Any:
        return _parser(date.fromisoformat)


class _Time(types.Time):
    def bind_processor(self, dialect: object) -> Any:
        def to_text(value: time | None) -> str | None:
            return None if value is None else value.isoformat()

        return to_text

    def result_processor(self, dialect: object, coltype: object) -> Any:
        return _parser(time.fromisoformat)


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
    statement_compiler = sqlite.SQLiteCompiler
    type_compiler_cls = sqlite.SQLiteTypeCompiler
    preparer = _Preparer
    execution_ctx_cls = _Context
    colspecs = {  # noqa: RUF012 -- SQLAlchemy declares it as an instance variable.
        types.DateTime: _DateTime,
        types.Date: _Date,
        types.Time: _Time,
        types.JSON.JSONIndexType: JSONIndexType,
        types.JSON.JSONPathType: JSONPathType,
    }
    _json_serializer = None
    _json_deserializer = None

    @classmethod
    def import_dbapi(cls) -> Any:
        return dbapi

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
        # Checking which ones the caller may read would record refusals in the audit trail.
        return list(SYSTEM_TABLES) if schema in (None, "main") else []

    def has_table(
        self, connection: Connection, table_name: str, schema: str | None = None, **kw: Any
    ) -> bool:
        if schema not in (None, "main"):
            return False
        # An inspector's cache keeps the reflection of all streams linear.
        cache: dict[object, set[bytes]] = {} if kw.get("info_cache") is None else kw["info_cache"]
        if self.name not in cache:
            # Like the database, bytes.lower folds only ASCII letters.
            names = [*self.get_table_names(connection), *SYSTEM_TABLES]
            cache[self.name] = {name.encode().lower() for name in names}
        return table_name.encode().lower() in cache[self.name]

    def get_columns(
        self, connection: Connection, table_name: str, schema: str | None = None, **kw: Any
    ) -> list[ReflectedColumn]:
        if not self.has_table(connection, table_name, schema, **kw):
            raise exc.NoSuchTableError(table_name)
        select_list, key = SYSTEM_TABLES.get(table_name.lower(), STREAM_TABLE)
        selected = ", ".join(select_list)
        table = self.identifier_preparer.quote_identifier(table_name)
        try:
            # A query with LIMIT 0 would be audited as possibly reading every subject.
            described = connection.exec_driver_sql(f"DESCRIBE SELECT {selected} FROM {table}")  # noqa: S608
            columns = [(row[0], row[1]) for row in described]
        except exc.DBAPIError as error:
            cause = getattr(error.orig, "__cause__", None)
            if not isinstance(cause, (QuerySyntaxError, PermissionDeniedError)):
                raise
            if isinstance(cause, PermissionDeniedError) or table_name.lower() in SYSTEM_TABLES:
                raise exc.UnreflectableTableError(f"cannot describe {table}: {cause}") from error
            columns = _BASIC_COLUMNS
        return [
            {
                "name": name,
                "type": _TYPES.get(TYPE_CODES.get(kind), types.NullType()),
                "nullable": name not in key,
                "default": None,
            }
            for name, kind in columns
        ]

    def get_pk_constraint(
        self, connection: Connection, table_name: str, schema: str | None = None, **kw: Any
    ) -> ReflectedPrimaryKeyConstraint:
        _, key = SYSTEM_TABLES.get(table_name.lower(), STREAM_TABLE)
        return {"name": None, "constrained_columns": list(key)}

    def get_indexes(
        self, connection: Connection, table_name: str, schema: str | None = None, **kw: Any
    ) -> list[Any]:
        return []

    get_foreign_keys = get_unique_constraints = get_check_constraints = get_indexes


# The package's entry point does this too, but only where the package is installed.
registry.register("kimberlite", __name__, "KimberliteDialect")
