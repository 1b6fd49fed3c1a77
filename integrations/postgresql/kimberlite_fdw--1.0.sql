\echo Run CREATE EXTENSION kimberlite_fdw instead of this file. \quit

CREATE FUNCTION kimberlite_fdw_handler() RETURNS fdw_handler
    AS 'MODULE_PATHNAME' LANGUAGE C STRICT;

CREATE FUNCTION kimberlite_fdw_validator(text[], oid) RETURNS void
    AS 'MODULE_PATHNAME' LANGUAGE C STRICT;

CREATE FOREIGN DATA WRAPPER kimberlite_fdw
    HANDLER kimberlite_fdw_handler VALIDATOR kimberlite_fdw_validator;
