# Builds the command and the static site for a tag such as v0.1.0, and attaches them to a draft release.
name: release
on:
  push:
    tags: ["v[0-9]*"]
permissions:
  contents: read
defaults:
  run:
    shell: bash
jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { os: ubuntu-22.04, target: x86_64-unknown-linux-gnu }
          - { os: macos-latest, target: aarch64-apple-darwin }
          - { os: windows-latest, target: x86_64-pc-windows-msvc }
    runs-on: ${{ matrix.os }}
    env:
      NAME: schism-${{ github.ref_name }}-${{ matrix.target }}
    steps:
      - uses: actions/checkout@v7
      - name: Build
        run: cargo install --locked --no-track --path crates/cli --root "$NAME"
      - name: Check that recordings from Linux replay identically on this platform
        run: |
          "$NAME/bin/schism" replay sims/regressions --format json > replays.jsonl
          jq --slurp --exit-status 'map(.result // empty) | unique == ["identical"]' replays.jsonl
      - name: Archive
        run: |
          cp CHANGELOG.md LICENSE-APACHE LICENSE-MIT README.md "$NAME"
          tar -czf "$NAME.tar.gz" "$NAME"
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ env.NAME }}
          path: ${{ env.NAME }}.tar.gz
  site:
    runs-on: ubuntu-latest
    env:
      NAME: schism-${{ github.ref_name }}-site
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version-file: package.json
      - run: rustup update stable && rustup default stable
      - run: cargo install --locked mdbook@0.5.4
      - name: Build
        run: docs/site/build "$NAME"
      - name: Archive
        run: tar -czf "$NAME.tar.gz" "$NAME"
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ env.NAME }}
          path: ${{ env.NAME }}.tar.gz
  publish:
    needs: [build, site]
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." ./*.tar.gz
