# Publishes a version's site on GitHub Pages. A deployment replaces the whole site, so the branch
# site-versions keeps the earlier versions.
name: site

on:
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: site

env:
  CARGO_TERM_COLOR: always

jobs:
  build:
    # A branch has the number of the last release, whose pages it must not replace.
    if: github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      # apt-get needs root here; on the runner xtask is not.
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends doxygen
      - run: rustup target add wasm32-unknown-unknown
      - run: cargo xtask site --references
      - uses: actions/upload-artifact@v7
        with:
          name: site
          path: target/site

  deploy:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      id-token: write
      pages: write
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - uses: actions/checkout@v7
        with:
          path: versions
          fetch-depth: 0
      - uses: actions/download-artifact@v8
        with:
          name: site
          path: built
      - name: Add this version to the earlier ones
        working-directory: versions
        run: |
          if git show-ref --quiet --verify refs/remotes/origin/site-versions; then
            git switch site-versions
          else
            git switch --orphan site-versions
          fi
          for entry in ../built/*; do
            rm -rf "./$(basename "$entry")"
            cp -R "$entry" .
          done
          git add --all
          git -c user.name="github-actions[bot]" -c user.email="github-actions[bot]@users.noreply.github.com" \
            commit --quiet --allow-empty --message "Add the site of $GITHUB_REF_NAME"
          git push origin site-versions
      - uses: actions/upload-pages-artifact@v5
        with:
          path: versions
      - id: pages
        uses: actions/deploy-pages@v5
