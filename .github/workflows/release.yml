# A tag vX.Y.Z publishes that version after every package has been tested on its platform. If
# `publish` fails, rerun that job: it uses the same files and skips those already published.
# The registries trust this file's name and the environment's; see docs/guides/releasing.md.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

# A release is never cancelled halfway.
concurrency:
  group: release

env:
  CARGO_TERM_COLOR: always

jobs:
  # The packages take hours.
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: cargo xtask release --check

  packages:
    needs: check
    uses: ./.github/workflows/build-ffi.yml

  publish:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    environment: release
    permissions:
      # For the release's page and its files.
      contents: write
      # For trusted publishing to crates.io, PyPI, npm and NuGet.
      id-token: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: packages
          path: target/packages
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
          package-manager-cache: false
      # This step compiles and installs the tools, so that no build script is given a credential.
      # build-ffi.yml has already compiled the packaged crates.
      - run: >-
          env -u ACTIONS_ID_TOKEN_REQUEST_URL -u ACTIONS_ID_TOKEN_REQUEST_TOKEN
          cargo xtask release --dry-run --no-verify
      # There are no login steps: their tokens would expire while Maven Central publishes.
      - run: cargo xtask release --no-verify
        env:
          # Used only for new crates, which trusted publishing cannot create.
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
          GITHUB_TOKEN: ${{ github.token }}
          GO_REPOSITORY_TOKEN: ${{ secrets.GO_REPOSITORY_TOKEN }}
          MAVEN_CENTRAL_TOKEN: ${{ secrets.MAVEN_CENTRAL_TOKEN }}
          MAVEN_GPG_KEY: ${{ secrets.MAVEN_GPG_KEY }}
          MAVEN_GPG_PASSPHRASE: ${{ secrets.MAVEN_GPG_PASSPHRASE }}
          NUGET_USER: ${{ vars.NUGET_USER }}

  site:
    needs: publish
    uses: ./.github/workflows/site.yml
    permissions:
      contents: write
      id-token: write
      pages: write
