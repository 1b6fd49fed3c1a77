#!/bin/sh
# The commands of docs/guides/moving-tenants.md. The tests run them in an empty directory.

umask 077
head -c 32 /dev/urandom | base64 > admin.token
kimberlite key new --signing clinics.example/shared shared.key > shared.pub 2> /dev/null

# Adds the admin's token to NAME.toml.
add_token() {
    kimberlite-server token --config "$1.toml" --add --token-stdin < admin.token \
        --name admin --role admin --tenants '*' --allow-removal > /dev/null
}

# Waits until the server NAME, which was started last, has logged a line.
await() {
    until grep -q "$2" "$1.log"; do
        kill -0 $! || { cat "$1.log"; exit 1; }
        sleep 0.1
    done
}

# Starts the server of NAME.toml, and sets `address`.
servers=
trap 'kill $servers 2>/dev/null || true; wait' EXIT
serve() {
    : > "$1.log"
    kimberlite-server --config "$1.toml" > "$1.log" 2>&1 &
    servers="$servers $!"
    await "$1" '^Connect to'
    address=$(sed -n 's/^Kimberlite .* listens on \([0-9.:]*\).*/\1/p' "$1.log")
}

# The move needs the new address in advance, so this server finds a free one and holds it.
printf 'listen = "127.0.0.1:0"\nmemory = true\n' > placeholder.toml
add_token placeholder
serve placeholder
placeholder=$! north=$address

printf 'listen = "127.0.0.1:0"\ndata_dir = "shared"\ntenants = [1, 7]\n' > shared.toml
printf '[signing]\nkey_file = "shared.key"\n[removal]\nenabled = true\n' >> shared.toml
add_token shared
kimberlite-server init --config shared.toml > /dev/null
serve shared
export KIMBERLITE_ADDRESS="$address"
KIMBERLITE_TOKEN=$(cat admin.token)
export KIMBERLITE_TOKEN
kimberlite append visits '{"reason": "check-up"}' --create phi --tenant 7 > /dev/null
kimberlite holds place case-12 --stream visits --tenant 7 > /dev/null
kimberlite backup ./shared-backup > /dev/null

# cut-begin prepare
kimberlite key new --signing clinics.example/north north.key > north.pub
kimberlite sign --tenant 7 --output before-move.checkpoint
# cut-end

# cut-begin configure
cat > north.toml <<END
listen = ["$north"]
data_dir = "north"
tenants = [7]

[signing]
key_file = "north.key"

[removal]
enabled = true
END
# cut-end
add_token north
cp admin.token north.token

# cut-begin list
cat >> shared.toml <<END

[[successor]]
tenant = 7
addresses = ["$north"]
public_keys = ["$(cat north.pub)"]
END
# cut-end
kill -HUP $!
await shared reloaded

# cut-begin move
kimberlite tenants move 7 ./north --to "$north" --new-config north.toml --yes
# cut-end

kill "$placeholder"
wait "$placeholder"
serve north

# cut-begin verify
kimberlite verify --tenant 7 --address "$north" \
  --signed-checkpoint before-move.checkpoint --public-key shared.pub
# cut-end

# Whether it reports a wait depends on the speed of the compaction.
{
# cut-begin finish
kimberlite tenants finish-move 7 --new-token-file north.token --yes
# cut-end
} 2> finish.log

# cut-begin status
kimberlite tenants status 7
# cut-end

# cut-begin recover
kimberlite restore ./shared-backup ./recovered --tenant 7
kimberlite read visits --tenant 7 --address embedded:./recovered
# cut-end
