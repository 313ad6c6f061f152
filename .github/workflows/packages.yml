# Builds the packages of a tag as workflow artifacts, and publishes nothing. Checked with actionlint, but not yet run on GitHub.
name: Packages

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.95"

jobs:
  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        target: [aarch64-unknown-linux-gnu, x86_64-unknown-linux-musl, aarch64-apple-darwin]
        parts: [tarball wheel]
        include:
          - target: x86_64-unknown-linux-gnu
            parts: tarball wheel jar sdist
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: make package TARGET=${{ matrix.target }} PARTS='${{ matrix.parts }}'
      - uses: actions/upload-artifact@v4
        with:
          name: distkv-${{ matrix.target }}
          path: dist/package-${{ matrix.target }}
          if-no-files-found: error
