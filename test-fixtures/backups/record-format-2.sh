#!/bin/sh
# Records format-2 from format-1: a compressed generation, and one with the backup tests' key 1.
set -eu
cd "$(dirname "$0")"
scratch=$(mktemp -d)
trap 'rm -r "$scratch"' EXIT
part=1f4e9a07c35b8d21
echo "$part$part$part$part" >"$scratch/keys"
kimberlite restore format-1 "$scratch/db"
kimberlite backup format-2 --address "embedded:$scratch/db" --plaintext
kimberlite backup format-2 --address "embedded:$scratch/db" --key-file "$scratch/keys" --verify
