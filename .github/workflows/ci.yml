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
      - run: .ci/run

  # The Makefile, the cluster tests and the simulation need Linux.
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
      - name: Rust tests
        run: |
          ulimit -n 10240
          cargo test --locked --no-fail-fast
      - name: Python tests
        if: ${{ !cancelled() }}
        run: |
          ulimit -n 10240
          pip wheel --no-deps --wheel-dir dist/python ./python
          pip install -r python/requirements-dev.txt dist/python/*.whl
          pytest -c python/pyproject.toml --rootdir . --numprocesses=auto --dist=loadfile python/tests
