# Builds, tests and packages distkv. `make help` lists the targets marked `##`, and `make help-all` also those marked `###`.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
ifndef PARALLEL
.NOTPARALLEL: # except for the groups of targets that `make test` runs at once
endif
SUBMAKE = $(MAKE) --no-print-directory SKIP_SETUP=1

# A user's settings that would break the scripts' `cd`, and installs into .venv.
unexport CDPATH
export PIP_USER := 0

PREFIX ?= /usr/local
DESTDIR ?=

VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
SONAME := libdistkv.so.0
SHARED := libdistkv.so.$(VERSION)

# Sets the target directory and the RocksDB paths. The first use builds RocksDB.
ENV := . scripts/env.sh;

# The same for release builds, which use the PGO profile if `make pgo` has recorded one.
PGO_PROFILE := dist/counts.profdata
RELEASE := $(ENV) [ ! -e $(PGO_PROFILE) ] || export RUSTFLAGS="$${RUSTFLAGS:-} -Cprofile-use=$$PWD/$(PGO_PROFILE)";

# The prerequisites of a build output. Cargo decides which of them to recompile.
sources = $(shell find $(1) -type f -not -name '*_test.rs' -not -path '*/tests/*' \
	-not -path '*/.*' -not -path '*/__pycache__/*' -not -name '*.so' 2>/dev/null)
CORE := Cargo.toml Cargo.lock $(wildcard $(PGO_PROFILE)) $(call sources,kvcore proto)
ALLOCATOR := .cargo/config.toml $(call sources,bindings/allocator)
PROGRAM := $(CORE) $(call sources,examples/standalone)

# $(call cached,NAME,OUTPUTS): runs the target compile-NAME, unless the user's cache has its outputs for these prerequisites.
cached = @scripts/cached.sh $(1) '$^' '$(2)' $(SUBMAKE) compile-$(1)

# $(call publish,MODE,FILE,OUTPUT): an output appears by a rename, because make would take a truncated one for up to date.
publish = install -D -m $(1) $(2) $(3).$$$$; mv $(3).$$$$ $(3)

BINARY := dist/bin/distkv
LIBRARY := dist/lib/$(SHARED) dist/lib/libdistkv.a
HEADERS := $(addprefix dist/,$(sort include/distkv.h $(wildcard include/*.h include/*.hpp include/distkv/*.hpp)))
PKGCONFIG := dist/lib/pkgconfig/distkv.pc
CMAKE := $(addprefix dist/lib/cmake/distkv/,distkv-config.cmake distkv-config-version.cmake)

# Every target with a plain name is a command, not a file.
.PHONY: $(shell sed -n 's/^\([a-z][a-z-]*\):.*/\1/p' Makefile tests/bench/bench.mk)

help:
	@awk -F ':.* ## ' '/^[a-z-]+:.* ## / { printf "  make %-10s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

help-all: ## list all targets and their variables
	@awk -F ':.* ###? ' '/^[a-z-]+:.* ###? / { printf "  make %-19s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# Not empty if any goal needs the tools of the tests.
NEEDS_TOOLS := $(filter-out build demo install,$(MAKECMDGOALS))

setup: ### install missing Debian packages; SKIP_SETUP=1 skips this
	@$(if $(wildcard $(BINARY))$(SKIP_SETUP),:,echo 'A first build takes 10 to 25 minutes on two cores. Later ones reuse its cache.' >&2)
	@$(if $(SKIP_SETUP),:,scripts/setup.sh $(if $(NEEDS_TOOLS),,--build))

## --- building -----------------------------------------------------------------------------------

build: setup $(BINARY) $(LIBRARY) $(HEADERS) $(PKGCONFIG) $(CMAKE) $(if $(NEEDS_TOOLS),.venv/.tools) .venv/.wheel ## build the program, C library and Python wheel into dist/
	@du --dereference --apparent-size -h $(BINARY) dist/lib/libdistkv.so dist/python/*.whl | awk '{ print "built: " $$2 " (" $$1 ")" }'

$(BINARY): $(PROGRAM) | setup
	$(call cached,program,$@)

compile-program:
	$(RELEASE) cargo build --release --locked -p distkv-standalone
	@$(ENV) $(call publish,755,"$$CARGO_TARGET_DIR/release/distkv",$(BINARY))

$(LIBRARY) &: $(CORE) scripts/prelink.sh $(ALLOCATOR) $(call sources,bindings/c) | setup
	$(call cached,library,$(LIBRARY))
	@ln -sfn $(SHARED) dist/lib/$(SONAME)
	@ln -sfn $(SONAME) dist/lib/libdistkv.so

compile-library:
	$(RELEASE) cargo build --release --locked -p distkv-c
	@$(ENV) out=$$CARGO_TARGET_DIR/release; \
	$(call publish,755,"$$out/libdistkv.so",dist/lib/$(SHARED)); \
	scripts/prelink.sh "$$out"/libdistkv.{a,so} dist/lib/libdistkv.a

trained: pgo
pgo: setup ### `make build` with profile-guided optimization (15 more minutes)
	scripts/train.sh $(PGO_PROFILE)
	@$(SUBMAKE) build

dist/include/%: include/%
	@mkdir -p $(@D)
	@install -m 644 $< $@

$(PKGCONFIG): bindings/c/distkv.pc.in Cargo.toml
	@mkdir -p $(@D)
	@sed 's/@VERSION@/$(VERSION)/' $< > $@

dist/lib/cmake/distkv/%: bindings/c/cmake/%.in Cargo.toml
	@mkdir -p $(@D)
	@sed 's/@VERSION@/$(VERSION)/; s/@SONAME@/$(SONAME)/' $< > $@

# Tools for the wheel and the demo. The environment is recreated if its Python no longer exists, or its creation was interrupted.
.venv/.build-tools: python/requirements-dev.txt | setup
	@.venv/bin/python -m pip --version >/dev/null 2>&1 || { rm -rf .venv; "$$(scripts/python.sh)" -m venv .venv; }
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --constraint $< maturin tqdm
	@touch $@

.venv/.tools: python/requirements-dev.txt .venv/.build-tools
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r $<
	@touch $@

dist/python/.built: $(PROGRAM) $(ALLOCATOR) $(call sources,python) .venv/.build-tools | setup
	@rm -rf dist/python
	$(call cached,wheel,dist/python)
	@touch $@

compile-wheel:
	$(RELEASE) .venv/bin/maturin build --release --locked --manifest-path python/Cargo.toml \
		--interpreter "$$PWD/.venv/bin/python" --out dist/python

.venv/.wheel: dist/python/.built
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --force-reinstall dist/python/*.whl
	@touch $@

# The native library for Kotlin and Swift. uniffi generates their sources from its symbols, so it is stripped afterwards.
UNIFFI := dist/uniffi/lib/libdistkv_uniffi.so
$(UNIFFI): $(CORE) $(ALLOCATOR) $(wildcard bindings/uniffi/*.toml) bindings/uniffi/build.rs scripts/prelink.sh $(call sources,bindings/uniffi/src bindings/uniffi/generator) | setup
	$(call cached,uniffi,dist/uniffi)

compile-uniffi:
	$(RELEASE) cargo build --release --locked -p distkv-uniffi
	@mkdir -p $(dir $(UNIFFI))
	$(ENV) cargo run --quiet --locked -p uniffi-bindgen -- generate --no-format --language kotlin --language swift \
		--out-dir dist/uniffi "$$CARGO_TARGET_DIR/release/libdistkv_uniffi.so"
	$(ENV) scripts/prelink.sh "$$CARGO_TARGET_DIR"/release/libdistkv_uniffi.{a,so} dist/uniffi/libdistkv_swift.a
	@$(ENV) strip -o $(UNIFFI).$$$$ "$$CARGO_TARGET_DIR/release/libdistkv_uniffi.so"; mv $(UNIFFI).$$$$ $(UNIFFI)

JAR := dist/kotlin/lib/distkv.jar
$(JAR): $(UNIFFI) $(call sources,bindings/uniffi/kotlin)
	mvn --batch-mode --quiet -f bindings/uniffi/kotlin package -DskipTests
	@$(call publish,644,dist/kotlin/target/distkv.jar,$@)

kotlin: $(JAR) ## build the Kotlin and Java package

HAS_KOTLIN := { command -v javac && command -v mvn; } >/dev/null
kotlin-if-available: $(UNIFFI)
	@if $(HAS_KOTLIN); then $(SUBMAKE) kotlin; else scripts/skip.sh kotlin 'needs a JDK and Maven'; fi

# Unchanged files keep their modification time, so that Swift does not recompile them.
SWIFT := dist/swift/distkv/lib/libdistkv_uniffi.so
$(SWIFT): $(UNIFFI) $(call sources,bindings/uniffi/swift)
	@mkdir -p $(@D) dist/swift/distkv/Sources/{DistkvFFI,distkv_uniffiFFI}
	@rm -rf dist/swift/distkv/{Sources/Distkv,Tests}
	@cp -pr bindings/uniffi/swift/* dist/swift/distkv/
	@install -C -m 644 dist/uniffi/DistkvFFI.swift dist/swift/distkv/Sources/DistkvFFI/
	@install -C -m 644 dist/uniffi/distkv_uniffiFFI.h dist/swift/distkv/Sources/distkv_uniffiFFI/
	@install -C -m 644 dist/uniffi/distkv_uniffiFFI.modulemap dist/swift/distkv/Sources/distkv_uniffiFFI/module.modulemap
	@install -C -m 644 dist/uniffi/libdistkv_swift.a $(@D)/
	@# SwiftPM does not track the library. Its checksum in a source file makes programs link again.
	@echo "let libraryChecksum = \"$$(cksum <$(@D)/libdistkv_swift.a)\"" >dist/swift/Checksum.swift
	@install -C -m 644 dist/swift/Checksum.swift dist/swift/distkv/Sources/DistkvFFI/
	@# Programs do not load it, but deployment scripts for earlier releases copy it.
	@install -C -m 755 $(UNIFFI) $@
	@touch $@

swift: $(SWIFT) ## build the Swift package

demo: $(BINARY) .venv/.wheel ## start a cluster, kill a node and verify the data
	.venv/bin/python examples/python/demo.py

.venv/.docs-tools: scripts/manual/requirements.txt .venv/.build-tools
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r $<
	@touch $@

# rustdoc gets its own output directory, so that its search does not list the test crates that `make check` documents.
docs: .venv/.docs-tools ## build the manual into dist/docs
	@rm -rf dist/docs
	.venv/bin/python scripts/manual/build.py dist/docs
	$(ENV) CARGO_BUILD_BUILD_DIR="$$CARGO_TARGET_DIR" RUSTDOCFLAGS="-D warnings" \
		cargo doc --locked --no-deps -p kvcore -p distkv --features distkv/serde --target-dir dist/rustdoc
	@cp -r dist/rustdoc/doc dist/docs/api/rust
	@echo "Open file://$$PWD/dist/docs/index.html"

.venv/.package-tools: scripts/requirements-package.txt .venv/.tools
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r $<
	@touch $@

package: build $(UNIFFI) .venv/.package-tools ## build portable packages into dist/package
	scripts/package.sh $(VERSION)

test-packages: package ### install the packages, and HEAD with pip and cargo, outside the checkout: ROUTES="sdist pip-git"
	scripts/test-packages.sh $(ROUTES)

PLATFORMS := aarch64-unknown-linux-gnu x86_64-unknown-linux-musl aarch64-apple-darwin
test-platforms: ### on x86-64, build the packages for arm64, musl and macOS, and run those for Linux: OPTIMIZE=0
	@$(if $(SKIP_SETUP),:,scripts/setup.sh qemu-user-static libc6-arm64-cross musl llvm)
	@for target in $(PLATFORMS); do $(SUBMAKE) package TARGET=$$target PARTS='tarball wheel'; done
	$(PACKAGE_PYTEST) -o pythonpath="$$PWD/tests/compat" tests/platforms

client-only: ### build the C and UniFFI libraries without RocksDB into dist/client-only: TARGET=rust-triple
	export ROCKSDB_LIB_DIR=unused; $(ENV) cargo build --release --locked -p distkv-c -p distkv-uniffi --no-default-features \
		--features client-only --target $(or $(TARGET),host-tuple) --target-dir dist/client-only
	@# A program that links the library loads it by its soname.
	@find dist/client-only/*/release -maxdepth 1 -name libdistkv.so -printf '%h\n' | xargs -I{} ln -sfn libdistkv.so {}/$(SONAME)

check-targets: ### type-check for macOS, iOS, Android and Linux on aarch64
	scripts/check-targets.sh

# This stamp is not written while a toolchain is missing, so that the next `make` checks again.
POLYGLOT := dist/polyglot/.built
$(POLYGLOT): $(LIBRARY) $(HEADERS) $(PKGCONFIG) $(UNIFFI) scripts/polyglot.sh $(call sources,bindings/uniffi examples/polyglot)
	scripts/polyglot.sh

polyglot-demo: build $(POLYGLOT) ### run Python, C++, Kotlin and Swift programs that share jobs in one cluster
	.venv/bin/python examples/polyglot/polyglot.py

# Spaces are escaped instead of quoted, so that a prefix may start with ~.
install: DEST = $(subst $() ,\ ,$(DESTDIR)$(PREFIX))
install: SHARE = $(DEST)/share
install: ## install the built program and C library: PREFIX=DIR
	@test -e $(BINARY) -a -e $(PKGCONFIG) || { echo 'the program or the C library is not built: run `make build` first' >&2; exit 1; }
	install -d $(DEST)/{bin,lib/pkgconfig,lib/cmake/distkv,include/distkv}
	install -m 755 $(BINARY) $(DEST)/bin/
	install -m 755 dist/lib/$(SHARED) $(DEST)/lib/
	install -m 644 dist/lib/libdistkv.a $(DEST)/lib/
	cp -P dist/lib/$(SONAME) dist/lib/libdistkv.so $(DEST)/lib/
	install -m 644 $(filter-out dist/include/distkv/%,$(HEADERS)) $(DEST)/include/
	install -m 644 $(filter dist/include/distkv/%,$(HEADERS)) $(DEST)/include/distkv/
	install -m 644 $(PKGCONFIG) $(DEST)/lib/pkgconfig/
	install -m 644 $(CMAKE) $(DEST)/lib/cmake/distkv/
	install -d $(SHARE)/distkv
	install -m 644 bindings/c/distkv.supp $(SHARE)/distkv/
	install -d $(SHARE)/{man/man1,bash-completion/completions,zsh/site-functions,fish/vendor_completions.d}
	umask 022; $(BINARY) man $(SHARE)/man/man1 >/dev/null
	umask 022; $(BINARY) completion bash >$(SHARE)/bash-completion/completions/distkv
	umask 022; $(BINARY) completion zsh >$(SHARE)/zsh/site-functions/_distkv
	umask 022; $(BINARY) completion fish >$(SHARE)/fish/vendor_completions.d/distkv.fish
	@echo 'For Python, in a virtual environment: pip install dist/python/*.whl'

## --- testing ------------------------------------------------------------------------------------

# Everything is built first, so that no compiler competes with a cluster's timers. The simulation has its own clock.
AT_ONCE = $(SUBMAKE) PARALLEL=1 --jobs --output-sync=target
CONFORMANCE := dist/conformance/table
test: setup ## run the tests that every change must pass
	@$(AT_ONCE) test-sim compile-tests build kotlin-if-available compile-swift-tests $(CONFORMANCE)
	@$(SUBMAKE) test-rust test-python .venv/.docs-tools
	@$(AT_ONCE) test-operations test-docs
	@$(AT_ONCE) test-compat test-c test-kotlin test-swift
	@$(SUBMAKE) conformance

test-full: test test-long test-injected test-sanitizers test-install test-crate test-polyglot test-deploy test-rollout test-archive test-frameworks test-browser compat ## also run the long tests (several hours)

# Cluster tests start the release binary. The Python extension has no Rust tests.
# Every target selects the same packages: another selection would change the unified features and recompile dependencies.
TESTS := cargo test --no-fail-fast --workspace --exclude distkv-python --locked
# Most tests wait for timers and disks, so more of them run at once than there are cores.
THREADS ?= $(shell echo $$((2 * $$(nproc))))
test-rust: $(BINARY) ### the Rust tests: ONLY=name
	$(ENV) DISTKV_BIN="$$PWD/$(BINARY)" $(TESTS) -- --test-threads=$(THREADS) $(ONLY)

compile-tests: setup
	$(ENV) $(TESTS) --no-run --quiet

test-long: $(BINARY) ### the long fault scenarios: ONLY=name
	$(ENV) DISTKV_BIN="$$PWD/$(BINARY)" $(TESTS) --test it --test scripts -- --ignored $(ONLY)

# The simulation needs no RocksDB. The optimization level applies only to the workspace's crates.
SIM = export ROCKSDB_LIB_DIR=unused; $(ENV) CARGO_PROFILE_DEV_OPT_LEVEL=1 cargo run --quiet --locked -p sim --features machine --
test-sim: setup ### a few simulation seeds
	$(SIM) --seeds 3
	$(SIM) --seeds 4 --deploys
	$(SIM) --seeds 2 --local-reads

BUGS := SkippedSync ForgottenVote EndlessLease StaleConfirmation LostSessions HalfChange Heap BlindCommands NoReadLock \
	LostDecision IgnoredLock NoDeletionList DroppedEvent EarlyExpiry UnloggedExpiry UncheckedFence UnconfirmedCut UnresolvedCut \
	ServingParent UninheritedSessions SkippedFence JobClaimedTwice IgnoredStall NoElectionBackoff TransferToSlowDisk IgnoredLinks \
	IgnoredZones NoLeaderBackoff
LEASE_BUGS := IgnoredHolder UnappliedLocalRead UnrevokedReadLease VotingGrantor CachedDuringWrite IgnoredCache UnannouncedPrepare \
	UnannouncedTtl UnannouncedSeal UnannouncedFence CachedOvertakenReply KeptAfterLease CachedPastTtl ForgottenCaches
test-injected: setup ### check that the simulation finds each injected bug
	$(SIM) --seeds 8
	$(SIM) --seeds 8 --mixed-timeouts
	$(SIM) --seeds 24 --deploys
	$(SIM) --seeds 200 --deploys --inject BalanceBeforeRepair
	$(SIM) --seeds 200 --deploys --inject NoProbation
	$(SIM) --seeds 200 --deploys --inject EarlyShrink
	$(SIM) --seeds 8 --local-reads --mixed-timeouts
	$(SIM) --seeds 8 --local-reads --deploys
	for bug in $(LEASE_BUGS); do $(SIM) --seeds 200 --local-reads --inject $$bug; done
	for bug in $(BUGS); do $(SIM) --seeds 200 --inject $$bug; done
	$(SIM) --seeds 200 --inject WrongIdentity --quiet

PYTEST := .venv/bin/python -m pytest -p scripts.pytest_skips
PACKAGE_PYTEST := $(PYTEST) -c python/pyproject.toml --rootdir .
test-python: build ### the Python tests
	$(PACKAGE_PYTEST) --numprocesses=$(THREADS) --dist=loadfile python/tests examples/python

test-compat: build $(UNIFFI) ### the part of `compat` that needs no build of a release
	$(PACKAGE_PYTEST) tests/compat/test_{fixture,symbols,python_api,cli_options,grpc,http,adapters}.py

compat: build kotlin-if-available $(SWIFT) ### test the programs, clients and data of every release against this version
	$(PACKAGE_PYTEST) tests/compat
	@for release in $$(cat tests/compat/releases.txt); do $(SUBMAKE) upgrade FROM=$$release; done

test-deploy: build ### test certificate rotation, grpcurl, the Go and Node clients, Prometheus and the files in examples/deploy
	tools=$$(scripts/deploy-tools.sh); PATH="$$PATH:$$tools" $(PYTEST) --numprocesses=3 tests/deploy

# The runs mostly wait for grace periods, so more of them run at once than there are cores.
test-rollout: JOBS ?= 4
test-rollout: build $(JAR) ### take busy services with ephemeral nodes through deploys, scaling and crashes: JOBS=4 at once, or RUN=celery-hook
	scripts/older.sh 9a82615f library >/dev/null
	$(PYTEST) $(if $(RUN),-s -k '$(RUN)',-v -raP --numprocesses=$(JOBS) --maxschedchunk=1) tests/rollout

test-archive: build ### take a service through scaling to zero and the loss of all disks, with its archive on a real S3 server: ROUNDS=10
	@$(if $(SKIP_SETUP),:,scripts/setup.sh iproute2)
	ROUNDS=$(ROUNDS) scripts/with-s3.sh $(PYTEST) -v -raP --numprocesses=3 --maxschedchunk=1 tests/archive

test-operations: build ### reproduce incidents on real processes and follow the runbook; test revocation and the other credentials
	$(PYTEST) --numprocesses=$(THREADS) tests/operations

test-docs: build .venv/.docs-tools ### follow the tutorial and the production checklist, and build the site and check its links
	$(PYTEST) --numprocesses=2 --dist=loadfile tests/docs

test-browser: build ### test the status page in Chromium, and save screenshots in dist/screenshots
	@$(if $(SKIP_SETUP),:,scripts/setup.sh chromium fonts-dejavu-core)
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r tests/operations/requirements.txt
	SCREENSHOTS="$$PWD/dist/screenshots" $(PYTEST) -m browser tests/operations

test-frameworks: build $(JAR) ### run the frameworks' own tests on the adapters, and services in gunicorn, uWSGI, Apache, Spring Boot and Tomcat
	scripts/test-frameworks.sh

test-c: build ### the C and C++ tests
	scripts/test-c.sh

test-sanitizers: build ### the C and C++ tests under valgrind and sanitizers
	scripts/test-c.sh --full

test-install: build kotlin-if-available $(SWIFT) ### build programs against the installed libraries
	scripts/test-install.sh
	@if $(HAS_KOTLIN); then scripts/test-kotlin.sh --install; fi
	scripts/test-swift.sh --install

test-crate: setup ### verify the Rust packages, and build HEAD offline in a vendored project
	scripts/test-crate.sh

test-kotlin: $(BINARY) kotlin-if-available ### the Kotlin and Java tests
	@if $(HAS_KOTLIN); then scripts/test-kotlin.sh; fi

compile-swift-tests: $(SWIFT)
	scripts/swift.sh swift build --build-tests --disable-swift-testing --package-path dist/swift/distkv --scratch-path dist/swift/build || [ $$? = 77 ]

test-swift: $(BINARY) $(SWIFT) ### the Swift tests
	scripts/test-swift.sh

test-polyglot: build $(POLYGLOT) ### test the demo in four languages
	$(PACKAGE_PYTEST) examples/polyglot

$(CONFORMANCE): $(CORE) tests/conformance/Cargo.toml $(call sources,bindings/rust tests/conformance/src) | setup
	$(call cached,conformance,$(@D))

compile-conformance:
	$(RELEASE) cargo build --release --locked -p conformance
	@$(ENV) install -D --strip -t $(dir $(CONFORMANCE)) "$$CARGO_TARGET_DIR"/release/{conformance,table}

conformance: build $(UNIFFI) $(CONFORMANCE) ### replay the same scripts in each binding, and print the table: LANGUAGES="rust python"
	$(CONFORMANCE) tests/conformance $(LANGUAGES)

# `make test-full` runs only a few rounds.
kill: ROUNDS ?= 200
kill: $(BINARY) ### kill nodes at random under load and check for lost writes: ROUNDS=200 SEED=n, POWER=1 for power failures
	$(ENV) DISTKV_BIN="$$PWD/$(BINARY)" ROUNDS=$(ROUNDS) SEED=$(SEED) POWER=$(POWER) \
		$(TESTS) --test it -- kill:: --include-ignored --nocapture

moves: ROUNDS ?= 50
moves: $(BINARY) ### kill nodes during replica moves while others join and leave: ROUNDS=50 SEED=n
	$(ENV) DISTKV_BIN="$$PWD/$(BINARY)" ROUNDS=$(ROUNDS) SEED=$(SEED) \
		$(TESTS) --test it -- moves:: --include-ignored --nocapture

soak: MINUTES ?= 60
soak: $(BINARY) ### run three nodes with TLS under mixed operations and faults, checking for data loss and leaks: MINUTES=60 SEED=n
	$(ENV) DISTKV_BIN="$$PWD/$(BINARY)" MINUTES=$(MINUTES) SEED=$(SEED) \
		$(TESTS) --test it -- soak:: --include-ignored --nocapture

# The newest tag, or the commit before this one.
upgrade: FROM ?= $(shell git describe --tags --abbrev=0 HEAD~1 2>/dev/null || git rev-parse HEAD~1)
upgrade: $(BINARY) ### test a rolling upgrade and rollback: FROM=commit or path of the older binary
	older=$$(scripts/older.sh "$(FROM)"); \
	$(ENV) DISTKV_BIN="$$PWD/$(BINARY)" UPGRADE_FROM="$$older" $(TESTS) --test it -- upgrade:: --include-ignored --nocapture

sim: SEEDS ?= 100
sim: setup ### deterministic simulation with faults: SEEDS=n FIRST=n; SEED=n replays a seed, STEPS=file saves its trace, BUG=name injects a bug, MIXED=1 varies the election timeouts, DEPLOYS=1 replaces instances, LOCAL=1 uses local reads, HOSTS=n allows up to 30 nodes
	$(SIM) $(if $(SEED),--seed $(SEED),--seeds $(SEEDS)) $(if $(FIRST),--first $(FIRST)) $(if $(MIXED),--mixed-timeouts) $(if $(DEPLOYS),--deploys) $(if $(LOCAL),--local-reads) $(if $(HOSTS),--hosts $(HOSTS)) $(addprefix --inject ,$(or $(BUG),$(PLANT))) $(if $(STEPS),--steps $(STEPS))

fuzz: MINUTES ?= 5
fuzz: TARGET ?= abi archive backup config import keys log records wire
fuzz: setup ### fuzz untrusted input and on-disk formats: MINUTES=n per target, TARGET=name for one target
	scripts/fuzz.sh $(MINUTES) $(TARGET)

races: setup ### check the C ABI for undefined behaviour and the core for data races; needs nightly Rust
	scripts/races.sh

include tests/bench/bench.mk

# With --examples, `cargo doc` enables the same features as `cargo check --all-targets`, so it compiles nothing.
CLIPPY := $(ENV) RUSTC_WORKSPACE_WRAPPER="$$PWD/scripts/clippy.sh"
check: setup .venv/.tools .venv/.docs-tools ## check formatting, lints, generated files and licences
	cargo metadata --locked --format-version 1 >/dev/null
	scripts/version.sh --check
	cargo fmt --all --check
	$(CLIPPY) cargo check --workspace --all-targets --locked --keep-going
	$(CLIPPY) RUSTDOCFLAGS="-D warnings" cargo doc --workspace --exclude distkv-c --exclude distkv-abi \
		--lib --bins --examples --no-deps --locked --keep-going
	scripts/lint.sh
	$(ENV) cargo run --quiet --locked -p xtask -- --check
	@deny=$$(command -v .venv/bin/cargo-deny cargo-deny | head -n 1) || true; \
	if [ -n "$$deny" ]; then $$deny --locked check --hide-inclusion-graph licenses bans sources; \
	else scripts/skip.sh cargo-deny 'there is no prebuilt one for this machine; run `cargo install cargo-deny` to check the licences'; fi

## --- maintenance --------------------------------------------------------------------------------

fix: setup generate ## format the code and regenerate the bindings
	scripts/version.sh
	cargo fmt --all

reference: setup ### regenerate docs/cli.md from the --help text
	$(ENV) WRITE_REFERENCE=1 $(TESTS) -p distkv-standalone --lib the_reference

header: generate
generate: setup .venv/.tools ### regenerate the bindings from bindings/api.rs, and the C header and its reference
	$(ENV) cargo run --quiet --locked -p xtask

clean: ## remove build outputs, except the cached RocksDB
	rm -rf dist .venv "$${DISTKV_CACHE:-$${XDG_CACHE_HOME:-$$HOME/.cache}/distkv}/products"
	CARGO_TARGET_DIR="$${CARGO_TARGET_DIR:-$${DISTKV_CACHE:-$${XDG_CACHE_HOME:-$$HOME/.cache}/distkv}/target}" cargo clean
