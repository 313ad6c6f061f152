# Checked with actionlint, but not yet run on GitHub.
name: CI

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
  RUSTUP_TOOLCHAIN: "1.95"
  CARGO_INCREMENTAL: "0"

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the lints and the compatibility tests read released commits
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component rustfmt,clippy
      - uses: actions/cache@v4
        with:
          path: ~/.cache/distkv/rocksdb*
          key: rocksdb-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'scripts/rocksdb.sh') }}
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/run
        env:
          ALLOW_MISSING: root

  # The test suites need Linux, so this only builds the wheel and uses it.
  macos:
    runs-on: macos-15
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: pip install ./python
      - name: Write a key, and read it after a restart
        shell: python
        working-directory: ${{ runner.temp }}
        run: |
          import distkv
          with distkv.open("data") as db:
              db["city"] = "Vienna"
          with distkv.open("data") as db:
              assert db["city"] == b"Vienna"
