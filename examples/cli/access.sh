#!/bin/sh
# The commands of docs/guides/access-control.md. The tests run them in an empty directory.

# Waits until the server's log has $2 lines that match $1.
await() {
    until [ "$(grep -c "$1" server.log)" -ge "$2" ]; do
        kill -0 "$server" || { cat server.log; exit 1; }
        sleep 0.1
    done
}

# The guide's reader waits two seconds instead.
reloads=0
reload() {
    kill -HUP "$server"
    reloads=$((reloads + 1))
    await 'reloaded tokens' "$reloads"
}

# Applies a sed script to the configuration, where the guide's reader uses an editor.
edit() {
    sed "$1" kimberlite.toml > edited.toml
    mv edited.toml kimberlite.toml
    reload
}

# Deletes the first section of the token named $1.
delete_token() {
    name_line=$(grep -n -m 1 "^name = \"$1\"" kimberlite.toml | cut -d : -f 1)
    edit "$((name_line - 1)),/^\$/d"
}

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

kimberlite-server init --config kimberlite.toml > /dev/null
: > server.log
kimberlite-server --config kimberlite.toml --no-auto-reload >> server.log 2>&1 &
server=$!
trap 'kill "$server"; wait "$server"' EXIT
await '^Connect to' 1
KIMBERLITE_ADDRESS=$(sed -n 's/^Kimberlite .* listens on \([0-9.:]*\).*/\1/p' server.log)
export KIMBERLITE_ADDRESS

# cut-begin use
kimberlite append vitals/7/pulse '{"bpm": 72}' --create phi --token-file monitor.token
# cut-end

# cut-begin denied
kimberlite read vitals/7/pulse --token-file monitor.token || echo "exit code $?"
# cut-end

# cut-begin denials
kimberlite query --token-file auditor.token --format csv \
  "SELECT principal, operation FROM _audit WHERE event = 'access_refused'"
# cut-end

# cut-begin explain
kimberlite-server explain-token --config kimberlite.toml < monitor.token
# cut-end

# cut-begin rotate
head -c 32 /dev/urandom | base64 > new.token
kimberlite-server token --config kimberlite.toml --add --again --token-stdin < new.token \
  --name monitor-7 --role writer --tenants 1 --grant 'create,append@PHI:vitals/7/*'
# cut-end
reload

# cut-begin switch
mv new.token monitor.token
kimberlite append vitals/7/pulse '{"bpm": 75}' --token-file monitor.token
# cut-end
delete_token monitor-7

# cut-begin expires
head -c 32 /dev/urandom | base64 > study.token
kimberlite-server token --config kimberlite.toml --add --token-stdin < study.token \
  --name study --role reader --tenants 1 --grant 'read@Deidentified:*' --expires 2099-01-31
# cut-end
edit 's/2099-01-31/2020-01-31/'

# cut-begin expired
kimberlite streams list --token-file study.token || echo "exit code $?"
# cut-end

delete_token monitor-7
# cut-begin revoke
kimberlite-server config --check kimberlite.toml
kimberlite append vitals/7/pulse '{"bpm": 71}' --token-file monitor.token || echo "exit code $?"
# cut-end
