#!/bin/sh
# The commands of docs/guides/backup.md. The tests run them in an empty directory.

printf 'listen = "127.0.0.1:0"\ndata_dir = "clinic"\n' > kimberlite.toml

# cut-begin token
umask 077
head -c 32 /dev/urandom | base64 > backup.token
kimberlite-server token --config kimberlite.toml --add --token-stdin < backup.token \
  --name backup --role admin --tenants '*'
# cut-end

kimberlite-server init --config kimberlite.toml > /dev/null
: > server.log
kimberlite-server --config kimberlite.toml > server.log 2>&1 &
server=$!
follower=
trap 'kill $follower $server 2>/dev/null || true; wait' EXIT
until grep -q '^Connect to' server.log; do
    kill -0 "$server" || { cat server.log; exit 1; }
    sleep 0.1
done
KIMBERLITE_ADDRESS=$(sed -n 's/^Kimberlite .* listens on \([0-9.:]*\).*/\1/p' server.log)
export KIMBERLITE_ADDRESS

kimberlite append visits '{"reason": "check-up"}' '{"reason": "fracture"}' --create phi \
    --token-file backup.token > /dev/null

# cut-begin backup
kimberlite backup ./clinic-backup --token-file backup.token
# cut-end

# cut-begin restore
kimberlite restore ./clinic-backup ./restored
kimberlite read visits --address embedded:./restored
# cut-end

# cut-begin expect
position=$(kimberlite backup ./clinic-backup --token-file backup.token | cut -d ' ' -f 5)
kimberlite restore ./clinic-backup ./complete --expect-position "$position"
# cut-end

# The commit time of the last event before the mistake.
before=$(kimberlite tail visits -n 1 --format ndjson --token-file backup.token |
    sed 's/.*"timestamp":"\([^"]*\)".*/\1/')

# cut-begin mistake
kimberlite append visits '{"reason": "a mistake"}' --token-file backup.token
kimberlite backup ./clinic-backup --token-file backup.token
# cut-end

# cut-begin at-time
kimberlite restore ./clinic-backup ./earlier --at-time "$before"
kimberlite read visits --address embedded:./earlier
# cut-end

: > follow.log
(
# The command replaces this subshell, so that the signal below reaches it.
kimberlite() { exec kimberlite "$@"; }
# cut-begin follow
kimberlite backup ./clinic-backup --token-file backup.token --follow
# cut-end
) > follow.log 2>&1 &
follower=$!
until grep -q '^backed up .* written$' follow.log; do
    kill -0 "$follower" || { cat follow.log; exit 1; }
    sleep 0.1
done
kill "$follower"
wait "$follower" 2>/dev/null || true
follower=
head -n 1 follow.log

# cut-begin encrypt
kimberlite key new backup.keys
kimberlite backup ./offsite --token-file backup.token --key-file backup.keys
# cut-end

# cut-begin decrypt
kimberlite restore ./offsite ./recovered --key-file backup.keys
kimberlite verify visits --address 'embedded:./recovered?key_file=backup.keys'
# cut-end

# cut-begin drill
kimberlite restore ./clinic-backup ./drill
restored=$(kimberlite verify visits --address embedded:./drill)
original=$(kimberlite verify visits --token-file backup.token)
[ "$restored" = "$original" ] && echo "both report: $restored"
rm -r ./drill
# cut-end

# cut-begin verify
kimberlite backup ./clinic-backup --token-file backup.token --verify    # update the backup, then verify it
kimberlite restore ./clinic-backup --verify                             # only verify it
# cut-end

# cut-begin renew
kimberlite backup ./offsite --token-file backup.token --key-file backup.keys --renew now --verify
kimberlite backup ./offsite --list
# cut-end

# Stop the server, and damage one byte of the first event.
kill "$server"
wait "$server"
server=
segment=clinic/segment-00000000000000000001
byte=$(LC_ALL=C grep -abo check-up "$segment" | sed -n '1s/:.*//p')
printf X | dd of="$segment" bs=1 seek="$byte" conv=notrunc 2>/dev/null

# cut-begin repair
kimberlite repair ./clinic --from ./clinic-backup
kimberlite verify visits --address embedded:./clinic
# cut-end
