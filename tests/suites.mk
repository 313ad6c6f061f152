# The checks and the suites that every change must pass. The top Makefile includes them in the copy of the sources, where
# they test the quick build, and with OPTIMIZED=1, where they test that of `make build`.

# $(call steps,JOBS,TARGETS): runs that many targets at once, in their order, and prints the time of each.
steps = $(SUBMAKE) PARALLEL=1 --jobs=$(1) --keep-going --output-sync=recurse $(addprefix timed-,$(2))
timed-%:
	@+scripts/timed.sh $* $(SUBMAKE) PARALLEL= --jobs=1 $*

check: setup .venv/.tools .venv/.docs-tools ## check formatting, lints, generated files and licences
	@+$(call steps,2,check-rust check-others)

# With --examples, `cargo doc` enables the same features as `cargo check --all-targets`, so it compiles nothing.
CLIPPY := $(COPY) RUSTC_WORKSPACE_WRAPPER="$$SOURCE_COPY/scripts/clippy.sh"
check-rust:
	cargo fmt --all --check
	$(CLIPPY) cargo check $(MANIFEST) --workspace --all-targets --keep-going
	$(CLIPPY) RUSTDOCFLAGS="-D warnings" cargo doc $(MANIFEST) --workspace --exclude distkv-c --exclude distkv-abi \
		--lib --bins --examples --no-deps --keep-going
	$(COPY) cargo build $(AS_TESTED) --bin xtask; "$$CARGO_TARGET_DIR/debug/xtask" --check

check-others:
	cargo metadata --locked --format-version 1 >/dev/null
	scripts/version.sh --check
	scripts/lint.sh
	@deny=$$(command -v .venv/bin/cargo-deny cargo-deny | head -n 1) || true; \
	if [ -n "$$deny" ]; then $$deny --locked check --hide-inclusion-graph licenses bans sources; \
	else scripts/skip.sh cargo-deny 'there is no prebuilt one for this machine; run `cargo install cargo-deny` to check the licences'; fi

# Everything is built first, so that no compiler competes with a cluster's timers. The simulation has its own clock.
# In each list, the longest step comes first. The suites of the third list run alone, because each starts many clusters at once.
test: setup .venv/.tools .venv/.docs-tools ## run the tests that every change must pass
	@+$(call steps,1,compile-core)
	@+$(call steps,2,compile-tests compile-bindings test-sim)
	@+$(call steps,1,test-rust test-python conformance)
	@+$(call steps,2,test-operations test-docs test-compat test-kotlin test-c test-swift)

compile-core: $(COMPILED)
compile-bindings: build kotlin-if-available compile-swift-tests $(CONFORMANCE)

compile-tests:
	$(COPY) $(TESTS) --no-run --quiet

test-rust: $(BINARY) ### the Rust tests: ONLY=name
	$(COPY) DISTKV_BIN="$$PWD/$(BINARY)" $(TESTS) -- --test-threads=$(THREADS) $(ONLY)

test-sim: setup ### a few simulation seeds
	$(SIM) --seeds 3
	$(SIM) --seeds 4 --deploys
	$(SIM) --seeds 2 --local-reads
	$(SIM) --seeds 4 --archive

test-python: build ### the Python tests
	$(PACKAGE_PYTEST) --numprocesses=$(THREADS) --dist=loadfile python/tests examples/python examples/helpdesk

test-operations: build ### reproduce incidents on real processes and follow the runbook; test revocation and the other credentials
	$(PYTEST) --numprocesses=$(THREADS) tests/operations

test-docs: build .venv/.docs-tools ### follow the guides that are walkthroughs, and build the site and check its links
	$(PYTEST) --numprocesses=2 --dist=loadfile tests/docs

test-c: build ### the C and C++ tests
	scripts/test-c.sh

test-kotlin: $(BINARY) kotlin-if-available ### the Kotlin and Java tests
	@if $(HAS_KOTLIN); then scripts/test-kotlin.sh; fi

compile-swift-tests: $(SWIFT)
	scripts/swift.sh swift build --build-tests --disable-swift-testing --package-path dist/swift/distkv --scratch-path dist/swift/build || [ $$? = 77 ]

test-swift: $(BINARY) $(SWIFT) ### the Swift tests
	scripts/test-swift.sh

conformance: build $(UNIFFI) $(CONFORMANCE) ### replay the same scripts in each binding, and print the table: LANGUAGES="rust python"
	$(CONFORMANCE) tests/conformance $(LANGUAGES)

test-compat: build $(UNIFFI) ### the part of `compat` that needs no build of a release
	$(PACKAGE_PYTEST) --numprocesses=$(THREADS) -m 'not release' tests/compat

compat: setup ### test the stored data of every release, and the programs of the previous one and an upgrade from it
	@+$(call steps,1,compile-core compile-previous compile-bindings test-previous upgrade)

compile-previous:
	scripts/older.sh $(PREVIOUS_RELEASE)

# The Rust programs are compiled against the libraries that this lists.
test-previous:
	$(COPY) cargo build $(AS_TESTED) --lib --bin bank --message-format=json-render-diagnostics >dist/cargo-artifacts.json
	$(PACKAGE_PYTEST) --numprocesses=$(THREADS) tests/compat

upgrade: FROM ?= $(PREVIOUS_RELEASE)
upgrade: $(BINARY) ### test a rolling upgrade and rollback: FROM=commit or path of the older binary
	older=$$(scripts/older.sh "$(FROM)"); \
	$(COPY) DISTKV_BIN="$$PWD/$(BINARY)" UPGRADE_FROM="$$older" $(TESTS) --test it -- upgrade:: --include-ignored --nocapture
