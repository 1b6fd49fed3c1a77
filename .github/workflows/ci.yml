# The same commands as on a developer's machine: what fails here fails there too. On a hosted
# runner, --install installs the system packages that a part needs with sudo.
name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

env:
  CARGO_TERM_COLOR: always
  RUST_BACKTRACE: "1"

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        # The numbered jobs share the long parts.
        share: [gate, 0, 1, 2]
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    env:
      # The folder that the cache keeps.
      CARGO_TARGET_DIR: ${{ github.workspace }}/target
    steps:
      - uses: actions/checkout@v7
        with:
          # Some checks take the last release from the history.
          fetch-depth: 0
      - name: Make room for the builds
        run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup
      - uses: ./.github/actions/toolchains
      - run: rustup target add wasm32-unknown-unknown aarch64-unknown-linux-gnu x86_64-pc-windows-gnu
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ strategy.job-index }}
      - run: .ci/run
        if: matrix.share == 'gate'
      - name: Run the long parts that have no workflow of their own
        if: matrix.share != 'gate'
        shell: bash
        run: |
          cargo xtask test --list-long | grep -vx -e prove -e fuzz |
            awk 'NR % 3 == ${{ matrix.share }}' | xargs .ci/run

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          command: check
