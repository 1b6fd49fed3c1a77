# Builds every package on one Linux machine, then installs and tests it on each platform.
# release.yml publishes these same files.
name: build-ffi

on:
  push:
    branches: [main]
  pull_request:
    paths:
      - ".github/scripts/**"
      - ".github/workflows/build-ffi.yml"
      - "Cargo.lock"
      - "crates/kimberlite-crypto/**"
      - "crates/kimberlite-ffi/**"
      - "crates/kimberlite-log/**"
      - "crates/kimberlite-sql/**"
      - "crates/kimberlite-value/**"
      - "packaging/**"
      - "xtask/src/cross.rs"
      - "xtask/packaging/**"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: build-ffi-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  CARGO_TERM_COLOR: always
  RUST_BACKTRACE: "1"

defaults:
  run:
    shell: bash

jobs:
  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v7
      - name: Make room for the builds
        run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup
      - uses: ./.github/actions/toolchains
      # xtask adds the targets of packaging/targets.toml.
      - run: rustup target add wasm32-unknown-unknown
      - run: cargo xtask package --all-targets
      - run: cargo xtask release --dry-run
      - name: Leave out the folders that the packages were made from
        working-directory: target/packages
        run: |
          mkdir ../upload
          cut -c 67- SHA256SUMS | xargs cp --parents --target-directory ../upload SHA256SUMS
          # A release rejects any package without its profile note.
          cp --recursive profiles ../upload
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/upload
          if-no-files-found: error

  quickstarts:
    needs: package
    strategy:
      fail-fast: false
      matrix:
        # The platforms have the names that packaging/targets.toml gives them for Java.
        include:
          - { os: ubuntu-24.04, platform: x86_64-linux, more: c cpp }
          - { os: ubuntu-24.04-arm, platform: aarch64-linux, more: c cpp }
          - { os: macos-15-intel, platform: x86_64-macos, more: c cpp }
          - { os: macos-15, platform: aarch64-macos, more: c cpp }
          - { os: windows-2025, platform: x86_64-windows }
          - { os: windows-11-arm, platform: aarch64-windows }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - name: Keep the line endings of the script
        run: git config --global core.autocrlf false
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: packages
          path: target/packages
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - uses: actions/setup-go@v7
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - uses: actions/setup-java@v6
        with:
          # It has a JDK for all six platforms.
          distribution: microsoft
          java-version: "25"
      - uses: actions/setup-dotnet@v6
        with:
          dotnet-version: "10.0.x"
      - run: python -m pip install "cmake==4.4.*"
      - run: >-
          .github/scripts/quickstarts.sh target/packages ${{ matrix.platform }}
          python go typescript java csharp ${{ matrix.more }}

  alpine:
    needs: package
    strategy:
      fail-fast: false
      matrix:
        include:
          - { os: ubuntu-24.04, platform: x86_64-linux-musl }
          - { os: ubuntu-24.04-arm, platform: aarch64-linux-musl }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: packages
          path: target/packages
      # Not as the job's container, because actions do not run in Alpine on arm64.
      - run: >-
          docker run --rm --volume "$PWD:/project" --workdir /project alpine:edge sh -c
          'apk add bash go nodejs-current npm openjdk25-jdk python3 &&
          .github/scripts/quickstarts.sh target/packages ${{ matrix.platform }} python go typescript java'

  # Syncs, locks and renames are written for each system, and an emulator does not have its file system.
  storage:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04-arm, macos-15-intel, macos-15, windows-2025, windows-11-arm]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    steps:
      - name: Keep the line endings of the fixtures
        run: git config --global core.autocrlf false
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: cargo test --locked --no-fail-fast --package kimberlite-log --package kimberlite-sql --package kimberlite-engine
      # Wake-up descriptors and the pinning of the library are also written for each system.
      - if: ${{ !cancelled() }}
        run: cargo test --locked --no-fail-fast --package kimberlite-ffi
