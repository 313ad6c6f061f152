# Everything a person or a machine does with this repository. `make help` lists the targets.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
ifndef PARALLEL
.NOTPARALLEL: # except for the groups of targets that `make test` runs at once
endif
SUBMAKE = $(MAKE) --no-print-directory SKIP_SETUP=1

PREFIX ?= /usr/local
DESTDIR ?=

VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
SONAME := libdistkv.so.0
SHARED := libdistkv.so.$(VERSION)

# Sets the target directory and RocksDB; the first time ever this builds RocksDB (6 minutes).
ENV := . scripts/env.sh;

# The same for release builds: where `make trained` was run, the compiler is told what runs most.
COUNTS := dist/counts.profdata
RELEASE := $(ENV) [ ! -e $(COUNTS) ] || export RUSTFLAGS="$${RUSTFLAGS:-} -Cprofile-use=$$PWD/$(COUNTS)";

# What a build result depends on; cargo itself then decides what to compile.
sources = $(shell find $(1) -type f -not -name '*_test.rs' -not -path '*/tests/*' \
	-not -path '*/.*' -not -path '*/__pycache__/*' -not -name '*.so' 2>/dev/null)
CORE := Cargo.toml Cargo.lock $(wildcard $(COUNTS)) $(call sources,kvcore proto)
PROGRAM := $(CORE) $(call sources,examples/standalone)

# $(call cached,NAME,OUTPUTS): runs the target compile-NAME, unless the user's cache has its outputs for these prerequisites.
cached = @scripts/cached.sh $(1) '$^' '$(2)' $(SUBMAKE) compile-$(1)

BINARY := dist/bin/distkv
LIBRARY := dist/lib/$(SHARED) dist/lib/libdistkv.a
HEADERS := $(addprefix dist/,$(sort include/distkv.h $(wildcard include/*.h include/*.hpp include/distkv/*.hpp)))
PKGCONFIG := dist/lib/pkgconfig/distkv.pc
CMAKE := $(addprefix dist/lib/cmake/distkv/,distkv-config.cmake distkv-config-version.cmake)

.PHONY: help setup build docs test-docs package client-only check-targets trained kotlin kotlin-if-available swift demo polyglot-demo test test-full test-rust test-long test-injected test-sanitizers test-compat compat test-sim test-python test-c test-install test-crate test-packages test-platforms test-kotlin test-swift \
	test-rollout test-polyglot test-deploy test-frameworks test-operations test-browser conformance kill moves soak upgrade sim fuzz races bench bench-quick bench-auto bench-local bench-local-reads profile measure measure-quick bench-security bench-isolation bench-transactions bench-counter bench-groups bench-network bench-limits bench-large bench-queues bench-coordination bench-backup bench-scaling bench-regression bench-sqlite bench-django bench-celery bench-du bench-bindings placement check \
	compile-program compile-library compile-wheel compile-uniffi compile-conformance compile-tests compile-swift-tests fix reference generate header install clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: ## install missing Debian packages; SKIP_SETUP=1 skips this
	@$(if $(SKIP_SETUP),:,scripts/setup.sh)

## --- building -----------------------------------------------------------------------------------

build: setup $(BINARY) $(LIBRARY) $(HEADERS) $(PKGCONFIG) $(CMAKE) .venv/.tools .venv/.wheel ## build the binary, C library and Python wheel into dist/ and .venv
	@du --dereference --apparent-size -h $(BINARY) dist/lib/libdistkv.so dist/python/*.whl | awk '{ print "built: " $$2 " (" $$1 ")" }'

$(BINARY): $(PROGRAM) | setup
	$(call cached,program,$@)

compile-program:
	$(RELEASE) cargo build --release --locked -p distkv-standalone
	@$(ENV) install -D -m 755 "$$CARGO_TARGET_DIR/release/distkv" $(BINARY)

$(LIBRARY) &: $(CORE) $(call sources,bindings/c) | setup
	$(call cached,library,$(LIBRARY))
	@ln -sfn $(SHARED) dist/lib/$(SONAME)
	@ln -sfn $(SONAME) dist/lib/libdistkv.so

# Cargo leaves the standard library's debug information and bitcode in a static library.
compile-library:
	$(RELEASE) cargo build --release --locked -p distkv-c
	@$(ENV) out=$$CARGO_TARGET_DIR/release; \
	install -D -m 755 "$$out/libdistkv.so" dist/lib/$(SHARED); \
	objcopy --strip-debug --remove-section=.llvmbc --remove-section=.llvmcmd "$$out/libdistkv.a" dist/lib/libdistkv.a

trained: setup ## `make build` with profile-guided optimization (15 more minutes)
	scripts/train.sh $(COUNTS)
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

# What the wheel and the demo need. The environment is recreated if its Python no longer exists.
.venv/.build-tools: python/requirements-dev.txt | setup
	@.venv/bin/python -c '' 2>/dev/null || { rm -rf .venv; "$$(scripts/python.sh)" -m venv .venv; }
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --constraint $< maturin tqdm
	@touch $@

.venv/.tools: python/requirements-dev.txt .venv/.build-tools
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r $<
	@touch $@

dist/python/.built: $(PROGRAM) $(call sources,python) .venv/.build-tools | setup
	@rm -rf dist/python
	$(call cached,wheel,dist/python)
	@touch $@

compile-wheel:
	$(RELEASE) .venv/bin/maturin build --release --locked --manifest-path python/Cargo.toml \
		--interpreter "$$PWD/.venv/bin/python" --out dist/python

.venv/.wheel: dist/python/.built
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --force-reinstall dist/python/*.whl
	@touch $@

# What Kotlin and Swift share: a library, and the sources that call it, which uniffi's generator reads out of
# the library's symbols. Those are left out of what is handed on.
UNIFFI := dist/uniffi/lib/libdistkv_uniffi.so
$(UNIFFI): $(CORE) $(wildcard bindings/uniffi/*.toml) bindings/uniffi/build.rs scripts/prelink.sh $(call sources,bindings/uniffi/src bindings/uniffi/generator) | setup
	$(call cached,uniffi,dist/uniffi)

compile-uniffi:
	$(RELEASE) cargo build --release --locked -p distkv-uniffi
	@mkdir -p $(dir $(UNIFFI))
	$(ENV) cargo run --quiet --locked -p uniffi-bindgen -- generate --no-format --language kotlin --language swift \
		--out-dir dist/uniffi "$$CARGO_TARGET_DIR/release/libdistkv_uniffi.so"
	@$(ENV) strip -o $(UNIFFI) "$$CARGO_TARGET_DIR/release/libdistkv_uniffi.so"
	$(ENV) scripts/prelink.sh "$$CARGO_TARGET_DIR"/release/libdistkv_uniffi.{a,so} dist/uniffi/libdistkv_swift.a

JAR := dist/kotlin/lib/distkv.jar
$(JAR): $(UNIFFI) $(call sources,bindings/uniffi/kotlin)
	mvn --batch-mode --quiet -f bindings/uniffi/kotlin package -DskipTests
	@install -m 644 dist/kotlin/target/distkv.jar $@

kotlin: $(JAR) ## build the Kotlin and Java package and its dependencies into dist/kotlin/lib

HAS_KOTLIN := { command -v javac && command -v mvn; } >/dev/null
kotlin-if-available: $(UNIFFI)
	@if $(HAS_KOTLIN); then $(SUBMAKE) kotlin; else echo 'skipped: Kotlin needs a JDK and Maven'; fi

# What has not changed keeps its time, so that Swift compiles only what has.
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

swift: $(SWIFT) ## build the Swift package and its native library into dist/swift/distkv

demo: $(BINARY) .venv/.wheel ## start a local cluster, kill a node and verify that no data is lost
	.venv/bin/python examples/python/demo.py

.venv/.docs-tools: scripts/manual/requirements.txt .venv/.build-tools
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r $<
	@touch $@

# rustdoc gets its own output directory, so that its search does not list the test crates that `make check` documents.
docs: .venv/.docs-tools ## build the manual and the API references into dist/docs; fails on a broken link
	@rm -rf dist/docs
	.venv/bin/python scripts/manual/build.py dist/docs
	$(ENV) CARGO_BUILD_BUILD_DIR="$$CARGO_TARGET_DIR" RUSTDOCFLAGS="-D warnings" \
		cargo doc --locked --no-deps -p kvcore -p distkv --features distkv/serde --target-dir dist/rustdoc
	@cp -r dist/rustdoc/doc dist/docs/api/rust
	@echo "Open file://$$PWD/dist/docs/index.html"

.venv/.package-tools: scripts/requirements-package.txt .venv/.tools
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r $<
	@touch $@

package: build $(UNIFFI) .venv/.package-tools ## build a wheel, sdist, tarball and jar for glibc 2.28 into dist/package, with profile-guided optimization: PGO=off or reuse, TARGET=rust-triple
	scripts/package.sh $(VERSION)

test-packages: package ## install the packages, and HEAD with pip and cargo, outside the checkout: ROUTES="sdist pip-git"
	scripts/test-packages.sh $(ROUTES)

PLATFORMS := aarch64-unknown-linux-gnu x86_64-unknown-linux-musl aarch64-apple-darwin
test-platforms: ## on x86-64, build the packages for arm64, musl and macOS, and run those for Linux: OPTIMIZE=0
	@$(if $(SKIP_SETUP),:,scripts/setup.sh qemu-user-static libc6-arm64-cross musl llvm)
	@for target in $(PLATFORMS); do $(SUBMAKE) package TARGET=$$target PARTS='tarball wheel'; done
	$(PYTEST) -o pythonpath="$$PWD/tests/compat" tests/platforms

client-only: ## build the C and UniFFI libraries without RocksDB into dist/client-only: TARGET=rust-triple
	export ROCKSDB_LIB_DIR=unused; $(ENV) cargo build --release --locked -p distkv-c -p distkv-uniffi --no-default-features \
		--features client-only --target $(or $(TARGET),host-tuple) --target-dir dist/client-only
	@# A program that links the library loads it by its soname.
	@find dist/client-only/*/release -maxdepth 1 -name libdistkv.so -printf '%h\n' | xargs -I{} ln -sfn libdistkv.so {}/$(SONAME)

check-targets: ## type-check for macOS, iOS, Android and Linux on aarch64
	scripts/check-targets.sh

# Not there as long as a language is missing, so that the next `make` looks again.
POLYGLOT := dist/polyglot/.built
$(POLYGLOT): $(LIBRARY) $(HEADERS) $(PKGCONFIG) $(UNIFFI) scripts/polyglot.sh $(call sources,bindings/uniffi examples/polyglot)
	scripts/polyglot.sh

polyglot-demo: build $(POLYGLOT) ## run Python, C++, Kotlin and Swift programs that share jobs in one cluster
	.venv/bin/python examples/polyglot/polyglot.py

install: SHARE = $(DESTDIR)$(PREFIX)/share
install: ## copy dist/ to $(DESTDIR)$(PREFIX), with the manual and completions; run `make build` first, without root
	@test -e $(BINARY) -a -e $(PKGCONFIG) || { echo 'the program or the C library is not built: run `make build` first' >&2; exit 1; }
	install -d $(addprefix $(DESTDIR)$(PREFIX)/,bin lib/pkgconfig lib/cmake/distkv include/distkv)
	install -m 755 $(BINARY) $(DESTDIR)$(PREFIX)/bin/
	install -m 755 dist/lib/$(SHARED) $(DESTDIR)$(PREFIX)/lib/
	install -m 644 dist/lib/libdistkv.a $(DESTDIR)$(PREFIX)/lib/
	cp -P dist/lib/$(SONAME) dist/lib/libdistkv.so $(DESTDIR)$(PREFIX)/lib/
	install -m 644 $(filter-out dist/include/distkv/%,$(HEADERS)) $(DESTDIR)$(PREFIX)/include/
	install -m 644 $(filter dist/include/distkv/%,$(HEADERS)) $(DESTDIR)$(PREFIX)/include/distkv/
	install -m 644 $(PKGCONFIG) $(DESTDIR)$(PREFIX)/lib/pkgconfig/
	install -m 644 $(CMAKE) $(DESTDIR)$(PREFIX)/lib/cmake/distkv/
	install -d $(SHARE)/distkv
	install -m 644 bindings/c/distkv.supp $(SHARE)/distkv/
	install -d $(addprefix $(SHARE)/,man/man1 bash-completion/completions zsh/site-functions fish/vendor_completions.d)
	$(BINARY) man $(SHARE)/man/man1 >/dev/null
	$(BINARY) completion bash >$(SHARE)/bash-completion/completions/distkv
	$(BINARY) completion zsh >$(SHARE)/zsh/site-functions/_distkv
	$(BINARY) completion fish >$(SHARE)/fish/vendor_completions.d/distkv.fish
	@echo 'For Python: pip install dist/python/*.whl'

## --- testing ------------------------------------------------------------------------------------

# Everything is built first, so that no compiler competes with a cluster's timers. The simulation has its own clock.
AT_ONCE = $(SUBMAKE) PARALLEL=1 --jobs --output-sync=target
CONFORMANCE := dist/conformance/table
test: setup ## the tests that every change must pass, in every language (each also alone: test-rust, test-sim, test-python, test-c, ...)
	@$(AT_ONCE) test-sim compile-tests build kotlin-if-available compile-swift-tests $(CONFORMANCE)
	@$(SUBMAKE) test-rust test-python test-operations test-docs
	@$(AT_ONCE) test-compat test-c test-kotlin test-swift
	@$(SUBMAKE) conformance

test-full: test test-long test-injected test-sanitizers test-install test-crate test-polyglot test-deploy test-rollout test-frameworks test-browser compat ## all tests: also long fault scenarios, injected bugs, valgrind and sanitizers, clean installs, deployment, frameworks, the status page, compatibility

# The tests of whole clusters start what was built, not a second, unoptimized build of it. The
# extension module has nothing for cargo to test: Python tests it. Always the same packages: others would
# ask for other features of what they share, and have it compiled anew.
TESTS := cargo test --no-fail-fast --workspace --exclude distkv-python --locked
# Most tests wait for timers and disks, so more of them run at once than there are cores.
THREADS ?= $(shell echo $$((2 * $$(nproc))))
test-rust: $(BINARY)
	$(ENV) DISTKV_BIN="$$PWD/$(BINARY)" $(TESTS) -- --test-threads=$(THREADS) $(ONLY)

compile-tests: setup
	$(ENV) $(TESTS) --no-run --quiet

test-long: $(BINARY)
	$(ENV) DISTKV_BIN="$$PWD/$(BINARY)" $(TESTS) --test it --test scripts -- --ignored $(ONLY)

# The simulation needs no RocksDB. The optimization level applies only to the workspace's crates.
SIM = export ROCKSDB_LIB_DIR=unused; $(ENV) CARGO_PROFILE_DEV_OPT_LEVEL=1 cargo run --quiet --locked -p sim --features machine --
test-sim: setup
	$(SIM) --seeds 3
	$(SIM) --seeds 4 --deploys
	$(SIM) --seeds 2 --local-reads

test-injected: setup
	$(SIM) --seeds 8
	$(SIM) --seeds 8 --mixed-timeouts
	$(SIM) --seeds 24 --deploys
	$(SIM) --seeds 200 --deploys --plant BalanceBeforeRepair
	$(SIM) --seeds 200 --deploys --plant NoProbation
	$(SIM) --seeds 8 --local-reads --mixed-timeouts
	$(SIM) --seeds 200 --local-reads --plant IgnoredHolder
	$(SIM) --seeds 200 --local-reads --plant UnappliedLocalRead
	$(SIM) --seeds 200 --local-reads --plant UnrevokedReadLease
	$(SIM) --seeds 200 --local-reads --plant VotingGrantor
	$(SIM) --seeds 200 --plant SkippedSync
	$(SIM) --seeds 200 --plant ForgottenVote
	$(SIM) --seeds 200 --plant EndlessLease
	$(SIM) --seeds 200 --plant StaleConfirmation
	$(SIM) --seeds 200 --plant LostSessions
	$(SIM) --seeds 200 --plant HalfChange
	$(SIM) --seeds 200 --plant Heap
	$(SIM) --seeds 200 --plant BlindCommands
	$(SIM) --seeds 200 --plant NoReadLock
	$(SIM) --seeds 200 --plant LostDecision
	$(SIM) --seeds 200 --plant IgnoredLock
	$(SIM) --seeds 200 --plant NoDeletionList
	$(SIM) --seeds 200 --plant DroppedEvent
	$(SIM) --seeds 200 --plant EarlyExpiry
	$(SIM) --seeds 200 --plant UnloggedExpiry
	$(SIM) --seeds 200 --plant UncheckedFence
	$(SIM) --seeds 200 --plant UnconfirmedCut
	$(SIM) --seeds 200 --plant UnresolvedCut
	$(SIM) --seeds 200 --plant ServingParent
	$(SIM) --seeds 200 --plant UninheritedSessions
	$(SIM) --seeds 200 --plant SkippedFence
	$(SIM) --seeds 200 --plant JobClaimedTwice
	$(SIM) --seeds 200 --plant IgnoredStall
	$(SIM) --seeds 200 --plant NoElectionBackoff
	$(SIM) --seeds 200 --plant TransferToSlowDisk
	$(SIM) --seeds 200 --plant IgnoredLinks
	$(SIM) --seeds 200 --plant IgnoredZones
	$(SIM) --seeds 200 --plant NoLeaderBackoff
	$(SIM) --seeds 200 --plant WrongIdentity --quiet

PYTEST := .venv/bin/python -m pytest -c python/pyproject.toml --rootdir .
test-python: build
	$(PYTEST) --numprocesses=$(THREADS) --dist=loadfile python/tests examples/python

# The part of `compat` that needs no build of a release.
test-compat: build
	$(PYTEST) tests/compat/test_{fixture,symbols,python_api,cli_options,grpc,http,adapters}.py

compat: build kotlin-if-available $(SWIFT) ## test the programs, clients and data of every release against this version
	$(PYTEST) tests/compat
	@for release in $$(cat tests/compat/releases.txt); do $(SUBMAKE) upgrade FROM=$$release; done

test-deploy: build ## test certificate rotation, grpcurl, the Go and Node clients, Prometheus and the files in examples/deploy
	tools=$$(scripts/deploy-tools.sh); PATH="$$PATH:$$tools" .venv/bin/python -m pytest --numprocesses=3 tests/deploy

test-rollout: build ## take a gunicorn service with ephemeral nodes through deploys, scaling and crashes
	.venv/bin/python -m pytest -s tests/rollout

test-operations: build ## stage incidents on real processes and follow the runbook; test revocation and the other credentials
	.venv/bin/python -m pytest --numprocesses=$(THREADS) tests/operations

test-docs: build .venv/.docs-tools ## follow the tutorial and the production checklist, and build the site and check its links
	.venv/bin/python -m pytest --numprocesses=2 --dist=loadfile tests/docs

test-browser: build ## test the status page in Chromium, and save screenshots in dist/screenshots
	@$(if $(SKIP_SETUP),:,scripts/setup.sh chromium fonts-dejavu-core)
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r tests/operations/requirements.txt
	SCREENSHOTS="$$PWD/dist/screenshots" .venv/bin/python -m pytest tests/operations/test_status_page.py

test-frameworks: build $(JAR) ## run the frameworks' own tests on the adapters, and services in gunicorn, uWSGI, Apache, Spring Boot and Tomcat
	scripts/test-frameworks.sh

test-c: build
	scripts/test-c.sh

test-sanitizers: build
	scripts/test-c.sh --full

test-install: build kotlin-if-available $(SWIFT)
	scripts/test-install.sh
	@if $(HAS_KOTLIN); then scripts/test-kotlin.sh --install; fi
	scripts/test-swift.sh --install

test-crate: setup ## verify the Rust packages, and build HEAD offline in a vendored project
	scripts/test-crate.sh

test-kotlin: $(BINARY) kotlin-if-available
	@if $(HAS_KOTLIN); then scripts/test-kotlin.sh; fi

compile-swift-tests: $(SWIFT)
	scripts/swift.sh swift build --build-tests --disable-swift-testing --package-path dist/swift/distkv --scratch-path dist/swift/build || [ $$? = 77 ]

test-swift: $(BINARY) $(SWIFT)
	scripts/test-swift.sh

test-polyglot: build $(POLYGLOT)
	$(PYTEST) examples/polyglot

$(CONFORMANCE): $(CORE) tests/conformance/Cargo.toml $(call sources,bindings/rust tests/conformance/src) | setup
	$(call cached,conformance,$(@D))

compile-conformance:
	$(RELEASE) cargo build --release --locked -p conformance
	@$(ENV) install -D --strip -t $(dir $(CONFORMANCE)) "$$CARGO_TARGET_DIR"/release/{conformance,table}

conformance: build $(UNIFFI) $(CONFORMANCE) ## replay the same scripts in each binding, and print the table: LANGUAGES="rust python"
	$(CONFORMANCE) tests/conformance $(LANGUAGES)

# The rounds; `make test-full` has a few of them.
kill: ROUNDS ?= 200
kill: $(BINARY) ## kill nodes at random under load and check for lost writes: ROUNDS=200 SEED=n, POWER=1 for power failures
	$(ENV) DISTKV_BIN="$$PWD/$(BINARY)" ROUNDS=$(ROUNDS) SEED=$(SEED) POWER=$(POWER) \
		$(TESTS) --test it -- kill:: --include-ignored --nocapture

moves: ROUNDS ?= 50
moves: $(BINARY) ## kill nodes during replica moves while others join and leave: ROUNDS=50 SEED=n
	$(ENV) DISTKV_BIN="$$PWD/$(BINARY)" ROUNDS=$(ROUNDS) SEED=$(SEED) \
		$(TESTS) --test it -- moves:: --include-ignored --nocapture

soak: MINUTES ?= 60
soak: $(BINARY) ## run three nodes with TLS under mixed operations and faults, checking for data loss and leaks: MINUTES=60 SEED=n
	$(ENV) DISTKV_BIN="$$PWD/$(BINARY)" MINUTES=$(MINUTES) SEED=$(SEED) \
		$(TESTS) --test it -- soak:: --include-ignored --nocapture

# The newest tag, or the commit before this one.
upgrade: FROM ?= $(shell git describe --tags --abbrev=0 HEAD~1 2>/dev/null || git rev-parse HEAD~1)
upgrade: $(BINARY) ## test a rolling upgrade and rollback: FROM=commit or path of the older binary
	older=$$(scripts/older.sh "$(FROM)"); \
	$(ENV) DISTKV_BIN="$$PWD/$(BINARY)" UPGRADE_FROM="$$older" $(TESTS) --test it -- upgrade:: --include-ignored --nocapture

sim: SEEDS ?= 100
sim: setup ## deterministic simulation with faults: SEEDS=n FIRST=n; SEED=n replays a seed, STEPS=file saves its trace, PLANT=bug injects a bug, MIXED=1 varies the election timeouts, DEPLOYS=1 replaces instances, LOCAL=1 uses local reads, HOSTS=n allows up to 30 nodes
	$(SIM) $(if $(SEED),--seed $(SEED),--seeds $(SEEDS)) $(if $(FIRST),--first $(FIRST)) $(if $(MIXED),--mixed-timeouts) $(if $(DEPLOYS),--deploys) $(if $(LOCAL),--local-reads) $(if $(HOSTS),--hosts $(HOSTS)) $(if $(PLANT),--plant $(PLANT)) $(if $(STEPS),--steps $(STEPS))

fuzz: MINUTES ?= 5
fuzz: TARGET ?= abi backup config import keys log records wire
fuzz: setup ## fuzz untrusted input and on-disk formats: MINUTES=n per target, TARGET=name for one target
	scripts/fuzz.sh $(MINUTES) $(TARGET)

races: setup ## check the C ABI for undefined behaviour and the core for data races; needs nightly Rust
	scripts/races.sh

# What `measure` runs says whether what is promised holds, on this machine, and fails if it does not.
BENCH = $(RELEASE) DISTKV_BIN="$$PWD/$(BINARY)" cargo run --release --quiet --locked -p bench --bin

# The data lies beside the build results: /tmp may be in memory, where nothing has to be synced.
COMPARE = mkdir -p dist/data dist/bench; export TMPDIR="$$PWD/dist/data"; $(BENCH) compare --
STEP_headline := --headline --keys 1000000 --seconds 45 --warm-up 2 --runs 3
STEP_table := --table --seconds 2 --warm-up 0.5 --runs 3
STEP_curves := --systems etcd,distkv,grpc --loads puts,gets --seconds 2 --warm-up 0.5 --from-rate 2000
STEP_failover := --kills 10
STEP_growth := --growth --growth-sizes 4 --seconds 2
bench: STEPS ?= headline table curves failover growth
bench: $(BINARY) .venv/.plots ## compare with etcd 3.6 or newer (ETCD_BIN or PATH) and write docs/benchmarks.md (32 minutes); STEPS=name repeats one step
	@$(foreach step,$(STEPS),$(COMPARE) --publish $(or $(STEP_$(step)),$(error unknown step: $(step))) --json dist/bench/$(step).json;)
	.venv/bin/python tests/bench/report.py docs/benchmarks.md dist/bench

bench-quick: $(BINARY) ## a short comparison that publishes nothing (3 minutes); the last line has the main ratios
	@$(COMPARE) --loads puts,gets,lease-gets,batches --in-flight 1,256

bench-auto: $(BINARY) ## compare `--partitions auto`, the default and etcd (ETCD_BIN or PATH), and check that auto splits (20 minutes)
	$(COMPARE) --systems distkv,etcd,auto --loads puts,gets,scans,commits --in-flight 1,256 --clients 64 \
		--seconds 2 --warm-up 0.5 --runs 3 --json dist/bench/auto.json
	$(BENCH) saturation
	$(BENCH) scale-out -- --auto --nodes 12

.venv/.plots: tests/bench/requirements.txt .venv/.tools
	.venv/bin/python -m pip install --quiet --disable-pip-version-check -r $<
	@touch $@

measure: $(BINARY) ## check the performance targets: WAL, resource usage, catch-up, rebalancing, failover, scans, overload, idle CPU, startup (30 minutes)
	$(BENCH) log
	$(BENCH) overwrites
	$(BENCH) catch-up
	$(BENCH) elastic
	$(BENCH) failover
	$(BENCH) deletions
	$(BENCH) scan
	$(BENCH) pressure
	$(BENCH) idle
	$(BENCH) opening
	$(BENCH) security

measure-quick: $(BINARY) ## `make measure` with less data (8 minutes)
	$(BENCH) log -- --seconds 1
	$(BENCH) overwrites -- --written 1024 --held 256
	$(BENCH) catch-up -- --held 128 --usual 5
	$(BENCH) elastic -- --held 80 --usual 5
	$(BENCH) failover -- --kills 6 --freezes 3 --stops 3
	$(BENCH) deletions -- --keys 200000 --seconds 5
	$(BENCH) scan -- --keys 200000
	$(BENCH) pressure -- --seconds 3
	$(BENCH) idle -- --partitions 64 --seconds 10
	$(BENCH) opening -- --held 128

profile: $(BINARY) ## profile put and get: latency per stage, and flame graphs in dist/profile; needs Linux perf
	export DISTKV_LOG=off,stages=trace; $(BENCH) profile -- stages
	$(BENCH) profile -- flames

bench-security: $(BINARY) ## measure the cost of TLS, access control and metrics (5 minutes)
	$(BENCH) security

bench-isolation: $(BINARY) ## measure a light user beside each kind of misbehaving caller (3 minutes)
	$(BENCH) isolation

bench-transactions: $(BINARY) ## compare two-key transactions with etcd's (ETCD_BIN or PATH; 4 minutes)
	$(COMPARE) --loads commits,transfers --in-flight 1,256 --seconds 5 --rounds 3

bench-counter: build ## run transactions on one counter from 64 clients, of which none may fail (15 seconds)
	mkdir -p dist/data; TMPDIR="$$PWD/dist/data" .venv/bin/python tests/bench/counter.py

bench-groups: $(BINARY) ## compare transactions and scans within a key group with etcd's (ETCD_BIN or PATH; 4 minutes)
	$(COMPARE) --loads group-commits,group-transfers --in-flight 1,256 --seconds 3 --warm-up 0.5 --rounds 2
	$(COMPARE) --loads group-scans --in-flight 1 --clients 64 --seconds 3 --warm-up 0.5 --rounds 2

NETWORK := --loads puts,gets --in-flight 32 --runs 3 --keys 10000 --seconds 2 --warm-up 0.5
bench-network: $(BINARY) ## compare with etcd at round-trip times of 1 and 20 ms, and with one distant node (ETCD_BIN or PATH; 4 minutes)
	$(COMPARE) $(NETWORK) --rtt-ms 1
	$(COMPARE) $(NETWORK) --rtt-ms 20
	$(COMPARE) $(NETWORK) --rtt-ms 1 --distant-rtt-ms 20 --systems distkv,etcd,auto

bench-limits: $(BINARY) ## measure gRPC, replication and RocksDB alone, as limits for `make bench` (7 minutes, 4 GiB of disk)
	$(COMPARE) --rounds 3 --limits grpc,replication
	$(COMPARE) --rounds 3 --limits rocks-puts --keys 1000000 --seconds 45
	$(COMPARE) --rounds 3 --limits rocks-gets --keys 10000000 --warm-up 35

bench-large: SYSTEMS ?= distkv,etcd
bench-large: $(BINARY) ## compare gets on 10 million keys with etcd's (ETCD_BIN or PATH; 20 minutes, 18 GiB of disk): SYSTEMS=distkv,etcd
	$(COMPARE) --systems $(SYSTEMS) --loads gets --keys 10000000 --in-flight 256 --warm-up 35 --runs 3

bench-queues: $(BINARY) ## check the targets for 8 consumers, for the worker, and for claims with a million jobs waiting or done
	mkdir -p dist/data; export TMPDIR="$$PWD/dist/data"; $(BENCH) queues

bench-coordination: PARTS ?= latency handover fanout idle expiry
bench-coordination: $(BINARY) ## compare watches and locks with etcd's, and measure idle watches and mass expiry (8 minutes): PARTS="latency handover fanout idle expiry"
	ulimit -n hard; $(COMPARE) $(addprefix --coordination=,$(PARTS)) --seconds 3 --warm-up 0.5 --rounds 3

bench-backup: SIZES ?= 500MiB 5GiB
bench-backup: $(BINARY) ## check the targets of backup and restore; needs about 6 times the largest size on disk: SIZES="500MiB 5GiB"
	mkdir -p dist/data; export TMPDIR="$$PWD/dist/data"; $(BENCH) backup -- $(SIZES)

bench-scaling: $(BINARY) ## check the targets for splitting 1 GiB and for the load on 3, 6 and 12 nodes (8 minutes, 12 GiB of disk): RATE=n calls a second during the split
	mkdir -p dist/data; export TMPDIR="$$PWD/dist/data"; $(BENCH) scale-out; $(BENCH) split $(if $(RATE),-- --rate $(RATE))

bench-regression: $(BINARY) .venv/.wheel ## compare the instructions and rates of puts and gets with a release: BASELINE=path/to/distkv (8 minutes)
	status=0; .venv/bin/python tests/bench/instructions.py $(BASELINE) $(BINARY) || status=$$?; \
	$(BENCH) regression -- $(or $(BASELINE),$(error set BASELINE to the distkv program of an earlier build)); exit $$status

bench-sqlite: build ## compare synced puts from one Python thread with SQLite's (30 seconds)
	mkdir -p dist/data; TMPDIR="$$PWD/dist/data" .venv/bin/python tests/bench/versus_sqlite.py

bench-local: build ## measure gets in the host of a shared store, and the wake-ups of an idle store (1 minute)
	.venv/bin/python tests/bench/local_store.py

bench-local-reads: $(BINARY) ## compare three embedded nodes with and without local_reads, and etcd (ETCD_BIN or PATH; 4 minutes)
	$(COMPARE) --local-reads --keys 10000 --seconds 2 --warm-up 0.5 --runs 3

bench-django: build ## compare the Django cache with those on SQLite and Redis (valkey-server or redis-server on PATH; 1 minute)
	mkdir -p dist/data; TMPDIR="$$PWD/dist/data" .venv/bin/python tests/bench/django_caches.py

bench-celery: build ## compare Celery on distkv and on Valkey (valkey-server or redis-server on PATH; 5 minutes)
	mkdir -p dist/data; TMPDIR="$$PWD/dist/data" .venv/bin/python tests/bench/celery_brokers.py

bench-du: build ## measure the time and accuracy of `distkv du` on 10 million keys (3 minutes, 2 GiB of disk)
	mkdir -p dist/data; TMPDIR="$$PWD/dist/data" .venv/bin/python tests/bench/du.py

bench-bindings: build ## measure each binding's call overhead relative to the core: LANGUAGES="C Python"
	$(BENCH) bindings -- $(LANGUAGES)

placement: setup ## compute placement and metadata costs for 10 to 1,000 nodes
	$(BENCH) placement

# With --examples, `cargo doc` enables the same features as `cargo check --all-targets`, so it compiles nothing.
CLIPPY := $(ENV) RUSTC_WORKSPACE_WRAPPER="$$PWD/scripts/clippy.sh"
check: setup .venv/.tools .venv/.docs-tools ## check formatting, lints, rustdoc, lock file, generated files and licences; modifies no source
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
	else echo 'check: licences not checked: there is no prebuilt cargo-deny for this machine, and building one takes long (`cargo install cargo-deny` to have it)'; fi

## --- maintenance --------------------------------------------------------------------------------

fix: setup generate ## format the code, regenerate the bindings and copy the version from Cargo.toml
	scripts/version.sh
	cargo fmt --all

reference: setup ## regenerate docs/cli.md from the --help text
	$(ENV) WRITE_REFERENCE=1 $(TESTS) -p distkv-standalone --lib the_reference

header: generate
generate: setup .venv/.tools ## regenerate the bindings from bindings/api.rs, and the C header and its reference
	$(ENV) cargo run --quiet --locked -p xtask

clean: ## remove build outputs, except RocksDB in the user's cache
	rm -rf dist .venv "$${DISTKV_CACHE:-$${XDG_CACHE_HOME:-$$HOME/.cache}/distkv}/products"
	CARGO_TARGET_DIR="$${CARGO_TARGET_DIR:-$${XDG_CACHE_HOME:-$$HOME/.cache}/distkv/target}" cargo clean
