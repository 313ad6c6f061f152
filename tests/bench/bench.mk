# Benchmarks, included by the top Makefile. They report a missed target, and fail only on a wrong result or a regression.

BENCH = $(RELEASE) DISTKV_BIN="$$PWD/$(BINARY)" cargo run --release --quiet $(MANIFEST) -p bench --bin

# Data directories are under dist/, because /tmp may be a tmpfs, where fsync does nothing.
ON_DISK := mkdir -p dist/data dist/bench; export TMPDIR="$$PWD/dist/data";
COMPARE = $(ON_DISK) $(BENCH) compare --

# Only the command line overrides this, not the environment.
NAME := etcd
BENCHMARKS := $(shell sed -n 's/^bench-\([a-z-]*\):.*/\1/p' tests/bench/bench.mk)
bench: ## run a benchmark: NAME=list lists them
	$(if $(filter $(NAME),$(BENCHMARKS)),,$(error there is no benchmark `$(NAME)`; see `make bench NAME=list`))
	@$(MAKE) --no-print-directory bench-$(NAME)

bench-list:
	@awk -F ':.* ### ' '/^bench-[a-z-]+:.* ### / { printf "  %-14s %s\n", substr($$1, 7), $$2 }' tests/bench/bench.mk

STEP_service = $(ON_DISK) .venv/bin/python tests/bench/service.py
STEP_table = $(COMPARE) --publish --table --seconds 2 --warm-up 0.5 --runs 3
STEP_headline = $(COMPARE) --publish --headline --keys 1000000 --seconds 45 --warm-up 2 --runs 3
STEP_failover = $(COMPARE) --publish --kills 10
STEP_django = $(ON_DISK) .venv/bin/python tests/bench/django_caches.py
STEP_celery = $(ON_DISK) .venv/bin/python tests/bench/celery_brokers.py
STEP_everyday = tests/bench/callers/build.sh; $(ON_DISK) .venv/bin/python tests/bench/everyday.py
bench-etcd: STEPS ?= table service headline failover django celery everyday
bench-etcd: build $(JAR) .venv/.bench-tools ### the default: compare with etcd 3.6 or newer (ETCD_BIN or PATH), Valkey and SQLite, and write docs/reference/benchmarks.md (35 minutes); STEPS=name repeats one step
	@command -v valkey-server >/dev/null || { echo 'the published results need valkey-server in the PATH' >&2; exit 1; }
	@$(foreach step,$(STEPS),$(or $(STEP_$(step)),$(error unknown step: $(step))) --json dist/bench/$(step).json; \
		git rev-parse --short HEAD >dist/bench/$(step).commit;)
	.venv/bin/python tests/bench/report.py docs/reference/benchmarks.md dist/bench

bench-quick: $(BINARY) ### a short comparison that publishes nothing (3 minutes); the last line has the main ratios
	@$(COMPARE) --loads puts,gets,lease-gets,batches --in-flight 1,256

bench-auto: $(BINARY) ### check that `--partitions auto` splits under load, and as nodes join (5 minutes)
	$(BENCH) saturation
	$(BENCH) scale-out -- --auto --nodes 12

.venv/.bench-tools: tests/bench/requirements.txt .venv/.tools
	.venv/bin/python -m pip install --quiet --disable-pip-version-check -r $<
	@touch $@

measure: bench-targets
bench-targets: $(BINARY) ### check the performance targets: WAL, resource usage, catch-up, rebalancing, failover, scans, overload, idle CPU, startup (30 minutes)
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

measure-quick: bench-targets-quick
bench-targets-quick: $(BINARY) ### `targets` with less data (8 minutes)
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

profile: bench-profile
bench-profile: $(BINARY) ### profile put and get: latency per stage, and flame graphs in dist/profile; needs Linux perf
	export DISTKV_LOG=off,stages=trace; $(BENCH) profile -- stages
	$(BENCH) profile -- flames

bench-security: $(BINARY) ### measure the cost of TLS, access control and metrics (5 minutes)
	$(BENCH) security

bench-isolation: $(BINARY) ### measure a light user beside each kind of misbehaving caller (3 minutes)
	$(BENCH) isolation

bench-counter: build ### run transactions on one counter from 64 clients, of which none may fail (15 seconds)
	$(ON_DISK) .venv/bin/python tests/bench/counter.py

bench-snapshots: build ### scan a snapshot of a million keys beside writers, and add to one counter from 64 callers (3 minutes)
	$(ON_DISK) .venv/bin/python tests/bench/snapshots.py

bench-queues: $(BINARY) ### check the targets for 8 consumers, for the worker, and for claims with a million jobs waiting or done
	$(ON_DISK) $(BENCH) queues

bench-coordination: PARTS ?= latency handover fanout idle expiry
bench-coordination: $(BINARY) ### compare watches and locks with etcd's, and measure idle watches and mass expiry (8 minutes): PARTS="latency handover fanout idle expiry"
	ulimit -n hard; $(COMPARE) $(addprefix --coordination=,$(PARTS)) --seconds 3 --warm-up 0.5 --rounds 3

bench-backup: SIZES ?= 500MiB 5GiB
bench-backup: $(BINARY) ### check the targets of backup and restore; needs about 6 times the largest size on disk: SIZES="500MiB 5GiB"
	$(ON_DISK) $(BENCH) backup -- $(SIZES)

bench-scaling: $(BINARY) ### check the targets for splitting 1 GiB and for the load on 3, 6 and 12 nodes (8 minutes, 12 GiB of disk): RATE=n calls a second during the split
	$(ON_DISK) $(BENCH) scale-out; $(BENCH) split $(if $(RATE),-- --rate $(RATE))

bench-archive: build ### the archive on a local S3 server: write rate, increments, recovery of 1 GiB, requests (15 minutes)
	@$(if $(SKIP_SETUP),:,scripts/setup.sh iproute2)
	$(ON_DISK) scripts/with-s3.sh .venv/bin/python tests/archive/benchmark.py $(STEPS)

bench-deploys: MIB ?= 500 5120
bench-deploys: build ### take three instances with an archive through a rolling update, blue-green and scaling to zero; needs ten times the size on disk: MIB="500 5120" (35 minutes)
	$(ON_DISK) AWS_ENDPOINT_URL=http://127.0.0.1:1 .venv/bin/python tests/archive/deploys.py $(MIB)

bench-instances: INSTANCES ?= 50
bench-instances: build ### measure idle spares, and replace all instances of a service under writes: INSTANCES=50 (3 minutes)
	@$(if $(SKIP_SETUP),:,scripts/setup.sh iproute2)
	ulimit -n hard; $(ON_DISK) .venv/bin/python tests/rollout/many_instances.py --instances $(INSTANCES)

bench-regression: $(BINARY) .venv/.wheel ### compare the instructions and rates of puts and gets with a release: BASELINE=path/to/distkv (8 minutes)
	status=0; .venv/bin/python tests/bench/instructions.py $(BASELINE) $(BINARY) || status=$$?; \
	$(BENCH) regression -- $(or $(BASELINE),$(error set BASELINE to the distkv program of an earlier build)); exit $$status

bench-everyday: build $(JAR) .venv/.bench-tools ### compare everyday calls from Python, Java and C with SQLite and Valkey (valkey-server on PATH; 6 minutes)
	$(STEP_everyday)

bench-local: build ### measure gets in the host of a shared store, and the wake-ups of an idle store (1 minute)
	.venv/bin/python tests/bench/local_store.py

bench-memory: build ### measure how much a process grows with an embedded node, at a memory_limit of 128 MiB and at the default of a 256 MiB container (2 minutes)
	$(ON_DISK) for limit in 128 64; do .venv/bin/python tests/bench/embedded_memory.py --limit $$limit; done

bench-local-reads: $(BINARY) ### compare three embedded nodes with and without local_reads, and etcd (ETCD_BIN or PATH; 4 minutes)
	$(COMPARE) --local-reads --keys 10000 --seconds 2 --warm-up 0.5 --runs 3

bench-service: build .venv/.bench-tools ### run the README's configuration as six instances of four workers, beside etcd (ETCD_BIN or PATH) and Valkey (4 minutes)
	$(STEP_service)

bench-django: build ### compare the Django cache with those on SQLite and Redis (valkey-server or redis-server on PATH; 2 minutes)
	$(STEP_django)
	$(ON_DISK) .venv/bin/python tests/bench/django_counter.py

bench-celery: build ### compare Celery on distkv and on Valkey (valkey-server or redis-server on PATH; 2 minutes)
	$(STEP_celery)

bench-du: build ### measure the time and accuracy of `distkv du` on 10 million keys (3 minutes, 2 GiB of disk)
	$(ON_DISK) .venv/bin/python tests/bench/du.py

bench-bindings: build ### measure each binding's call overhead relative to the core: LANGUAGES="C Python"
	$(BENCH) bindings -- $(LANGUAGES)

placement: bench-placement
bench-placement: setup ### compute placement and metadata costs for 10 to 1,000 nodes
	$(BENCH) placement
