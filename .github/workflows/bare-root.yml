# The README's commands on a machine with nothing that an earlier run left behind.
name: bare-root

on:
  schedule:
    - cron: "23 2 * * 6"
  workflow_dispatch:
  pull_request:
    paths: [".ci/**", ".github/workflows/bare-root.yml", "xtask/src/needs.rs", "xtask/src/test/setup.rs"]

permissions:
  contents: read

concurrency:
  group: bare-root-${{ github.ref }}
  cancel-in-progress: true

jobs:
  commands:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { command: quickstart, user: builder }
          - { command: test, user: builder }
          - { command: package c go cli system, user: root }
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v7
        with:
          # Some checks take the last release from the history.
          fetch-depth: 0
      - name: Make room for the builds
        run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup
      - uses: actions/setup-go@v7
        with:
          go-version: stable
          cache: false
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends debootstrap
      # sudo would look for Rust and Go in folders of its own.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" BARE_USER=${{ matrix.user }} .ci/bare-root cargo xtask ${{ matrix.command }}
