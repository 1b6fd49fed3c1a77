#!/bin/sh
# The commands of docs/guides/server.md. The tests run them in an empty directory.

# Waits until the server has written a line that matches $1 to the file $2.
await() {
    until grep -q "$1" "$2"; do
        kill -0 "$server" || { cat server.log; exit 1; }
        sleep 0.1
    done
}

# cut-begin configure
umask 077
cat > kimberlite.toml <<'END'
listen = ["localhost:5432"]
data_dir = "data"

[admin]
listen = ["localhost:9432"]
END
# cut-end

# The tests use free ports.
sed 's/localhost:[0-9]*/127.0.0.1:0/' kimberlite.toml > edited.toml
mv edited.toml kimberlite.toml

{
# cut-begin token
kimberlite-server token --config kimberlite.toml --add --name operator --role admin --tenants '*'
# cut-end
} > token.out
cat token.out
grep '^kmb_' token.out > operator.token

# OpenSSL's progress output varies.
{
# cut-begin tls
openssl req -x509 -newkey rsa:2048 -nodes -days 30 -keyout server.key -out server.pem -subj /CN=localhost \
  -addext subjectAltName=DNS:localhost,IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE
cat >> kimberlite.toml <<'END'

[tls]
certificate_file = "server.pem"
key_file = "server.key"
END
# cut-end
} 2> openssl.log

# cut-begin init
kimberlite-server init --config kimberlite.toml
# cut-end

{
# cut-begin start
kimberlite-server config --check kimberlite.toml
kimberlite-server --config kimberlite.toml 2> server.log &
server=$!
# cut-end
} > start.out
trap 'kill "$server"; wait "$server"' EXIT
await '^Connect to' start.out
cat start.out

# cut-begin address
export KIMBERLITE_ADDRESS=tls://localhost:5432
# cut-end
KIMBERLITE_ADDRESS=$(sed -n 's/^Connect to \([^ ]*\).*/\1/p' start.out)

# cut-begin connect
kimberlite append orders '{"order": 17}' --create non-phi --tls-ca server.pem --token-file operator.token
kimberlite query 'SELECT id, text FROM orders' --tls-ca server.pem --token-file operator.token
# cut-end

# cut-begin reload
cat >> kimberlite.toml <<'END'

[limits]
max_connections = 1000
END
kimberlite-server config --check kimberlite.toml
kill -HUP "$server"
# cut-end
await 'restart the server' server.log

# cut-begin reload-log
grep -m 1 'reloaded' server.log
grep -m 1 'restart the server' server.log
# cut-end

trap - EXIT
# cut-begin stop
kill "$server"
wait "$server" && echo stopped
# cut-end
