#!/bin/sh
# The commands of docs/guides/migration.md. The tests run them in an empty directory, with an empty
# PostgreSQL database in DATABASE_URL.

exec 2>&1

# The old system: the columns of Emmett's two tables, and the application's holds and erasures.
psql "$DATABASE_URL" --quiet -v ON_ERROR_STOP=1 <<'END'
CREATE TABLE emt_streams (
    stream_id text, stream_position bigint, partition text DEFAULT 'emt:default', stream_type text,
    stream_metadata jsonb DEFAULT '{}', is_archived boolean DEFAULT false,
    PRIMARY KEY (stream_id, partition, is_archived));
CREATE TABLE emt_messages (
    stream_position bigint, global_position bigserial, transaction_id xid8, created timestamptz,
    is_archived boolean DEFAULT false, message_kind varchar(1) DEFAULT 'E', stream_id text,
    partition text DEFAULT 'emt:default', message_schema_version text DEFAULT '1', message_id text,
    message_type text, message_data jsonb, message_metadata jsonb,
    PRIMARY KEY (stream_id, stream_position, partition, is_archived));
CREATE TABLE legal_holds (name text, stream_id text);
CREATE TABLE erasures (reference text, stream_id text);

CREATE PROCEDURE record(at timestamptz, stream text, type text, data jsonb, request text)
BEGIN ATOMIC
    INSERT INTO emt_streams (stream_id, stream_position, stream_type)
    VALUES (stream, 1, split_part(stream, '-', 1))
    ON CONFLICT (stream_id, partition, is_archived)
    DO UPDATE SET stream_position = emt_streams.stream_position + 1;
    INSERT INTO emt_messages (stream_position, transaction_id, created, stream_id, message_id,
                              message_type, message_data, message_metadata)
    SELECT stream_position, pg_current_xact_id(), at, stream, gen_random_uuid(), type, data,
           jsonb_build_object('requestId', request)
    FROM emt_streams WHERE stream_id = stream;
END;

CALL record('2015-03-01 09:00Z', 'customer-3', 'Registered', '{"name": "Doe, \"J\""}', 'r1');
CALL record('2015-03-02 10:00Z', 'account-1', 'Deposited', '{"cents": 50000}', 'r2');
CALL record('2019-07-15 12:00:01Z', 'account-2', 'Deposited', '{"cents": 7000}', 'r3');
CALL record('2019-07-15 12:00:00.8Z', 'account-3', 'Deposited', '{"cents": 900}', 'r4');
CALL record('2024-05-06 08:30Z', 'account-1', 'Withdrawn', '{"cents": 12000}', 'r5');
CALL record('2024-05-06 08:30Z', 'account-2', 'Deposited', '{"cents": 12000}', 'r5');
INSERT INTO legal_holds VALUES ('case-12', 'account-2');
INSERT INTO erasures VALUES ('request-81', 'customer-3');
END

# cut-begin configure
umask 077
kimberlite key new data.keys > /dev/null
kimberlite key new --signing bank.example/db sign.key > sign.pub
cat > kimberlite.toml <<'END'
listen = ["localhost:5432"]
data_dir = "data"

[encryption]
key_file = "data.keys"

[signing]
key_file = "sign.key"

[removal]
enabled = true
END
head -c 32 /dev/urandom | base64 > admin.token
kimberlite-server token --config kimberlite.toml --add --token-stdin < admin.token \
    --name operator --role admin --tenants 1 > /dev/null
# cut-end

# The tests use a free port.
sed 's/localhost:5432/127.0.0.1:0/' kimberlite.toml > edited.toml
mv edited.toml kimberlite.toml

# cut-begin export
newest_position() {
    psql "$DATABASE_URL" --quiet --no-align --tuples-only --single-transaction \
        -c 'LOCK TABLE emt_messages IN SHARE MODE' \
        -c 'SELECT max(global_position) FROM emt_messages'
}
export_events() {
    psql "$DATABASE_URL" --quiet -c "COPY (
        SELECT stream_type, stream_id, message_type, message_id, message_data, message_metadata,
               message_metadata ->> 'requestId' AS request_id, created
        FROM emt_messages JOIN emt_streams USING (stream_id, partition, is_archived)
        WHERE message_kind = 'E' AND global_position > $1 AND global_position <= $2
        ORDER BY global_position
    ) TO STDOUT (FORMAT csv, HEADER)"
}
copied=$(newest_position)
export_events 0 "$copied" > history.csv
# cut-end

# cut-begin check
migrate() {
    kimberlite migrate import "$@" --config kimberlite.toml --create non-phi \
        --stream-from stream_type --subject-from stream_id --type-from message_type \
        --event-id-from message_id --data-from message_data --metadata-from message_metadata \
        --request-id-from request_id --aggregate subject --commit-time-from created
}
migrate history.csv --dry-run || echo "exit code $?"
# cut-end

# cut-begin import
migrate history.csv --time-tolerance 5s
# cut-end

# The old system has continued meanwhile.
psql "$DATABASE_URL" --quiet \
    -c "CALL record('2025-02-03 16:00Z', 'account-1', 'Withdrawn', '{\"cents\": 500}', 'r6')"

# cut-begin seal
export_events "$copied" "$(newest_position)" > rest.csv
migrate rest.csv --time-tolerance 5s
kimberlite migrate seal --config kimberlite.toml
# cut-end

# cut-begin compare
export KIMBERLITE_ADDRESS='embedded:data?key_file=data.keys&signing_key_file=sign.key&allow_removal=true'
psql "$DATABASE_URL" --csv -c "
    SELECT stream_id AS subject, count(*) AS events,
           sum((message_data ->> 'cents')::bigint
               * CASE message_type WHEN 'Withdrawn' THEN -1 ELSE 1 END) AS cents
    FROM emt_messages WHERE message_kind = 'E' GROUP BY 1" | sort > old.csv
kimberlite query --format csv "
    SELECT subject, count(*) AS events,
           sum(CAST(data ->> '\$.cents' AS INTEGER)
               * CASE type WHEN 'Withdrawn' THEN -1 ELSE 1 END) AS cents
    FROM _events GROUP BY 1" | tr -d '\r' | sort > new.csv
diff old.csv new.csv && echo 'counts and balances agree'
# cut-end

# cut-begin repeat
psql "$DATABASE_URL" --no-align --tuples-only -c 'SELECT name, stream_id FROM legal_holds' |
    while IFS='|' read -r name subject; do
        kimberlite holds place "$name" --subject "$subject"
    done
psql "$DATABASE_URL" --no-align --tuples-only -c 'SELECT reference, stream_id FROM erasures' |
    while IFS='|' read -r reference subject; do
        kimberlite erase --subject "$subject" --reference "$reference" --yes --now >> erasures.log
    done
kimberlite query --format csv 'SELECT reference, state FROM _erasures'
# cut-end

# cut-begin policy
kimberlite policies set --stream account --expire-after 5y --summary-types PeriodClosed --yes
kimberlite expire --dry-run
# cut-end

: > server.log
# cut-begin serve
kimberlite-server --config kimberlite.toml > server.log 2>&1 &
export KIMBERLITE_ADDRESS=localhost:5432 KIMBERLITE_TOKEN="$(cat admin.token)"
# cut-end
server=$!
trap 'kill "$server"; wait "$server"' EXIT
until grep -q '^Connect to' server.log; do
    kill -0 "$server" || { cat server.log; exit 1; }
    sleep 0.1
done
KIMBERLITE_ADDRESS=$(sed -n 's/^Kimberlite .* listens on \([0-9.:]*\).*/\1/p' server.log)

# cut-begin statement
kimberlite query --format csv --at-time 2024-12-31T23:59:59Z \
    "SELECT type, data ->> '\$.cents' AS cents FROM account WHERE subject = 'account-1'"
# cut-end

# cut-begin verify
kimberlite sign --output first.checkpoint
kimberlite verify --signed-checkpoint first.checkpoint --public-key sign.pub
# cut-end
