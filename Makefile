# One door to everything a developer does here. `make` alone explains.

# Builds with all features go to a cache outside the checkout, so that a fresh clone need not compile RocksDB again.
# `make demo` and `cargo` by hand share ./target instead. A CARGO_TARGET_DIR of your own wins everywhere.
CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)
ALL_FEATURES := install install-sql sql-programs test-sql chaos-sql sql-suites sql-scripts sql-runs bench-sql manual pictures check test test-slow doc-examples sim valgrind chaos chaos-jobs chaos-kafka chaos-cluster chaos-life chaos-lakes chaos-formats chaos-changes lake-upkeep demo-changes bench-changes demo-lake parquet-files bench-parquet backlog failover region-failover region-faults flink-clients rest-latency state-speed s3 platforms golden bench bench-real bench-latency bench-flink bench-workers worker-memory growth growth-keys growth-cluster handover-gap autoscale lint docs format clippy page test-long house-rules deny advisories package semver upgrade-test dist dist-check dist-test
$(ALL_FEATURES): export CARGO_TARGET_DIR := $(or $(CARGO_TARGET_DIR),$(CACHE)/tidegate/target)

# RocksDB is linked as its project has compiled it, where that can be had; otherwise cargo compiles it.
ROCKSDB := $(CACHE)/tidegate/rocksdb
$(ALL_FEATURES): export ROCKSDB_LIB_DIR = $(ROCKSDB)
$(ALL_FEATURES): export ROCKSDB_COMPILE = $(shell [ -e $(ROCKSDB)/librocksdb.so ] || echo 1)

# All checks share the profile `ci`, which compiles quickly; what measures speed is optimised in full.
# `--workspace` everywhere, as another selection of packages may ask for other features of a
# dependency and would compile it twice.
ALL := --profile ci --workspace
NO_SQL := $(ALL) --exclude engine-docs --exclude tidegate-sql
FAST := --release --workspace

# Tests and examples are compiled without optimisation.
$(ALL_FEATURES): export RUSTC_WORKSPACE_WRAPPER := $(CURDIR)/.ci/rustc

# With huge pages, the compiler needs a tenth less time. Our programs' own jemalloc reads a variable with another name.
$(ALL_FEATURES): export MALLOC_CONF ?= thp:always,metadata_thp:always

# In tests, every channel is held to the grammar of streams, and every batch is encoded as if it went to another process.
check test test-slow test-long s3 doc-examples chaos-jobs: export TIDEGATE_CHECK_GRAMMAR := 1
check test test-slow test-long s3 doc-examples chaos-jobs: export TIDEGATE_CHECK_WIRE := 1

# LONG=1 gives the slowest tests more records and seeds.
test: export TIDEGATE_LONG = $(LONG)
test-long: export TIDEGATE_LONG = 1

LOOP := python3 -B .ci/loop --began $(shell date +%s)

.DEFAULT_GOAL := help
.PHONY: help setup setup-test scripts alerts demo fuzz kafka $(ALL_FEATURES)

# The steps of `lint` are meant to run in the order in which they are written.
.NOTPARALLEL:

##@ Start

help: ## Explain the targets (this text)
	@echo 'Tidegate: make TARGET, where TARGET is one of'
	@awk -F ':.*## ' '/^##@ / { printf "\n%s\n", substr($$0, 5) } /^[a-z0-9-]+:.*## / { printf "  %-15s %s\n", $$1, $$2 }' Makefile
	@echo
	@echo 'Build output: ./target for demo and for cargo by hand, $(CACHE)/tidegate/target for the others;'
	@echo 'CARGO_TARGET_DIR chooses another folder for all.'

setup: ## Install the tools that are missing, naming each; silent when all is there
	@.ci/setup
	@.ci/rocksdb $(ROCKSDB)

setup-test:
	@.ci/setup test
	@.ci/rocksdb $(ROCKSDB)

demo: ## Run the flights job on a bundled month of real data and compare with its answer
	@.ci/demo

demo-lake: setup ## Take flights from Kafka to Iceberg through a kill and an upgrade; a month of them, or those in FILE=path
	cargo build $(ALL) --example lake
	@.ci/lake with .ci/demo-lake $(CARGO_TARGET_DIR)/ci/examples/lake $(FILE)

demo-changes: setup ## Keep a table of PostgreSQL in Iceberg through a kill
	cargo build $(ALL) --example mirror
	@.ci/lake with .ci/postgres with .ci/demo-changes $(CARGO_TARGET_DIR)/ci/examples/mirror

install: setup-test ## Install the command `tidegate` for the tutorial and for development; `make dist` is for production
	cargo install --locked --profile ci --features cluster --path .

install-sql: setup-test ## Install `tidegate-sql`, which `tidegate sql` runs
	cargo install --locked --features tidegate/rocksdb --path sql

kafka: setup ## Start an Apache Kafka broker on localhost:9092 (.ci/kafka stop ends it)
	@.ci/kafka

##@ Check

check: setup ## After an edit: format, house rules, clippy, and the unit tests of the changed crates or those of SQL
	@$(LOOP) check

# A selection may contain slow tests, which need more tools.
test: $(if $(CHANGED)$(SUITE)$(TEST),setup,setup-test) ## Unit tests, whole jobs, kills, Kafka, PostgreSQL, S3, clusters; or only CHANGED=1, SUITE=name, TEST=name
	@$(LOOP) test

test-slow: setup ## The rest of CI: lints, docs, the public API, regions, browser, registry, lakes, changes, SQL, Docker and Kubernetes, limits of time
	@$(LOOP) test-slow

test-long: setup ## All suites with more records and seeds, also those for which CI has no time, the packages, and the examples in the docs
	@$(LOOP) test-long

##@ Parts of the checks

lint: setup format clippy scripts house-rules deny ## Format, clippy, Python, house rules, licences

format: setup ## Check the formatting (cargo fmt --all mends it)
	cargo fmt --all --check

clippy: setup ## Run clippy on all targets; a warning is an error
	cargo clippy $(ALL) --exclude engine-docs --all-targets -- -D warnings

scripts: setup ## Check Python files with ruff and mypy, and test the scripts that run the tests
	@.ci/scripts

house-rules: setup ## Run only the house rules: integration-tests/tests/house_rules/main.rs
	cargo test $(ALL) --test house_rules

page: ## Check the dashboard's sources, and compare its page with them; `.ci/page update` builds it
	@.ci/page

alerts: ## Test the alert rules with promtool
	@.ci/alerts

deny: setup ## Check the licences and sources of the dependencies with cargo-deny
	@.ci/deny

package: setup ## Make the packages of the crates, and check that they compile as users get them
	@.ci/package

docs: setup ## Build the API documentation; a warning is an error
	RUSTDOCFLAGS='-D warnings' cargo doc $(ALL) --no-deps

# The package engine-docs runs those of the engine, for which `test-slow` has no time. The flags save time, as in .ci/rustc.
test-slow: export SHORT_EXAMPLES := --exclude engine-docs
doc-examples: export RUSTDOCFLAGS = -C debug-assertions=off -C overflow-checks=on -C strip=symbols
doc-examples: setup ## Run the examples in the API documentation
	cargo test $(ALL) --exclude tidegate-engine $(SHORT_EXAMPLES) --doc --no-fail-fast -- --test-threads 4

# The second package asks for the features that the whole workspace would, so that nothing is compiled twice.
SQL_UNITS := --profile ci --package tidegate-sql --package integration-tests --lib
SQL_TESTS = HYPOTHESIS_STORAGE_DIRECTORY=$(CARGO_TARGET_DIR)/hypothesis TIDEGATE_PROGRAMS=$(CARGO_TARGET_DIR)/ci PYTHONPYCACHEPREFIX=$(CARGO_TARGET_DIR)/python
SQL_PYTHON = "$$(.ci/tool python sql-tests duckdb 'confluent-kafka~=2.16.0' 'openapi-python-client~=0.26.0' 'schemathesis~=4.3.0')/python"
OUTSIDE = '$(or $($1),$(error name a copy of $2 outside this checkout: $1=path))'
SQL_CORPORA = $(call OUTSIDE,CORPORA,the repositories in integration-tests/sql/corpora.py)

sql-programs: setup
	cargo build $(ALL) --exclude engine-docs --bins --example long_haul --example own_functions --example nexmark --example bottlenecks --example large_key
	cargo test $(SQL_UNITS) --no-run

test-sql: sql-programs ## Test SQL against DuckDB and Flink's recorded answers, with kills, edits, Kafka, PostgreSQL and a cluster; and the REST API with generated clients
	cargo test $(SQL_UNITS) --quiet
	@$(SQL_TESTS) .ci/with-servers $(SQL_PYTHON) -m unittest discover -v -s integration-tests/sql

chaos-sql: sql-programs ## Compare QUERIES=n random queries with DuckDB, through a kill and an edit; SEED=n chooses others
	@$(SQL_TESTS) .ci/with-servers $(SQL_PYTHON) -m unittest discover -s integration-tests/sql -p test_chaos.py

sql-suites: sql-programs ## Renew Flink's answers, and run the queries in NEXMARK=path and SQLLOGICTEST=path
	$(SQL_TESTS) python3 integration-tests/sql/test_functions.py
	$(SQL_TESTS) python3 integration-tests/sql/test_like_flink.py
	$(SQL_TESTS) $(SQL_PYTHON) integration-tests/sql/nexmark.py $(call OUTSIDE,NEXMARK,nexmark/nexmark)
	$(SQL_TESTS) python3 integration-tests/sql/sqllogictest.py $(call OUTSIDE,SQLLOGICTEST,gregrahn/sqllogictest)

sql-scripts: sql-programs ## Check the public scripts in CORPORA=path, and print the share that passes and the obstacles
	$(SQL_TESTS) python3 integration-tests/sql/public_scripts.py $(SQL_CORPORA)

sql-runs: sql-programs ## Run the cookbook's recipes in CORPORA=path, and compare TPC-H with DuckDB
	$(SQL_TESTS) "$$(.ci/tool python tpch duckdb 'tpchgen-cli~=2.0')/python" integration-tests/sql/public_runs.py $(SQL_CORPORA)

s3: setup ## Test checkpoints in S3 against a server of this machine (moto, installed into the cache)
	@TEST=s3:: $(LOOP) test

platforms: setup ## Test TaskManagers in a real Docker and a real Kubernetes, isolated from this machine's network; needs root
	@.ci/platforms

dist-check: setup ## Pack the program as the tests compile it, and run it from another folder
	@.ci/release/dist-check

##@ Faults

sim: setup ## Simulate checkpoints and recovery under crashes: SEEDS=n of them, from SEED=s on
	@SEEDS='$(SEEDS)' SEED='$(SEED)' .ci/sim

fuzz: setup ## Fuzz the parsers of Avro, CSV and schema ids for MINUTES=n each, or only TARGET=name
	@MINUTES='$(MINUTES)' TARGET='$(TARGET)' .ci/fuzz

valgrind: setup ## Run the tests of the Kafka source's unsafe code under valgrind, which you must install
	cargo test $(ALL) --exclude engine-docs --lib kafka::source::batch \
	  --config 'target."cfg(unix)".runner = "valgrind --suppressions=$(CURDIR)/.config/valgrind.supp --error-exitcode=1 --leak-check=full --errors-for-leak-kinds=definite --show-leak-kinds=definite"'

chaos: setup ## Kill running jobs KILLS=n times, with WORKERS=n processes each, and compare their output with a run without kills
	@KILLS='$(KILLS)' SEED='$(SEED)' WORKERS='$(WORKERS)' .ci/chaos

chaos-jobs: setup ## Compare JOBS=n random jobs from SEED=s on with a model, at several speeds and through a crash
	@TIDEGATE_CHAOS_JOBS='$(or $(JOBS),1000)' TIDEGATE_CHAOS_SEED='$(SEED)' cargo test $(ALL) --test jobs -- --nocapture --quiet random_jobs

chaos-kafka: setup ## Kill a job between two Kafka topics, KILLS=n times, with WORKERS=n processes, and the broker, BROKER_KILLS=n times
	@KILLS='$(KILLS)' SEED='$(SEED)' WORKERS='$(WORKERS)' BROKER_KILLS='$(BROKER_KILLS)' .ci/chaos-kafka

chaos-cluster: setup ## Kill and stop random processes of a cluster and cut its links for MINUTES=n, and compare the answers of its jobs
	@TIDEGATE_CHAOS_MINUTES='$(or $(MINUTES),1)' TIDEGATE_CHAOS_SEED='$(SEED)' .ci/cluster random_processes chaos-cluster flights

chaos-life: setup ## Stop, resume, rescale, upgrade and kill a job in STEPS=n random steps from SEED=s, and compare its output with a model
	cargo build $(ALL) --bins --example life
	@TIDEGATE_CHAOS_STEPS='$(or $(STEPS),100)' TIDEGATE_CHAOS_SEED='$(SEED)' \
	  .ci/with-servers cargo test $(ALL) --test cluster -- --nocapture --quiet life::random_steps

chaos-lakes: setup ## Kill and rescale jobs that write to a bucket, to Parquet and to Iceberg, KILLS=n times each
	cargo build $(ALL) --example lake_rows
	@TIDEGATE_KILLS='$(or $(KILLS),200)' TIDEGATE_CHAOS_SEED='$(SEED)' \
	  .ci/lake with cargo test $(ALL) --test lakes --test suite -- --nocapture --quiet --test-threads 3 random_kills iceberg::kills

chaos-changes: setup ## Kill jobs that follow a changing table KILLS=n times, alter it in STEPS=n ways, restart the database, upgrade a job, and compare the copies
	cargo build $(ALL) --bins --example shop_changes
	@TIDEGATE_KILLS='$(or $(KILLS),200)' TIDEGATE_STEPS='$(or $(STEPS),500)' TIDEGATE_CHAOS_SEED='$(SEED)' \
	  TIDEGATE_POSTGRES_18=$$(.ci/postgres install 18) .ci/lake with .ci/postgres with \
	  cargo test $(ALL) --test changes --test lakes -- --nocapture --quiet random_kills_and random_changes random_events

lake-upkeep: setup ## Commit upserts to a table of Iceberg COMMITS=n times, and show its files, its metadata and the time to read it
	cargo build $(ALL) --example shop_changes
	@TIDEGATE_COMMITS='$(or $(COMMITS),2000)' .ci/lake with .ci/postgres with cargo test $(ALL) --test lakes -- --nocapture --quiet many_commits

chaos-formats: sql-programs ## Exchange CASES=n random tables from SEED=s on with pyarrow, DuckDB and polars, in Rust and SQL
	cargo build $(ALL) --exclude engine-docs --example any_columns
	@.ci/lake with .ci/lake python -B integration-tests/lake/chaos_formats.py $(CARGO_TARGET_DIR)/ci '$(or $(CASES),200)' '$(or $(SEED),0)'

debezium-messages: setup ## Record again what a real Debezium sends for PostgreSQL's types, in each of its modes
	.ci/postgres with sh -c '.ci/debezium record "$$TIDEGATE_POSTGRES"'

parquet-files: setup ## Compare the rows of the Parquet files in FOLDER=path with pyarrow's, such as those of apache/parquet-testing
	cargo build $(ALL) --example lake_rows
	@.ci/lake python integration-tests/lake/corpus.py $(CARGO_TARGET_DIR)/ci/examples/lake_rows '$(or $(FOLDER),$(error name it: FOLDER=path))'

failover: setup ## Kill the leading JobManager KILLS=n times; a next one after more than 1 s, or a gap of 100 ms in the output, is an error
	@TIDEGATE_KILLS='$(or $(KILLS),20)' TIDEGATE_LEADS_MS=1000 TIDEGATE_GAP_MS=100 .ci/cluster leads_within failover ticks

region-failover: setup ## Lose a region LOSSES=n times, move jobs and copy checkpoints; records elsewhere after more than 10 s, or repeats of a protected job, are an error
	@LOSSES='$(LOSSES)' CLUSTERS='$(CLUSTERS)' .ci/regions failover

region-faults: setup ## Delay, drop and cut the traffic between regions, for FAULT_SECONDS=n in each way
	@FAULT_SECONDS='$(FAULT_SECONDS)' .ci/regions faults

##@ Measure

bench: setup ## Measure the NEXMark queries against bare loops
	"$$(.ci/example nexmark full)" --bench

bench-real: setup ## Compare jobs on Kafka topics and files with Flink, DuckDB and a bare loop; OPTIONS=--help lists the choices
	@.ci/bench/real $(OPTIONS)

bench-latency: setup ## Measure the age of results in Kafka, checkpoints every 20 ms and writes to RocksDB; OPTIONS=--help lists the choices
	cargo build --release --features kafka,rocksdb --example kafka_bench --example state_figures
	.ci/bench/latency $(CARGO_TARGET_DIR)/release/examples/kafka_bench $(OPTIONS)
	$(CARGO_TARGET_DIR)/release/examples/state_figures 10000000 spilled

bench-flink: setup ## Compare with Apache Flink on this machine, and print the rows of the table in docs/benchmarks.md
	@.ci/bench/flink

bench-sql: sql-programs ## Compare the CPU time of five queries in NEXMARK=path with Flink's SQL
	cargo build --release --package tidegate-sql --features tidegate/jemalloc
	$(SQL_TESTS) python3 integration-tests/sql/nexmark.py $(call OUTSIDE,NEXMARK,nexmark/nexmark) --speed $(CARGO_TARGET_DIR)/release/tidegate-sql

bench-parquet: setup ## Compare a job that writes Parquet with Arrow's own writer
	"$$(.ci/example parquet_bench)"

bench-changes: setup ## Read PostgreSQL's log beside Debezium, and a transaction of GIGABYTES=n; time commits of upserts to Iceberg
	.ci/lake with .ci/postgres with .ci/bench/changes "$$(.ci/example changes_bench)" $(or $(GIGABYTES),1)

bench-workers: setup ## Measure two workers against one process, and their connection against a bare TCP stream
	"$$(.ci/example nexmark full)" --bench --bench-only workers

rest-latency: setup ## Measure the REST API with 1,000 jobs and 10,000 checkpoints; more than 20 ms is an error
	@TIDEGATE_REST_P99_MS=20 .ci/cluster rest_answers rest-latency flights

state-speed: setup ## Measure the state of jobs on a cluster: less than 1,000,000 operations per second or acknowledgements after 10 ms are an error
	@TIDEGATE_STATE_OPERATIONS=1000000 TIDEGATE_ACKNOWLEDGED_MS=10 .ci/cluster state_keeps_up state-speed counts

worker-memory: setup ## Run ten workers behind a slow receiver for MINUTES=n, and print their memory; more than their budget is an error
	cargo build $(FAST) --example floods
	TIDEGATE_BUDGET_WORKERS=10 TIDEGATE_BUDGET_SECONDS=$$((60 * $(or $(MINUTES),10))) cargo test $(FAST) --test recovery -- --nocapture stay_within_their_memory

# TIDEGATE_GROWTH names the optimised example `accounts`, if it is built already.
GROWTH = program=$${TIDEGATE_GROWTH:-$$(.ci/example accounts full)} && cargo build $(NO_SQL) --bins --example accounts --example trickle \
  && TIDEGATE_GROWTH=$$program cargo test $(NO_SQL)

growth: growth-keys ## Count the bytes, requests, threads and memory of a job, at one size and at ten times its width, state and age
	@$(GROWTH) --test recovery --test kafka -- --include-ignored --nocapture --quiet --test-threads 1 growth::

growth-keys: setup ## Measure one large key; FIGURES chooses among operators, size, sorting and flink
	cargo build $(FAST) --exclude engine-docs --bin tidegate-sql --example large_key
	TIDEGATE_PROGRAMS=$(CARGO_TARGET_DIR)/release python3 -B integration-tests/sql/growth.py $(or $(FIGURES),operators size sorting)

growth-cluster: export TIDEGATE_GROWTH_MEGABYTES = $(MEGABYTES)
growth-cluster: export TIDEGATE_GROWTH_CHECKPOINTS = $(CHECKPOINTS)
growth-cluster: setup ## Change a job on 50 TaskManagers and one with MEGABYTES=n of state, and age one by CHECKPOINTS=n; or only CASE=a_wide, a_large or age
	@$(GROWTH) --test cluster -- --ignored --nocapture --quiet --test-threads 1 growth::$(CASE)

backlog: setup ## Copy MEGABYTES=n from Kafka to PostgreSQL and Kafka on a TaskManager with 300 MB; a restart is an error
	cargo build $(ALL) --bins --example backlog
	@TIDEGATE_BACKLOG_MEGABYTES='$(or $(MEGABYTES),10000)' .ci/with-servers cargo test $(ALL) --test cluster -- --nocapture --quiet backlog::

handover-gap: setup ## Print the gap that a reader of Kafka sees in a rescale and an upgrade, with KEYS=n of 100 bytes, INTERVAL=ms, BACKEND=name, RATE=n and TIMERS=1
	cargo build $(FAST) --bin tidegate --example visits
	TIDEGATE_KEYS=$(or $(KEYS),100000) TIDEGATE_INTERVAL=$(or $(INTERVAL),1000) TIDEGATE_BACKEND=$(or $(BACKEND),memory) \
	  TIDEGATE_RATE='$(RATE)' TIDEGATE_TIMERS='$(TIMERS)' cargo test $(FAST) --test cluster -- --ignored --nocapture measure_the_gap

autoscale: setup ## Print the load and the size of a job on a cluster that sizes itself, for MINUTES=n, with LOAD='options of the example rush'
	cargo build $(FAST) --bin tidegate --example rush
	TIDEGATE_MINUTES=$(or $(MINUTES),60) TIDEGATE_LOAD='$(or $(LOAD),--rate 1000 --peak 12000 --rise 1800)' \
	  cargo test $(FAST) --test cluster -- --ignored --nocapture follow_a_load

##@ Release

manual: setup-test ## Write the references of the manual again, and the examples with their output
	@TIDEGATE_WRITE_MANUAL=1 TEST=manual:: $(LOOP) test

pictures: sql-programs ## Take the manual's pictures of the dashboard again
	@TIDEGATE_SCREENSHOTS=$(CURDIR)/docs/pictures TEST=pictures:: $(LOOP) test

semver: setup ## Compare the public API with that of the released version (cargo-semver-checks, installed into the cache)
	@.ci/semver

upgrade-test: setup ## Replace the processes and the job of a cluster of the released version with today's, one by one
	released=$$(.ci/released) && cargo build $(NO_SQL) --bins --example visits && TIDEGATE_RELEASED=$$released \
	  cargo test $(NO_SQL) --test cluster -- --ignored --nocapture --test-threads 1 handovers::released::

advisories: setup ## Look for known vulnerabilities of the dependencies; needs the network
	@.ci/deny advisories

flink-clients: setup ## Let Flink's own command, dashboard and autoscaler manage a cluster, and check what they say
	@.ci/flink-clients

golden: setup ## Make a golden savepoint of today's format, NAME=n; see integration-tests/tests/golden/README.md
	TIDEGATE_GOLDEN_KIND='$(KIND)' TIDEGATE_GOLDEN='$(or $(NAME),$(error name it: make golden NAME=0.2.0))' cargo test $(ALL) --test savepoints -- --ignored make_golden

dist: setup ## Build a release in target/dist: an archive, a Debian package and a container image
	@.ci/setup dist
	@.ci/release/dist

dist-test: dist ## Install what `make dist` has built on clean systems, and run a job there
	@.ci/release/dist-test
