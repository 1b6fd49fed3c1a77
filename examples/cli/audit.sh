#!/bin/sh
# The commands of docs/guides/audit.md. The tests run them in an empty directory.
set -eu

# Waits until the server's log has a line that matches $1.
await() {
    until grep -q "$1" server.log; do
        kill -0 "$server" || { cat server.log; exit 1; }
        sleep 0.1
    done
}

# Writes a new token to the file $1, and adds it to the configuration with the other arguments.
add_token() {
    file=$1
    shift
    head -c 32 /dev/urandom | base64 > "$file"
    kimberlite-server token --config kimberlite.toml --add --token-stdin "$@" < "$file" > token.log 2>&1 ||
        { cat token.log; exit 1; }
}

umask 077
printf 'listen = "127.0.0.1:0"\n\n[removal]\nenabled = true\n' > kimberlite.toml
add_token stolen.token --name billing --role reader --tenants 1
add_token billing.token --name billing --role reader --tenants 1 --again
add_token ward.token --name ward --role writer --tenants 1
add_token auditor.token --name privacy-office --role auditor --tenants 1
add_token admin.token --name operator --role admin --tenants '*' --allow-removal

kimberlite-server init --config kimberlite.toml > /dev/null
: > server.log
kimberlite-server --config kimberlite.toml --no-auto-reload >> server.log 2>&1 &
server=$!
trap 'kill "$server"; wait "$server"' EXIT
await '^Connect to'
KIMBERLITE_ADDRESS=$(sed -n 's/^Kimberlite .* listens on \([0-9.:]*\).*/\1/p' server.log)
export KIMBERLITE_ADDRESS

# cut-begin data
export KIMBERLITE_TOKEN="$(cat ward.token)"
kimberlite append visits '{"reason": "asthma"}' --create phi --subject patient/7 --type visit.closed --quiet \
  --acting-for dr-lee --purpose treatment
kimberlite append visits '{"reason": "fracture"}' --subject patient/9 --type visit.closed --quiet
kimberlite append visits '{"reason": "migraine"}' --subject patient/5 --type visit.closed --quiet
kimberlite read visits --subject patient/7 --acting-for dr-lee --purpose treatment > chart.txt
kimberlite query 'SELECT text FROM visits WHERE subject = ?' --param patient/7 --token-file billing.token > bill.txt
export KIMBERLITE_TOKEN="$(cat auditor.token)"
# cut-end

# cut-begin subject
kimberlite audit --subject patient/7
# cut-end

# cut-begin period
kimberlite audit --subject patient/7 --since 30d --output patient-7.csv
# cut-end

# cut-begin misspelled
kimberlite audit --subject Patient/7 --format csv || echo "exit code $?"
# cut-end

kimberlite read visits --from 1 --limit 1 --token-file stolen.token > /dev/null
kimberlite query 'SELECT text FROM visits WHERE subject = ?' --param patient/5 --token-file stolen.token > /dev/null

# The guide's reader deletes the section in an editor, and waits two seconds for the reload.
name_line=$(grep -n -m 1 '^name = "billing"' kimberlite.toml | cut -d : -f 1)
sed "$((name_line - 1)),/^\$/d" kimberlite.toml > edited.toml
mv edited.toml kimberlite.toml
kill -HUP "$server"
await 'reloaded tokens'

# cut-begin revoke
kimberlite streams list --token-file stolen.token || echo "exit code $?"
# cut-end

# The record of a revocation can follow the reload.
fingerprint=
until [ -n "$fingerprint" ]; do
    kill -0 "$server"
    fingerprint=$(kimberlite query --format csv "SELECT fingerprint FROM _audit WHERE event = 'token_removed'" |
        sed 1d | tr -d '\r')
done

# cut-begin fingerprint
kimberlite query "SELECT event, fingerprint FROM _audit WHERE token = 'billing' ORDER BY id"
# cut-end

# cut-begin subjects
kimberlite audit --fingerprint "$fingerprint"
# cut-end

# cut-begin addresses
kimberlite query 'SELECT DISTINCT peer FROM _audit WHERE fingerprint = ? AND peer IS NOT NULL' \
  --param "text:$fingerprint"
# cut-end

# cut-begin report
kimberlite audit --fingerprint "$fingerprint" --details --output breach.csv
cat breach.csv
# cut-end

# cut-begin wrote
kimberlite query --token-file ward.token --param patient/7 \
  'SELECT stream, id, type, written_by, acting_for, purpose FROM _events WHERE subject = ? ORDER BY position, stream, id'
# cut-end

# cut-begin erased
kimberlite erase --subject patient/9 --reference request-81 --yes --token-file admin.token > request-81.txt
kimberlite audit --fingerprint "$fingerprint" --format csv
# cut-end

# cut-begin restored
kimberlite backup ./offsite --token-file admin.token > backup.txt
kimberlite restore ./offsite ./restored > restore.txt
kimberlite audit --subject patient/5 --format csv --address embedded:./restored
# cut-end

# cut-begin changes
kimberlite query "SELECT principal, data ->> 'reference' AS reference FROM _audit WHERE event = 'erasure_completed'"
# cut-end

# cut-begin verify
kimberlite verify _audit
# cut-end
