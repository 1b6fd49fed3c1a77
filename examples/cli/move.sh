#!/bin/sh
# The commands of docs/guides/moving-tenants.md. The tests run them in an empty directory.

umask 077
head -c 32 /dev/urandom | base64 > admin.token
kimberlite key new --signing clinics.example/shared shared.key > shared.pub 2> /dev/null

# Writes NAME.toml for the directory NAME, starts its server, and sets `address`.
servers=
trap 'kill $servers 2>/dev/null || true; wait' EXIT
serve() {
    printf 'listen = "127.0.0.1:0"\ndata_dir = "%s"\ntenants = %s\n' "$1" "$2" > "$1.toml"
    printf '[signing]\nkey_file = "%s.key"\n[removal]\nenabled = true\n' "$1" >> "$1.toml"
    kimberlite-server token --config "$1.toml" --add --token-stdin < admin.token \
        --name admin --role admin --tenants '*' --allow-removal > /dev/null
    : > "$1.log"
    kimberlite-server --config "$1.toml" > "$1.log" 2>&1 &
    servers="$servers $!"
    until grep -q '^Connect to' "$1.log"; do
        kill -0 $! || { cat "$1.log"; exit 1; }
        sleep 0.1
    done
    address=$(sed -n 's/^Kimberlite .* listens on \([0-9.:]*\).*/\1/p' "$1.log")
}

serve shared '[1, 7]'
export KIMBERLITE_ADDRESS="$address"
KIMBERLITE_TOKEN=$(cat admin.token)
export KIMBERLITE_TOKEN
kimberlite append visits '{"reason": "check-up"}' --create phi --tenant 7 > /dev/null
kimberlite backup ./shared-backup > /dev/null

# cut-begin prepare
kimberlite key new --signing clinics.example/north north.key > north.pub
kimberlite sign --tenant 7 --output before-move.checkpoint
# cut-end

# cut-begin move
kimberlite tenants move 7 ./north --to tls://north1.internal:5432 \
  --new-signing-key-file north.key --yes
# cut-end

serve north '[7]'
north=$address

# cut-begin verify
kimberlite verify --tenant 7 --address "$north" \
  --signed-checkpoint before-move.checkpoint --public-key shared.pub
# cut-end

# cut-begin status
kimberlite tenants status 7
# cut-end

# cut-begin recover
kimberlite restore ./shared-backup ./recovered --tenant 7
kimberlite read visits --tenant 7 --address embedded:./recovered
# cut-end
