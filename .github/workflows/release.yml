# A tag vX.Y.Z publishes that version, once every package is made and has run on its platform. If `publish`
# fails, run that job again: it takes the same files and skips what the registries have.
# docs/guides/releasing.md has the steps and the secrets.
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
          python-version: "3.11"
      - uses: actions/setup-node@v7
        with:
          node-version: "24"
          package-manager-cache: false
      # Everything is compiled and installed in this step, so that no build script sees a secret.
      - run: cargo xtask release --dry-run
      - run: cargo xtask release --no-verify
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
          GITHUB_TOKEN: ${{ github.token }}
          GO_REPOSITORY_TOKEN: ${{ secrets.GO_REPOSITORY_TOKEN }}
          MAVEN_CENTRAL_TOKEN: ${{ secrets.MAVEN_CENTRAL_TOKEN }}
          MAVEN_GPG_KEY: ${{ secrets.MAVEN_GPG_KEY }}
          MAVEN_GPG_PASSPHRASE: ${{ secrets.MAVEN_GPG_PASSPHRASE }}
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
          NUGET_API_KEY: ${{ secrets.NUGET_API_KEY }}
          PYPI_TOKEN: ${{ secrets.PYPI_TOKEN }}

  site:
    needs: publish
    uses: ./.github/workflows/site.yml
    permissions:
      contents: write
      id-token: write
      pages: write
