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

# The same, for compiling from the copy of the sources that all clones share.
COPY := . scripts/copy.sh;
MANIFEST := --locked --manifest-path "$$SOURCE_COPY/Cargo.toml"

# The same for release builds, which use the PGO profile if `make pgo` has recorded one.
PGO_PROFILE := dist/counts.profdata
RELEASE := $(COPY) [ ! -e $(PGO_PROFILE) ] || export RUSTFLAGS="$${RUSTFLAGS:-} -Cprofile-use=$$PWD/$(PGO_PROFILE)";

# Selects the features of `cargo test --workspace`, which any test target does. Other features would compile the core again.
AS_TESTED := $(MANIFEST) --workspace --test tree

# In a checkout, the outputs are optimized. In the copy, where the tests run, they all come from one quick compilation.
# $(call compile,PACKAGE) precedes the commands that use the package's files in $(OUT).
ifeq ($(SOURCE_COPY),$(CURDIR))
QUICK := 1
COMPILED := dist/.compiled
compile = $(COPY)
OUT := dist/compiled
UNIFFI_BINDGEN := $(OUT)/uniffi-bindgen
else
compile = $(RELEASE) cargo build --release $(MANIFEST) -p $(1);
OUT := $$CARGO_TARGET_DIR/release
UNIFFI_BINDGEN := cargo build $(AS_TESTED) --bin uniffi-bindgen; "$$CARGO_TARGET_DIR/debug/uniffi-bindgen"
endif

# The prerequisites of a build output. Cargo decides which of them to recompile.
sources = $(shell find $(1) -type f -not -name '*_test.rs' -not -path '*/tests/*' \
	-not -path '*/.*' -not -path '*/__pycache__/*' -not -name '*.so' 2>/dev/null)
CORE := Cargo.toml Cargo.lock $(wildcard $(PGO_PROFILE)) $(filter-out kvcore/cli/%,$(call sources,kvcore proto))
ALLOCATOR := .cargo/config.toml $(call sources,bindings/allocator)
PROGRAM := $(CORE) $(call sources,kvcore/cli)

# $(call publish,MODE,FILE,OUTPUT): an output appears by a rename, because make would take a truncated one for up to date.
publish = install -D -m $(1) $(2) $(3).$$$$; mv $(3).$$$$ $(3)

BINARY := dist/bin/distkv
LIBRARY := dist/lib/$(SHARED) dist/lib/libdistkv.a
HEADERS := $(addprefix dist/,$(sort include/distkv.h $(wildcard include/*.h include/*.hpp include/distkv/*.hpp)))
PKGCONFIG := dist/lib/pkgconfig/distkv.pc
CMAKE := $(addprefix dist/lib/cmake/distkv/,distkv-config.cmake distkv-config-version.cmake)

MAKEFILES_WITH_TARGETS := Makefile tests/suites.mk tests/bench/bench.mk

# Every target with a plain name is a command, not a file.
.PHONY: $(shell sed -n 's/^\([a-z][a-z-]*\):.*/\1/p' $(MAKEFILES_WITH_TARGETS))

help:
	@awk -F ':.* ## ' '/^[a-z-]+:.* ## / { printf "  make %-10s %s\n", $$1, $$2 }' $(MAKEFILES_WITH_TARGETS)

help-all: ## list all targets and their variables
	@awk -F ':.* ###? ' '/^[a-z-]+:.* ###? / { printf "  make %-19s %s\n", $$1, $$2 }' $(MAKEFILES_WITH_TARGETS)

# Not empty if any goal needs the tools of the tests.
NEEDS_TOOLS := $(filter-out build demo install,$(MAKECMDGOALS))

setup: ### install missing Debian packages; SKIP_SETUP=1 skips this
	@$(if $(wildcard $(BINARY))$(SKIP_SETUP)$(filter $(SUITES),$(MAKECMDGOALS)),:,echo 'A first build takes 10 to 25 minutes on two cores. Later ones reuse its cache.' >&2)
	@$(if $(SKIP_SETUP),:,scripts/setup.sh $(if $(NEEDS_TOOLS),,--build))

## --- building -----------------------------------------------------------------------------------

build: setup $(BINARY) $(LIBRARY) $(HEADERS) $(PKGCONFIG) $(CMAKE) $(if $(NEEDS_TOOLS),.venv/.tools) .venv/.wheel ## build the program, C library and Python wheel into dist/
	@du --dereference --apparent-size -h $(BINARY) dist/lib/libdistkv.so dist/python/*.whl | awk '{ print "built: " $$2 " (" $$1 ")" }'

# The outputs are linked into the copy, because a cargo command in any clone may replace those in the target directory.
dist/.compiled: Makefile scripts/copy.sh $(PROGRAM) $(ALLOCATOR) $(call sources,bindings/c bindings/rust bindings/uniffi python tests/conformance) | setup
	$(COPY) cargo build $(AS_TESTED) --lib --bin distkv --bin conformance --bin table --bin uniffi-bindgen
	@mkdir -p $(OUT)
	@$(COPY) ln -f "$$CARGO_TARGET_DIR"/debug/{distkv,conformance,table,uniffi-bindgen,libdistkv{,_uniffi}.{a,so},libdistkv_native.so} $(OUT)/
	@touch $@

$(BINARY): $(PROGRAM) | setup $(COMPILED)
	$(call compile,distkv-standalone) $(call publish,755,"$(OUT)/distkv",$@)

$(LIBRARY) &: $(CORE) scripts/prelink.sh $(ALLOCATOR) $(call sources,bindings/c) | setup $(COMPILED)
	$(call compile,distkv-c) $(call publish,755,"$(OUT)/libdistkv.so",dist/lib/$(SHARED)); \
	scripts/prelink.sh "$(OUT)"/libdistkv.{a,so} dist/lib/libdistkv.a
	@ln -sfn $(SHARED) dist/lib/$(SONAME)
	@ln -sfn $(SONAME) dist/lib/libdistkv.so

pgo: setup ### `make build` with profile-guided optimization (15 more minutes)
	$(COPY) scripts/train.sh $(PGO_PROFILE)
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

dist/python/.built: $(PROGRAM) $(ALLOCATOR) $(call sources,python) .venv/.build-tools | setup $(COMPILED) $(if $(QUICK),.venv/.tools)
	@rm -rf dist/python
ifdef QUICK
	$(COPY) scripts/quick-wheel.sh "$(OUT)/libdistkv_native.so" dist/python
else
	$(RELEASE) .venv/bin/maturin build --release --locked --manifest-path "$$SOURCE_COPY/python/Cargo.toml" \
		--interpreter "$$PWD/.venv/bin/python" --out dist/python
endif
	@touch $@

.venv/.wheel: dist/python/.built
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --force-reinstall dist/python/*.whl
	@touch $@

# The native library for Kotlin and Swift. uniffi generates their sources from its symbols, so it is stripped afterwards.
UNIFFI := dist/uniffi/lib/libdistkv_uniffi.so
$(UNIFFI): $(CORE) $(ALLOCATOR) $(wildcard bindings/uniffi/*.toml) bindings/uniffi/build.rs scripts/prelink.sh $(call sources,bindings/uniffi/src bindings/uniffi/generator) | setup $(COMPILED)
	@mkdir -p $(@D)
	$(call compile,distkv-uniffi) $(UNIFFI_BINDGEN) generate --no-format --language kotlin --language swift \
		--out-dir dist/uniffi "$(OUT)/libdistkv_uniffi.so"; \
	scripts/prelink.sh "$(OUT)"/libdistkv_uniffi.{a,so} dist/uniffi/libdistkv_swift.a; \
	strip -o $@.$$$$ "$(OUT)/libdistkv_uniffi.so"; mv $@.$$$$ $@

# This file changes only if the generated Kotlin does, so that a change of the core compiles no Kotlin.
dist/kotlin/generated.sha256: $(UNIFFI)
	@mkdir -p $(@D)
	@find dist/uniffi/io -type f -exec sha256sum {} + | sort >$@.new
	@cmp --silent $@.new $@ || mv $@.new $@

MAVEN := mvn --batch-mode --quiet -f bindings/uniffi/kotlin
dist/kotlin/.compiled: dist/kotlin/generated.sha256 $(call sources,bindings/uniffi/kotlin)
	@rm -rf dist/kotlin/target
	$(MAVEN) package -DskipTests
	@touch $@

JAR := dist/kotlin/lib/distkv.jar
$(JAR): $(UNIFFI) dist/kotlin/.compiled
	$(MAVEN) resources:resources jar:jar
	@$(call publish,644,dist/kotlin/target/distkv.jar,$@)

kotlin: $(JAR) ## build the Kotlin and Java package

HAS_KOTLIN := { command -v javac && command -v mvn; } >/dev/null
kotlin-if-available: $(UNIFFI)
	@if $(HAS_KOTLIN); then $(SUBMAKE) kotlin; else scripts/skip.sh kotlin 'needs a JDK and Maven'; fi

# Unchanged files keep their modification time, so that Swift does not recompile them.
SWIFT := dist/swift/.built
$(SWIFT): $(UNIFFI) $(call sources,bindings/uniffi/swift)
	@mkdir -p dist/swift/distkv/lib dist/swift/distkv/Sources/{DistkvFFI,distkv_uniffiFFI}
	@rm -rf dist/swift/distkv/{Sources/Distkv,Tests}
	@cp -pr bindings/uniffi/swift/* dist/swift/distkv/
	@install -C -m 644 dist/uniffi/DistkvFFI.swift dist/swift/distkv/Sources/DistkvFFI/
	@install -C -m 644 dist/uniffi/distkv_uniffiFFI.h dist/swift/distkv/Sources/distkv_uniffiFFI/
	@install -C -m 644 dist/uniffi/distkv_uniffiFFI.modulemap dist/swift/distkv/Sources/distkv_uniffiFFI/module.modulemap
	@install -C -m 644 dist/uniffi/libdistkv_swift.a dist/swift/distkv/lib/
	@# SwiftPM does not track the library. Its checksum in a source file makes programs link again.
	@echo "let libraryChecksum = \"$$(cksum <dist/uniffi/libdistkv_swift.a)\"" >dist/swift/Checksum.swift
	@install -C -m 644 dist/swift/Checksum.swift dist/swift/distkv/Sources/DistkvFFI/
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

PREVIOUS_RELEASE := 076a40ae

# Every target selects the same packages: another selection would change the unified features and recompile dependencies.
TESTS := cargo test $(MANIFEST) --no-fail-fast --workspace
# Most tests wait for timers and disks, so more of them run at once than there are cores.
THREADS ?= $(shell echo $$((2 * $$(nproc))))
PYTEST := .venv/bin/python -m pytest -p scripts.pytest_skips
PACKAGE_PYTEST := $(PYTEST) -c python/pyproject.toml --rootdir .

CONFORMANCE := dist/conformance/table
$(CONFORMANCE): $(CORE) tests/conformance/Cargo.toml $(call sources,bindings/rust tests/conformance/src) | setup $(COMPILED)
	$(call compile,conformance) install -D --strip -t $(@D) "$(OUT)"/{conformance,table}

ifneq ($(QUICK)$(OPTIMIZED),)
include tests/suites.mk
else
# The first of these goals runs them all in the copy, and then lists the time of each step. The lock on the copy is closed for them,
# so that a process that outlives them, such as the Kotlin compiler, does not keep it.
SUITES := $(sort $(shell sed -n 's/^\([a-z][a-z-]*\):.*/\1/p' tests/suites.mk))
$(SUITES): in-copy ; @:
in-copy: setup
	@+$(COPY) cd "$$SOURCE_COPY"; rm -f dist/times; trap '[ ! -e dist/times ] || sort -k3,3nr dist/times' EXIT; \
	$(SUBMAKE) $(filter $(SUITES),$(MAKECMDGOALS)) $(if $(wildcard $(FROM)),FROM=$(abspath $(FROM))) 8>&-
endif

LONG_SUITES := test-long test-model test-injected test-sanitizers test-install test-crate test-polyglot test-deploy test-rollout \
	test-archive test-kubernetes test-frameworks test-browser
test-full: setup ## run `test`, `compat` and the long tests on the optimized build (several hours)
	@$(SUBMAKE) OPTIMIZED=1 test $(LONG_SUITES) compat

test-long: $(BINARY) ### the long fault scenarios: ONLY=name
	$(COPY) DISTKV_BIN="$$PWD/$(BINARY)" $(TESTS) --test it --test scripts -- --ignored $(ONLY)

test-model: setup ### check the read cache's atomic operations in every interleaving
	$(COPY) cargo test $(MANIFEST) -p kvcore-cache --features model-check

# The simulation needs no RocksDB. The optimization level applies only to the workspace's crates.
SIM = export ROCKSDB_LIB_DIR=unused; $(COPY) CARGO_PROFILE_DEV_OPT_LEVEL=1 CARGO_PROFILE_DEV_DEBUG=line-tables-only cargo run --quiet $(MANIFEST) -p sim --features machine --

BUGS := SkippedSync ForgottenVote EndlessLease StaleConfirmation LostSessions HalfChange Heap BlindCommands NoReadLock \
	LostDecision IgnoredLock NoDeletionList DroppedEvent EarlyExpiry UnloggedExpiry UncheckedFence UnconfirmedCut UnresolvedCut \
	ServingParent UninheritedSessions SkippedFence JobClaimedTwice IgnoredStall NoElectionBackoff TransferToSlowDisk IgnoredLinks \
	IgnoredZones NoLeaderBackoff EarlyCut
LEASE_BUGS := IgnoredHolder UnappliedLocalRead UnrevokedReadLease UnrevokedScaleIn VotingGrantor CachedDuringWrite IgnoredCache UnannouncedPrepare \
	UnannouncedTtl UnannouncedSeal UnannouncedFence CachedOvertakenReply KeptAfterLease CachedPastTtl ForgottenCaches \
	UnannouncedAppend UncheckedWitness UnvalidatedRead
ARCHIVE_BUGS := UnarchivedWrite UnleasedRead UnarchivedLocks UnloggedStop PrematureFinalRecord UnclosedEpoch UncancelledStop
test-injected: setup ### check that the simulation finds each injected bug
	$(SIM) --seeds 8
	$(SIM) --seeds 8 --mixed-timeouts
	$(SIM) --seeds 24 --deploys
	$(SIM) --seeds 200 --deploys --inject BalanceBeforeRepair
	$(SIM) --seeds 200 --deploys --inject NoProbation
	$(SIM) --seeds 200 --deploys --inject EarlyShrink
	$(SIM) --seeds 8 --local-reads --mixed-timeouts
	$(SIM) --seeds 8 --local-reads --deploys
	$(SIM) --seeds 24 --archive
	for bug in $(LEASE_BUGS); do $(SIM) --seeds 200 --local-reads --inject $$bug; done
	for bug in $(ARCHIVE_BUGS); do $(SIM) --seeds 200 --archive --inject $$bug; done
	for bug in $(BUGS); do $(SIM) --seeds 200 --inject $$bug; done
	$(SIM) --seeds 200 --inject WrongIdentity --quiet

test-deploy: build ### test certificate rotation, grpcurl, the Go and Node clients, Prometheus and the files in examples/deploy
	tools=$$(scripts/deploy-tools.sh); PATH="$$PATH:$$tools" $(PYTEST) --numprocesses=3 tests/deploy

# The runs mostly wait for grace periods, so more of them run at once than there are cores.
test-rollout: JOBS ?= 4
test-rollout: build $(JAR) ### take busy services with ephemeral nodes through deploys, scaling and crashes: JOBS=4 at once, or RUN=celery-hook
	scripts/older.sh $(PREVIOUS_RELEASE) library >/dev/null
	$(PYTEST) $(if $(RUN),-s -k '$(RUN)',-v -raP --numprocesses=$(JOBS) --maxschedchunk=1) tests/rollout

test-archive: build ### take a service through scaling to zero and the loss of all disks, with its archive on a real S3 server: ROUNDS=10
	@$(if $(SKIP_SETUP),:,scripts/setup.sh iproute2)
	ROUNDS=$(ROUNDS) scripts/with-s3.sh $(PYTEST) -v -raP --numprocesses=3 --maxschedchunk=1 tests/archive

test-kubernetes: build ### take the example Deployment through a rollout, drains, crashes and a lost quorum on real Kubernetes, as root: RUN=rollout
	@obstacle=$$(.venv/bin/python -B tests/kubernetes/prerequisites.py); \
	if [ -n "$$obstacle" ]; then exec scripts/skip.sh "$${obstacle%%: *}" "$${obstacle#*: }"; fi; \
	tools=$$(scripts/kubernetes-tools.sh); PATH="$$tools:$$PATH" exec $(PYTEST) -v -raP $(if $(RUN),-s -k '$(RUN)') tests/kubernetes

test-browser: build ### test the status page in Chromium, and save screenshots in dist/screenshots
	@$(if $(SKIP_SETUP),:,scripts/setup.sh chromium fonts-dejavu-core)
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r tests/operations/requirements.txt
	SCREENSHOTS="$$PWD/dist/screenshots" $(PYTEST) -m browser tests/operations

test-frameworks: build $(JAR) ### run the frameworks' own tests on the adapters, and services in gunicorn, uWSGI, Apache, Spring Boot and Tomcat
	scripts/test-frameworks.sh

test-sanitizers: build ### the C and C++ tests under valgrind and sanitizers
	scripts/test-c.sh --full

test-install: build kotlin-if-available $(SWIFT) ### build programs against the installed libraries
	scripts/test-install.sh
	@if $(HAS_KOTLIN); then scripts/test-kotlin.sh --install; fi
	scripts/test-swift.sh --install

test-crate: setup ### verify the Rust packages, and build HEAD offline in a vendored project
	scripts/test-crate.sh

test-polyglot: build $(POLYGLOT) ### test the demo in four languages
	$(PACKAGE_PYTEST) examples/polyglot

# `make test-full` runs only a few rounds.
kill: ROUNDS ?= 200
kill: $(BINARY) ### kill nodes at random under load and check for lost writes: ROUNDS=200 SEED=n, POWER=1 for power failures
	$(COPY) DISTKV_BIN="$$PWD/$(BINARY)" ROUNDS=$(ROUNDS) SEED=$(SEED) POWER=$(POWER) \
		$(TESTS) --test it -- kill:: --include-ignored --nocapture

moves: ROUNDS ?= 50
moves: $(BINARY) ### kill nodes during replica moves while others join and leave: ROUNDS=50 SEED=n
	$(COPY) DISTKV_BIN="$$PWD/$(BINARY)" ROUNDS=$(ROUNDS) SEED=$(SEED) \
		$(TESTS) --test it -- moves:: --include-ignored --nocapture

soak: MINUTES ?= 60
soak: $(BINARY) ### run three nodes with TLS under mixed operations and faults, checking for data loss and leaks: MINUTES=60 SEED=n
	$(COPY) DISTKV_BIN="$$PWD/$(BINARY)" MINUTES=$(MINUTES) SEED=$(SEED) \
		$(TESTS) --test it -- soak:: --include-ignored --nocapture

sim: SEEDS ?= 100
sim: setup ### deterministic simulation with faults: SEEDS=n FIRST=n; SEED=n replays a seed, STEPS=file saves its trace, BUG=name injects a bug, MIXED=1 varies the election timeouts, DEPLOYS=1 replaces instances, LOCAL=1 uses local reads, ARCHIVE=1 recovers from an archive, HOSTS=n allows up to 30 nodes
	$(SIM) $(if $(SEED),--seed $(SEED),--seeds $(SEEDS)) $(if $(FIRST),--first $(FIRST)) $(if $(MIXED),--mixed-timeouts) $(if $(DEPLOYS),--deploys) $(if $(LOCAL),--local-reads) $(if $(ARCHIVE),--archive) $(if $(HOSTS),--hosts $(HOSTS)) $(addprefix --inject ,$(BUG)) $(if $(STEPS),--steps $(STEPS))

fuzz: MINUTES ?= 5
fuzz: TARGET ?= abi archive backup config import keys log records wire
fuzz: setup ### fuzz untrusted input and on-disk formats: MINUTES=n per target, TARGET=name for one target
	scripts/fuzz.sh $(MINUTES) $(TARGET)

races: setup ### check the C ABI for undefined behaviour and the core for data races; needs nightly Rust
	scripts/races.sh

include tests/bench/bench.mk

## --- maintenance --------------------------------------------------------------------------------

fix: setup generate ## format the code and regenerate the bindings
	scripts/version.sh
	cargo fmt --all

reference: setup ### regenerate docs/reference/cli.md from the --help text
	$(COPY) WRITE_REFERENCE=1 $(TESTS) --tests --quiet the_reference; cp "$$SOURCE_COPY/docs/reference/cli.md" docs/reference/

generate: setup .venv/.tools ### regenerate the bindings from bindings/api.rs, and the C header and its reference
	$(ENV) cargo run --quiet --locked -p xtask

clean: ## remove build outputs, except the cached RocksDB
	rm -rf dist .venv
	CARGO_TARGET_DIR="$${CARGO_TARGET_DIR:-$${DISTKV_CACHE:-$${XDG_CACHE_HOME:-$$HOME/.cache}/distkv}/target}" cargo clean
