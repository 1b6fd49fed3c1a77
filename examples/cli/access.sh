#!/bin/sh
# The commands of docs/guides/access-control.md. The tests run them in an empty directory.

echo 'listen = "127.0.0.1:0"' > kimberlite.toml

# cut-begin tokens
umask 077
head -c 32 /dev/urandom | base64 > monitor.token
kimberlite-server token --config kimberlite.toml --add --token-stdin < monitor.token \
  --name monitor-7 --role writer --tenants 1 --grant 'create,append@PHI:vitals/7/*'
head -c 32 /dev/urandom | base64 > auditor.token
kimberlite-server token --config kimberlite.toml --add --token-stdin < auditor.token \
  --name privacy-office --role auditor --tenants 1
# cut-end

: > server.log
kimberlite-server --config kimberlite.toml > server.log 2>&1 &
server=$!
trap 'kill "$server"; wait "$server"' EXIT
until grep -q '^Connect to' server.log; do
    kill -0 "$server" || { cat server.log; exit 1; }
    sleep 0.1
done
KIMBERLITE_ADDRESS=$(sed -n 's/^Kimberlite .* listens on \([0-9.:]*\).*/\1/p' server.log)
export KIMBERLITE_ADDRESS

# cut-begin use
kimberlite append vitals/7/pulse '{"bpm": 72}' --create phi --token-file monitor.token
kimberlite read vitals/7/pulse --token-file monitor.token || echo "exit code $?"
kimberlite query --token-file auditor.token --format csv \
  "SELECT principal, operation FROM _audit WHERE event = 'access_refused'"
# cut-end
