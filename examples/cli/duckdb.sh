#!/bin/sh
# The commands of docs/guides/duckdb.md. KIMBERLITE_ADDRESS names a database with the stream orders.
set -eu

# cut-begin export
kimberlite export orders orders.parquet --skip-expired
# cut-end

kimberlite erase --subject ada --reference request-17 --yes

# cut-begin removals
kimberlite query 'SELECT * FROM _removals' --output removals.parquet
# cut-end
