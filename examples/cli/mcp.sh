#!/bin/sh
# The commands of docs/guides/mcp.md. The tests run them in an empty directory.

echo 'listen = "127.0.0.1:0"' > kimberlite.toml

# cut-begin token
umask 077
head -c 32 /dev/urandom | base64 > assistant.token
kimberlite-server token --config kimberlite.toml --add --token-stdin < assistant.token \
  --name assistant --role reader --tenants 1 --grant 'read@NonPHI,Deidentified:*'
# cut-end

kimberlite-server init --config kimberlite.toml > /dev/null
: > server.log
kimberlite-server --config kimberlite.toml >> server.log 2>&1 &
server=$!
trap 'kill "$server"; wait "$server"' EXIT
until grep -q '^Connect to' server.log; do
    kill -0 "$server" || { cat server.log; exit 1; }
    sleep 0.1
done
KIMBERLITE_ADDRESS=$(sed -n 's/^Kimberlite .* listens on \([0-9.:]*\).*/\1/p' server.log)
export KIMBERLITE_ADDRESS

# cut-begin check
echo '{"jsonrpc": "2.0", "id": 1, "method": "ping"}' |
  kimberlite mcp --token-file assistant.token --acting-for dr-lee
# cut-end
