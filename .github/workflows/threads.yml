# The same commands as on a developer's machine, every night: threads under more schedules than the tests
# take, and under the thread sanitizer.
name: threads

on:
  schedule:
    - cron: "41 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: threads

env:
  CARGO_TERM_COLOR: always

jobs:
  schedules:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      # Another seed each night; a failure tells it.
      - run: cargo xtask prove schedules --rounds 500000 --seed "$GITHUB_RUN_NUMBER"

  sanitizer:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: rustup toolchain install nightly --profile minimal --component rust-src
      - run: cargo xtask prove threads

  faults:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - uses: Swatinem/rust-cache@v2
      - run: cargo xtask test --install prove
