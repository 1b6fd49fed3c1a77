#!/bin/sh
# The C tests of the C ABI.
#
#   tests/c/run.sh [PROFILE [MODE...]]
#
# PROFILE: Cargo's profile, by default dev. MODE:
#   header    the header alone, as C99, C23, C++17 and C++23, with every warning an error
#   symbols   the library exports what the header declares, and the tests call every bit of it
#   plain     the tests as they are, and the example
#   valgrind  under Valgrind: no error, nothing lost
#   asan      the tests compiled with AddressSanitizer and UndefinedBehaviorSanitizer
#   panic     forced panics, which the development build has functions for
# Without a mode all of them run. KIMBERLITE_LIBRARY and KIMBERLITE_SERVER are the paths of the library
# and the server; Cargo builds them otherwise. KIMBERLITE_SERVER=none skips the tests against a server.
set -eu
# Cargo names its own folders here for what it runs, which would come before each program's own.
unset LD_LIBRARY_PATH

profile=${1:-dev}
[ $# -gt 0 ] && shift
modes=${*:-header symbols plain valgrind asan panic}

here=$(cd "$(dirname "$0")" && pwd)
crate=$(cd "$here/../.." && pwd)
root=$(cd "$crate/../.." && pwd)
cargo=${CARGO:-cargo}
target=${CARGO_TARGET_DIR:-$root/target}
case $profile in
  dev) built=$target/debug ;;
  *) built=$target/$profile ;;
esac
library=${KIMBERLITE_LIBRARY:-$built/libkimberlite_ffi.so}
server=${KIMBERLITE_SERVER:-$built/kimberlite-server}
if [ -z "${KIMBERLITE_LIBRARY:-}" ] || [ -z "${KIMBERLITE_SERVER:-}" ]; then
  # The example gives dependencies the features that they have in `cargo test`.
  (cd "$root" && "$cargo" build --profile "$profile" --workspace --example test-features --lib \
    --bin kimberlite-server)
fi
[ -f "$library" ] || { echo "$library is missing; build it with: cargo xtask build" >&2; exit 1; }
built=$(cd "$(dirname "$library")" && pwd)
cc=${CC:-cc}
limit=${TEST_TIMEOUT_S:-300}

work=$(mktemp -d "${TMPDIR:-/tmp}/kimberlite-c.XXXXXX")
: >"$work/results"
server_pid=

# result ok|FAIL|skip NAME
result() { echo "$*" | tee -a "$work/results"; }
tally() { grep -c "^$1 " "$work/results" || true; }

# Its data is discarded, and a server that hangs must not keep the script waiting.
stop_server() {
  [ -n "$server_pid" ] || return 0
  kill -KILL "$server_pid" 2>/dev/null || true
  wait "$server_pid" 2>/dev/null || true
  server_pid=
  rm -rf "$work/server" "$work/port"
}

cleanup() {
  status=$?
  stop_server
  if [ "$status" -ne 0 ] && [ "$(tally FAIL)" -eq 0 ]; then result FAIL "${mode:-setup}"; fi
  echo "c: $(tally ok) passed, $(tally FAIL) failed, $(tally skip) skipped"
  rm -rf "$work"
}
trap cleanup EXIT
trap 'exit 130' INT TERM

warnings="-Wall -Wextra -Wpedantic -Werror"
sources="$here/main.c $here/harness.c $here/library.c $here/connect.c $here/nulls.c $here/data.c
  $here/attributes.c $here/cloud_events.c $here/sql.c $here/arrow.c $here/live.c $here/queue.c
  $here/process.c $here/fork.c $here/ways.c $here/append_options.c $here/consumers.c
  $here/transactions.c $here/filters.c $here/named_readers.c
  $here/acting.c $here/admin.c $here/aggregates.c $here/misuse.c"

# compile NAME COMPILER ARGUMENTS…: links a program with the library, unless an earlier mode did.
compile() {
  output=$work/$1
  shift
  [ -f "$output" ] && return
  # The warnings are a list of words.
  # shellcheck disable=SC2086
  "$@" -std=c23 -g $warnings -I"$crate" -o "$output" \
    -L"$built" -lkimberlite_ffi -lpthread -Wl,-rpath,"$built"
}

# compile_tests NAME COMPILER FLAGS…
compile_tests() {
  # shellcheck disable=SC2086
  compile "$@" -D_GNU_SOURCE $sources
}

# Runs an example within the time limit; a timeout names it.
limited() { timeout --foreground --verbose --signal=KILL "$limit" "$@"; }

start_server() {
  "$server" --listen 127.0.0.1:0 --data-dir "$work/server" --tenant 1 --dev-token abi-test-token \
    --port-file "$work/port" >"$work/server.log" 2>&1 &
  server_pid=$!
  tries=0
  while [ ! -s "$work/port" ]; do
    tries=$((tries + 1))
    if [ "$tries" -gt $((limit * 10)) ] || ! kill -0 "$server_pid" 2>/dev/null; then
      echo "the server did not start:" >&2
      cat "$work/server.log" >&2
      exit 1
    fi
    sleep 0.1
  done
}

# run NAME COMMAND…: in a folder of its own, and against a fresh server where there is one.
run() {
  name=$1
  shift
  echo "--- $name"
  mkdir -p "$work/$name"
  set -- "$@" "$work/$name"
  if [ "$server" != none ]; then
    start_server
    set -- "$@" "127.0.0.1:$(cat "$work/port")" abi-test-token
  fi
  # A pipeline has only the exit status of its last command.
  { "$@" && : >"$work/$name.ok"; } | tee -a "$work/results"
  stop_server
  [ -f "$work/$name.ok" ]
}

# Other languages' tools read the header, so it must also be valid in older standards.
header() {
  echo "--- header"
  printf '#include "kimberlite-ffi.h"\nint main(void) { return kmb_abi_version() == 0; }\n' >"$work/header.c"
  for compiler in gcc clang-22 g++ clang++-22; do
    command -v "$compiler" >/dev/null || continue
    case $compiler in
      *++*) language=c++ standards="c++17 c++23" ;;
      *) language=c standards="c99 c23" ;;
    esac
    for standard in $standards; do
      # shellcheck disable=SC2086
      "$compiler" -x $language -std="$standard" $warnings -I"$crate" -c "$work/header.c" \
        -o "$work/header.o"
      result ok "header: $standard with $compiler"
    done
  done
}

symbols() {
  echo "--- symbols"
  compile_tests abi-test "$cc"
  sed -n 's/^[A-Za-z].*[ *]\(kmb_[a-z0-9_]*\)(.*/\1/p' "$crate/kimberlite-ffi.h" | sort >"$work/declared"
  nm --dynamic --defined-only "$library" | awk '{ print $NF }' |
    grep -Ev '^kmb_(test|python)_' | sort >"$work/exported"
  nm --undefined-only "$work/abi-test" | awk '{ print $NF }' | sed 's/@.*//' | grep '^kmb_' |
    grep -v '^kmb_test_' | sort >"$work/called"
  diff "$work/declared" "$work/exported" || { echo "exports differ from the header" >&2; exit 1; }
  diff "$work/declared" "$work/called" || { echo "the tests do not call everything" >&2; exit 1; }
  readelf -d "$library" | grep -q NODELETE || { echo "the library can be unloaded" >&2; exit 1; }
  result ok "symbols: $(wc -l <"$work/declared") functions are exported, every one is called, and the library stays loaded"
}

plain() {
  compile_tests abi-test "$cc"
  run plain "$work/abi-test"
  quickstart
  guides
}

# The programs that the guides are cut from do what the guides say.
guides() {
  prints connection_pooling
  prints compliance_patterns
  prints troubleshooting
  prints attributes '^visit.created patient/7$' '^offset 0 is about patient/7$' \
    '"id":"e-1","type":"visit.ended","source":"/desk"'
  prints transactions '^the address is taken$'
  prints read_models '^account-2 0 deposited$' '^balances: 70 and 50$'
  prints consumers OFFSET_MISMATCH "2 events"
  prints cluster connected
  (
    cd "$root/test-fixtures/proofs"
    prints governance '^proven: visits patient/7$' '^denied' '^1 erased, 1 kept$' '^removed'
  )
}

# prints GUIDE PATTERN…: the example succeeds, and its output matches each pattern.
prints() {
  guide=$1
  shift
  compile "$guide" "$cc" "$root/examples/c/$guide.c"
  limited "$work/$guide" >"$work/$guide.out" 2>&1 || {
    echo "examples/c/$guide.c failed:" >&2
    cat "$work/$guide.out" >&2
    exit 1
  }
  for said; do
    grep -q "$said" "$work/$guide.out" || {
      echo "examples/c/$guide.c does not print $said:" >&2
      cat "$work/$guide.out" >&2
      exit 1
    }
  done
  result ok "example: $guide"
}

# The example works, and a call that fails is told in the library's own words.
quickstart() {
  compile quickstart "$cc" "$root/examples/c/quickstart.c"
  # It runs any number of times on one database, and adds its three events to it.
  for count in 3 6; do
    limited "$work/quickstart" "embedded:$work/quickstart-data" >"$work/quickstart.out"
    grep -q "^verify: valid=true, $count events" "$work/quickstart.out" || {
      echo "the quickstart does not find $count events:" >&2
      cat "$work/quickstart.out" >&2
      exit 1
    }
  done
  compile refuse "$cc" -D_GNU_SOURCE "$here/refuse.c"
  if limited "$work/refuse" "$work/quickstart" 2>"$work/quickstart.err"; then
    echo "the quickstart succeeded although its address refuses connections" >&2
    exit 1
  fi
  grep -q '^connect: CONNECTION_FAILED: .*127\.0\.0\.1:[0-9]' "$work/quickstart.err" || {
    echo "the quickstart does not say why it failed:" >&2
    cat "$work/quickstart.err" >&2
    exit 1
  }
  result ok "example: quickstart"
}

under_valgrind() {
  command -v valgrind >/dev/null || { result skip "valgrind: not installed"; return; }
  compile_tests abi-test "$cc"
  run valgrind env TEST_TIMEOUT_S=$((limit * 6)) \
    valgrind --quiet --error-exitcode=99 --leak-check=full --show-leak-kinds=definite,indirect \
    --errors-for-leak-kinds=definite,indirect --child-silent-after-fork=yes --fair-sched=try "$work/abi-test"
}

asan() {
  clang=$(command -v clang-22 || true)
  [ -n "$clang" ] || { result skip "asan: no clang-22"; return; }
  compile_tests abi-test-asan "$clang" -O1 -fsanitize=address,undefined -fno-sanitize-recover=all
  run asan "$work/abi-test-asan"
}

panic() {
  compile_tests abi-test "$cc"
  run panic env ONLY=panic RUST_BACKTRACE=0 "$work/abi-test"
}

for mode in $modes; do
  case $mode in
    valgrind) under_valgrind ;;
    header | symbols | plain | asan | panic) "$mode" ;;
    *) echo "unknown mode $mode" >&2; exit 2 ;;
  esac
done
