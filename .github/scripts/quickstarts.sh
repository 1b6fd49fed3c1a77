#!/usr/bin/env bash
# Installs the packages of one platform, each with its language's own tool, and runs the quickstarts: embedded,
# and against the server of the packaged archive. It needs no Rust, and runs in Git Bash on Windows.
#
#   .github/scripts/quickstarts.sh target/packages aarch64-macos python go typescript java csharp c
set -euo pipefail
if [ $# -lt 3 ]; then
    sed -n '2,5s/^# \{0,1\}//p' "$0" >&2
    exit 2
fi

# A folder as native programs spell it, which on Windows is not the shell's way.
absolute() { (cd "$1" && { pwd -W 2>/dev/null || pwd; }); }

root=$(absolute "$(dirname "$0")/../..")
packages=$(absolute "$1")
platform=$2
shift 2
examples=$root/examples
version=$(tr -d '\r' <"$root/Cargo.toml" | sed -n 's/^version = "\(.*\)"$/\1/p')
work=$(absolute "$(mktemp -d)")
token=quickstart-token
server=
unset KIMBERLITE_LIBRARY KIMBERLITE_NODE_ADDON

clean_up() {
    if [ -n "$server" ]; then
        kill "$server" && wait "$server"
    fi
    cd "$root" && rm -rf "$work"
}
trap 'clean_up || true' EXIT

# Unpacks the archive of this name into the current folder.
unpack() {
    case $platform in
    *-windows) unzip -q "$packages/$1-$version-$platform.zip" ;;
    *) tar -xzf "$packages/$1-$version-$platform.tar.gz" ;;
    esac
}

start_server() {
    unpack kimberlite
    "./kimberlite-$version-$platform/bin/kimberlite-server" --listen 127.0.0.1:0 --data-dir data \
        --dev-token "$token" --port-file port 2>server.log &
    server=$!
    for _ in $(seq 300); do
        if [ -s port ]; then
            address=127.0.0.1:$(head -n 1 port | tr -d '\r' | sed 's/.*://')
            return
        fi
        sleep 0.1
    done
    echo "the server has not started after 30 s:" >&2
    cat server.log >&2
    exit 1
}

# Runs a quickstart on a folder, on that folder again, which must have kept its events, and on the server.
quickstart() {
    "$@" embedded:data | verified 3
    "$@" embedded:data | verified 6
    "$@" "$address" "$token" | verified 3
}

verified() {
    output=$(cat)
    echo "$output"
    if ! grep -qi "verify: valid=true, $1 events" <<<"$output"; then
        echo "the quickstart did not verify $1 events" >&2
        return 1
    fi
}

try_python() {
    python -m venv venv
    python=venv/bin/python
    [ -e "$python" ] || python=venv/Scripts/python
    "$python" -m pip install --quiet --no-index --only-binary :all: --find-links "$packages" "kimberlite==$version"
    quickstart "$python" -I -X utf8 "$examples/python/quickstart.py"
}

try_go() {
    module=github.com/kimberlitedb/kimberlite-go
    cp "$examples/go/quickstart.go" .
    GOPROXY="file:///${packages#/}/go,$(go env GOPROXY)"
    # A cache of its own: the usual one may hold an earlier build of this version.
    export GOPROXY GONOSUMDB=$module GOMODCACHE=$work/go/modules GOFLAGS=-modcacherw CGO_ENABLED=0
    case $platform in *-musl) GOFLAGS="$GOFLAGS -tags=musl" ;; esac
    go mod init clinic
    go get "$module@v$version"
    go build -o "quickstart$(go env GOEXE)" quickstart.go
    quickstart ./quickstart
}

try_typescript() {
    addon=$(node -p "process.platform + '-' + process.arch")
    case $platform in
    *-linux) addon=$addon-gnu ;;
    *-musl) addon=$addon-musl ;;
    esac
    compiler=$(node -p "require('$root/sdks/typescript/package.json').devDependencies.typescript")
    echo '{ "private": true, "type": "module" }' >package.json
    npm install --no-audit --no-fund "$packages/kimberlite-client-$version.tgz" \
        "$packages/kimberlite-client-$addon-$version.tgz" "typescript@$compiler"
    cp "$examples/typescript/quickstart.ts" .
    npx tsc --strict --module nodenext --target es2022 --lib es2022,esnext.disposable quickstart.ts
    quickstart node quickstart.js
}

try_java() {
    quickstart java --enable-native-access=ALL-UNNAMED \
        -cp "$packages/kimberlite-client-$version.jar" "$examples/java/Quickstart.java"
}

try_csharp() {
    export DOTNET_CLI_TELEMETRY_OPTOUT=1 NUGET_PACKAGES=$work/csharp/packages
    export MSBUILDDISABLENODEREUSE=1 UseSharedCompilation=false
    dotnet new console --name Clinic --output clinic --no-restore
    cp "$examples/csharp/Quickstart.cs" clinic/Program.cs
    echo "<configuration><packageSources><clear /><add key='here' value='$packages' />" \
        "</packageSources></configuration>" >nuget.config
    dotnet add clinic package Kimberlite.Client --version "$version"
    dotnet build clinic --nologo --verbosity quiet --output built
    quickstart dotnet built/Clinic.dll
}

try_c() {
    unpack kimberlite-c
    tree=$work/c/kimberlite-c-$version-$platform
    cc "$tree/quickstart.c" -I"$tree/include" -L"$tree/lib" -lkimberlite_ffi -Wl,-rpath,"$tree/lib" -o quickstart
    quickstart ./quickstart
}

try_cpp() {
    unpack kimberlite-cpp
    tree=$work/cpp/kimberlite-cpp-$version-$platform
    cp "$tree/quickstart.cpp" clinic.cpp
    cp "$root/packaging/cpp/CMakeLists.txt" .
    cmake -S . -B build -DCMAKE_PREFIX_PATH="$tree"
    cmake --build build
    quickstart build/clinic
}

cd "$work"
start_server
for language in "$@"; do
    echo "=== $language"
    if ! declare -F "try_$language" >/dev/null; then
        echo "there is no quickstart for $language; name python, go, typescript, java, csharp, c or cpp" >&2
        exit 2
    fi
    mkdir "$language"
    (
        cd "$language"
        "try_$language"
    )
done
echo "passed on $platform: $*"
