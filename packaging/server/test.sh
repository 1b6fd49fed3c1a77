#!/bin/sh
# Takes the programs of an unpacked package through the first steps of an administrator, with a copy of
# the service's configuration, in a folder of its own: test.sh PROGRAMS CONFIGURATION
set -eu

programs=$1
PATH="$(cd "$1" && pwd):/usr/bin:/bin"
work=$(mktemp -d "${TMPDIR:-/tmp}/kimberlite-service.XXXXXX")
pid=
end() {
  [ -z "$pid" ] || kill "$pid" 2>/dev/null || :
  rm -rf "$work"
}
trap end EXIT
fail() {
  echo "$*" >&2
  exit 1
}
[ -s "$1/../share/kimberlite/console/index.html" ] || fail "the console is missing"
cp "$2" "$work/kimberlite.toml"
cd "$work"
unset KIMBERLITE_ADDRESS KIMBERLITE_TENANT KIMBERLITE_TOKEN

kimberlite-server token --name operator --role admin --tenants '*' --config kimberlite.toml --add >token.txt
KIMBERLITE_TOKEN=$(grep '^kmb_' token.txt)
set -- --config kimberlite.toml --listen 127.0.0.1:0 --data-dir data --database-marker marker
# Fails unless the command is rejected with these words.
rejected() {
  words=$1
  shift
  if timeout 60 kimberlite-server "$@" >rejected.txt 2>&1 || ! grep -q "$words" rejected.txt; then
    fail "kimberlite-server $* was not rejected with '$words': $(cat rejected.txt)"
  fi
}
rejected 'kimberlite-server init' "$@"
kimberlite-server init "$@"
kimberlite-server "$@" --port-file port >server.txt 2>&1 &
pid=$!
tries=0
until [ -s port ]; do
  tries=$((tries + 1))
  if [ "$tries" -gt 600 ] || ! kill -0 "$pid" 2>/dev/null; then
    fail "the server does not start: $(cat server.txt)"
  fi
  sleep 0.1
done
KIMBERLITE_ADDRESS="127.0.0.1:$(cat port)"
export KIMBERLITE_ADDRESS KIMBERLITE_TOKEN

kimberlite append kept packaged --create phi
# What the unit sends for `systemctl reload`.
kill -HUP "$pid"
[ "$(kimberlite read kept --format lines)" = packaged ] || fail "the event that was appended is not read"
kill "$pid"
wait "$pid" || fail "the server ended with $?: $(cat server.txt)"
pid=
mv data unmounted
rejected 'is gone' "$@"
rejected 'is gone' init "$@"
echo "the programs of $programs work"
