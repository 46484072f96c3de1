# One door to everything a developer does here. `make` alone explains.

# Builds with all features go to a cache outside the checkout, so that a fresh clone need not compile RocksDB again.
# `make demo` and `cargo` by hand share ./target instead. A CARGO_TARGET_DIR of your own wins everywhere.
CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)
ALL_FEATURES := install install-sql sql-programs test-sql chaos-sql sql-suites sql-scripts sql-runs bench-sql manual pictures check test test-slow doc-examples sim valgrind chaos chaos-jobs chaos-kafka chaos-brokers chaos-cluster chaos-life chaos-lakes chaos-formats chaos-changes lake-upkeep demo-changes bench-changes demo-lake parquet-files bench-parquet backlog failover region-failover region-faults flink-clients rest-latency state-speed s3 platforms golden bench bench-real bench-latency bench-flink bench-workers worker-memory growth growth-keys growth-cluster handover-gap autoscale lint docs format clippy page test-long house-rules deny advisories package semver upgrade-test dist dist-check dist-test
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

setup: ## Install missing tools, and print the name of each
	@.ci/setup
	@.ci/rocksdb $(ROCKSDB)

setup-test:
	@.ci/setup test
	@.ci/rocksdb $(ROCKSDB)

demo: ## Run the flights job on a bundled month of real data, and check its result
	@.ci/demo

demo-lake: setup ## Stream flights from Kafka to Iceberg while the job is killed and upgraded (FILE=path replaces the bundled month)
	cargo build $(ALL) --example lake
	@.ci/lake with .ci/demo-lake $(CARGO_TARGET_DIR)/ci/examples/lake $(FILE)

demo-changes: setup ## Mirror a PostgreSQL table to Iceberg while the job is killed and restored
	cargo build $(ALL) --example mirror
	@.ci/lake with .ci/postgres with .ci/demo-changes $(CARGO_TARGET_DIR)/ci/examples/mirror

install: setup-test ## Install the command `tidegate` for the tutorial and for development; `make dist` is for production
	cargo install --locked --profile ci --features cluster --path .

install-sql: setup-test ## Install `tidegate-sql`, which `tidegate sql` runs
	cargo install --locked --features tidegate/rocksdb --path sql

kafka: setup ## Start an Apache Kafka broker on localhost:9092 (.ci/kafka stop ends it)
	@.ci/kafka

##@ Check

check: setup ## Check an edit quickly: formatting, house rules, clippy, and the unit tests of the changed crates or of SQL
	@$(LOOP) check

# A selection may contain slow tests, which need more tools.
test: $(if $(CHANGED)$(SUITE)$(TEST),setup,setup-test) ## Run the main tests: units, jobs, kills, Kafka, PostgreSQL, S3, clusters (select with CHANGED=1, SUITE=name or TEST=name)
	@$(LOOP) test

test-slow: setup ## Run the rest of CI: lints, docs, public API, regions, browser, schema registry, lakes, CDC, SQL, Docker, Kubernetes, time limits
	@$(LOOP) test-slow

test-long: setup ## Run all suites with more records and seeds, including those that CI skips, the packages and the doc examples
	@$(LOOP) test-long

##@ Parts of the checks

lint: setup format clippy scripts house-rules deny ## Check formatting, clippy, Python files, house rules and licences

format: setup ## Check the formatting (cargo fmt --all fixes it)
	cargo fmt --all --check

clippy: setup ## Run clippy on all targets; a warning is an error
	cargo clippy $(ALL) --exclude engine-docs --all-targets -- -D warnings

scripts: setup ## Check Python files with ruff and mypy, and test the scripts that run the tests
	@.ci/scripts

house-rules: setup ## Check the repository's conventions, listed in integration-tests/tests/house_rules/main.rs
	cargo test $(ALL) --test house_rules

page: ## Check the dashboard's sources, and that its built page is up to date (`.ci/page update` rebuilds it)
	@.ci/page

alerts: ## Test the alert rules with promtool
	@.ci/alerts

deny: setup ## Check the licences and sources of the dependencies with cargo-deny
	@.ci/deny

package: setup ## Package the crates, and check that the packages compile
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
	cargo build $(ALL) --exclude engine-docs --bins --example long_haul --example own_functions --example nexmark --example bottlenecks --example large_key --example recipes
	cargo test $(SQL_UNITS) --no-run

test-sql: sql-programs ## Test SQL against DuckDB and Flink's recorded results, with kills, edits and real servers, and test the REST API
	cargo test $(SQL_UNITS) --quiet
	@$(SQL_TESTS) .ci/with-servers $(SQL_PYTHON) -m unittest discover -v -s integration-tests/sql

chaos-sql: sql-programs ## Kill and edit QUERIES=n random queries, and compare their results with DuckDB (SEED=n picks other queries)
	@$(SQL_TESTS) .ci/with-servers $(SQL_PYTHON) -m unittest discover -s integration-tests/sql -p test_chaos.py

sql-suites: sql-programs ## Record Flink's results again, and run the queries in NEXMARK=path and SQLLOGICTEST=path
	$(SQL_TESTS) python3 integration-tests/sql/test_functions.py
	$(SQL_TESTS) python3 integration-tests/sql/test_like_flink.py
	$(SQL_TESTS) $(SQL_PYTHON) integration-tests/sql/nexmark.py $(call OUTSIDE,NEXMARK,nexmark/nexmark)
	$(SQL_TESTS) python3 integration-tests/sql/sqllogictest.py $(call OUTSIDE,SQLLOGICTEST,gregrahn/sqllogictest)

sql-scripts: sql-programs ## Check the public scripts in CORPORA=path, and print how many pass and why the others fail
	$(SQL_TESTS) python3 integration-tests/sql/public_scripts.py $(SQL_CORPORA)

sql-runs: sql-programs ## Run the cookbook's recipes in CORPORA=path, and compare TPC-H with DuckDB
	$(SQL_TESTS) "$$(.ci/tool python tpch duckdb 'tpchgen-cli~=2.0')/python" integration-tests/sql/public_runs.py $(SQL_CORPORA)

s3: setup ## Test checkpoints against a local S3 server (moto, installed into the cache)
	@TEST=s3:: $(LOOP) test

platforms: setup ## Test TaskManagers in a real Docker and a real Kubernetes, isolated from this machine's network; needs root
	@.ci/platforms

dist-check: setup ## Package the test build of the command, and check that it runs from another folder
	@.ci/release/dist-check

##@ Faults

sim: setup ## Simulate checkpoints and crash recovery with SEEDS=n seeds, starting at SEED=s
	@SEEDS='$(SEEDS)' SEED='$(SEED)' .ci/sim

fuzz: setup ## Fuzz the parsers of Avro, CSV and schema ids for MINUTES=n each, or only TARGET=name
	@MINUTES='$(MINUTES)' TARGET='$(TARGET)' .ci/fuzz

valgrind: setup ## Run the tests of the Kafka source's unsafe code under valgrind, which you must install
	cargo test $(ALL) --exclude engine-docs --lib kafka::source::batch \
	  --config 'target."cfg(unix)".runner = "valgrind --suppressions=$(CURDIR)/.config/valgrind.supp --error-exitcode=1 --leak-check=full --errors-for-leak-kinds=definite --show-leak-kinds=definite"'

chaos: setup ## Kill running jobs KILLS=n times, with WORKERS=n processes each, and compare their output with a run without kills
	@KILLS='$(KILLS)' SEED='$(SEED)' WORKERS='$(WORKERS)' .ci/chaos

chaos-jobs: setup ## Run JOBS=n random jobs at several speeds and with a crash, and compare them with a model (SEED=s)
	@TIDEGATE_CHAOS_JOBS='$(or $(JOBS),1000)' TIDEGATE_CHAOS_SEED='$(SEED)' cargo test $(ALL) --test jobs -- --nocapture --quiet random_jobs

chaos-kafka: setup ## Kill a Kafka-to-Kafka job KILLS=n times and its broker BROKER_KILLS=n times (WORKERS=n processes)
	@KILLS='$(KILLS)' SEED='$(SEED)' WORKERS='$(WORKERS)' BROKER_KILLS='$(BROKER_KILLS)' .ci/chaos-kafka

chaos-brokers: sql-programs ## Check exactly-once output through restarts, moves, quotas and late commits on three brokers of Kafka 3.9 and 4 (TEST=name)
	@$(SQL_TESTS) $(SQL_PYTHON) -m unittest discover -v -s integration-tests/sql -p chaos_brokers.py $(if $(TEST),-k '$(TEST)')

chaos-cluster: setup ## Kill, stop and disconnect random processes of a cluster for MINUTES=n, and check the results of its jobs
	@TIDEGATE_CHAOS_MINUTES='$(or $(MINUTES),1)' TIDEGATE_CHAOS_SEED='$(SEED)' .ci/cluster random_processes chaos-cluster flights

chaos-life: setup ## Stop, resume, rescale, upgrade and kill a job in STEPS=n random steps from SEED=s, and compare its output with a model
	cargo build $(ALL) --bins --example life
	@TIDEGATE_CHAOS_STEPS='$(or $(STEPS),100)' TIDEGATE_CHAOS_SEED='$(SEED)' \
	  .ci/with-servers cargo test $(ALL) --test cluster -- --nocapture --quiet life::random_steps

chaos-lakes: setup ## Kill and rescale jobs that write to a bucket, to Parquet and to Iceberg, KILLS=n times each
	cargo build $(ALL) --example lake_rows
	@TIDEGATE_KILLS='$(or $(KILLS),200)' TIDEGATE_CHAOS_SEED='$(SEED)' \
	  .ci/lake with cargo test $(ALL) --test lakes --test suite -- --nocapture --quiet --test-threads 3 random_kills iceberg::kills

chaos-changes: setup ## Check that a table's mirrors stay correct through KILLS=n kills, STEPS=n changes to the table, a database restart and an upgrade
	cargo build $(ALL) --bins --example shop_changes
	@TIDEGATE_KILLS='$(or $(KILLS),200)' TIDEGATE_STEPS='$(or $(STEPS),500)' TIDEGATE_CHAOS_SEED='$(SEED)' \
	  TIDEGATE_POSTGRES_18=$$(.ci/postgres install 18) .ci/lake with .ci/postgres with \
	  cargo test $(ALL) --test changes --test lakes -- --nocapture --quiet random_kills_and random_changes random_events

lake-upkeep: setup ## Commit upserts to an Iceberg table COMMITS=n times, and show its files, metadata and read time
	cargo build $(ALL) --example shop_changes
	@TIDEGATE_COMMITS='$(or $(COMMITS),2000)' .ci/lake with .ci/postgres with cargo test $(ALL) --test lakes -- --nocapture --quiet many_commits

chaos-formats: sql-programs ## Exchange CASES=n random tables with pyarrow, DuckDB and polars, in Rust and SQL (SEED=s)
	cargo build $(ALL) --exclude engine-docs --example any_columns
	@.ci/lake with .ci/lake python -B integration-tests/lake/chaos_formats.py $(CARGO_TARGET_DIR)/ci '$(or $(CASES),200)' '$(or $(SEED),0)'

debezium-messages: setup ## Record again what a real Debezium sends for PostgreSQL's types, in each of its modes
	.ci/postgres with sh -c '.ci/debezium record "$$TIDEGATE_POSTGRES"'

parquet-files: setup ## Compare the rows of the Parquet files in FOLDER=path with pyarrow's, such as those of apache/parquet-testing
	cargo build $(ALL) --example lake_rows
	@.ci/lake python integration-tests/lake/corpus.py $(CARGO_TARGET_DIR)/ci/examples/lake_rows '$(or $(FOLDER),$(error name it: FOLDER=path))'

failover: setup ## Kill the leading JobManager KILLS=n times; fails if an election takes over 1 s or output pauses for 100 ms
	@TIDEGATE_KILLS='$(or $(KILLS),20)' TIDEGATE_LEADS_MS=1000 TIDEGATE_GAP_MS=100 .ci/cluster leads_within failover ticks

region-failover: setup ## Measure copies, planned moves and LOSSES=n losses of a region; fails if a failover takes over 10 s or a protected job repeats output
	@LOSSES='$(LOSSES)' CLUSTERS='$(CLUSTERS)' .ci/regions failover

region-faults: setup ## Delay, drop and cut the traffic between regions, for FAULT_SECONDS=n each
	@FAULT_SECONDS='$(FAULT_SECONDS)' .ci/regions faults

##@ Measure

bench: setup ## Measure the NEXMark queries against bare loops
	"$$(.ci/example nexmark full)" --bench

bench-real: setup ## Compare jobs on Kafka topics and files with Flink, DuckDB and a bare loop; OPTIONS=--help lists the choices
	@.ci/bench/real $(OPTIONS)

bench-latency: setup ## Measure the latency of results in Kafka, of checkpoints every 20 ms and of RocksDB writes; OPTIONS=--help lists the choices
	cargo build $(FAST) --example kafka_bench --example state_figures
	.ci/bench/latency $(CARGO_TARGET_DIR)/release/examples/kafka_bench $(OPTIONS)
	$(CARGO_TARGET_DIR)/release/examples/state_figures 10000000 spilled

bench-flink: setup ## Compare with Apache Flink on this machine, and print the rows of the table in docs/benchmarks.md
	@.ci/bench/flink

bench-sql: setup ## Compare the CPU time of the queries in NEXMARK=path with Flink's SQL; OPTIONS=--help lists the choices
	cargo build --release --package tidegate-sql --package tidegate --features tidegate/jemalloc --bin tidegate-sql --example own_functions --example nexmark
	TIDEGATE_PROGRAMS=$(CARGO_TARGET_DIR)/release python3 -B integration-tests/sql/nexmark.py $(call OUTSIDE,NEXMARK,nexmark/nexmark) --speed $(OPTIONS)
	TIDEGATE_PROGRAMS=$(CARGO_TARGET_DIR)/release python3 -B integration-tests/sql/growth.py rolling

bench-parquet: setup ## Compare a job that writes Parquet with Arrow's own writer
	"$$(.ci/example parquet_bench)"

bench-changes: setup ## Compare PostgreSQL CDC with Debezium, read a transaction of GIGABYTES=n, and time upsert commits to Iceberg
	.ci/lake with .ci/postgres with .ci/bench/changes "$$(.ci/example changes_bench)" $(or $(GIGABYTES),1)

bench-workers: setup ## Measure two workers against one process, and their connection against a bare TCP stream
	"$$(.ci/example nexmark full)" --bench --bench-only workers

rest-latency: setup ## Measure the REST API with 1,000 jobs and 10,000 checkpoints; fails if the 99th percentile exceeds 20 ms
	@TIDEGATE_REST_P99_MS=20 .ci/cluster rest_answers rest-latency flights

state-speed: setup ## Measure state on a cluster; fails below 1,000,000 operations per second, or if acknowledgements take over 10 ms
	@TIDEGATE_STATE_OPERATIONS=1000000 TIDEGATE_ACKNOWLEDGED_MS=10 .ci/cluster state_keeps_up state-speed counts

worker-memory: setup ## Print the memory of ten workers under back pressure for MINUTES=n; fails if they exceed their budget
	cargo build $(FAST) --example floods
	TIDEGATE_BUDGET_WORKERS=10 TIDEGATE_BUDGET_SECONDS=$$((60 * $(or $(MINUTES),10))) cargo test $(FAST) --test recovery -- --nocapture stay_within_their_memory

# TIDEGATE_GROWTH names the optimised example `accounts`, if it is built already.
GROWTH = program=$${TIDEGATE_GROWTH:-$$(.ci/example accounts full)} && cargo build $(NO_SQL) --bins --example accounts --example trickle \
  && TIDEGATE_GROWTH=$$program cargo test $(NO_SQL)

growth: growth-keys ## Count a job's bytes, requests, threads and memory, and repeat with ten times its parallelism, state and age
	@$(GROWTH) --test recovery --test kafka -- --include-ignored --nocapture --quiet --test-threads 1 growth::

growth-keys: setup ## Measure one large key; FIGURES chooses among operators, size, sorting and flink
	cargo build $(FAST) --exclude engine-docs --bin tidegate-sql --example large_key
	TIDEGATE_PROGRAMS=$(CARGO_TARGET_DIR)/release python3 -B integration-tests/sql/growth.py $(or $(FIGURES),operators size sorting frames)

growth-cluster: export TIDEGATE_GROWTH_MEGABYTES = $(MEGABYTES)
growth-cluster: export TIDEGATE_GROWTH_CHECKPOINTS = $(CHECKPOINTS)
growth-cluster: setup ## Measure a job on 50 TaskManagers (CASE=a_wide), one with MEGABYTES=n of state (a_large) and one over CHECKPOINTS=n (age)
	@$(GROWTH) --test cluster -- --ignored --nocapture --quiet --test-threads 1 growth::$(CASE)

backlog: setup ## Copy MEGABYTES=n from Kafka to PostgreSQL and Kafka on a TaskManager with 300 MB; fails if the job restarts
	cargo build $(ALL) --bins --example backlog
	@TIDEGATE_BACKLOG_MEGABYTES='$(or $(MEGABYTES),10000)' .ci/with-servers cargo test $(ALL) --test cluster -- --nocapture --quiet backlog::

handover-gap: setup ## Measure the pause in Kafka output during a rescale and an upgrade (KEYS=n of 100 bytes, INTERVAL=ms, BACKEND=name, RATE=n, TIMERS=1)
	cargo build $(FAST) --bin tidegate --example visits
	TIDEGATE_KEYS=$(or $(KEYS),100000) TIDEGATE_INTERVAL=$(or $(INTERVAL),1000) TIDEGATE_BACKEND=$(or $(BACKEND),memory) \
	  TIDEGATE_RATE='$(RATE)' TIDEGATE_TIMERS='$(TIMERS)' cargo test $(FAST) --test cluster -- --ignored --nocapture measure_the_gap

autoscale: setup ## Print the load and size of an autoscaled job for MINUTES=n (LOAD='options of the example rush')
	cargo build $(FAST) --bin tidegate --example rush
	TIDEGATE_MINUTES=$(or $(MINUTES),60) TIDEGATE_LOAD='$(or $(LOAD),--rate 1000 --peak 12000 --rise 1800)' \
	  cargo test $(FAST) --test cluster -- --ignored --nocapture follow_a_load

##@ Release

manual: setup-test ## Regenerate the manual's reference pages, and its examples with their output
	@TIDEGATE_WRITE_MANUAL=1 TEST=manual:: $(LOOP) test

pictures: sql-programs ## Retake the manual's screenshots of the dashboard
	@TIDEGATE_SCREENSHOTS=$(CURDIR)/docs/pictures TEST=pictures:: $(LOOP) test

semver: setup ## Compare the public API with that of the released version (cargo-semver-checks, installed into the cache)
	@.ci/semver

upgrade-test: setup ## Test a rolling upgrade of a cluster and its job from the released version to this checkout
	released=$$(.ci/released) && cargo build $(NO_SQL) --bins --example visits && TIDEGATE_RELEASED=$$released \
	  cargo test $(NO_SQL) --test cluster -- --ignored --nocapture --test-threads 1 handovers::released::

advisories: setup ## Look for known vulnerabilities of the dependencies; needs the network
	@.ci/deny advisories

flink-clients: setup ## Test a cluster with Flink's own CLI, dashboard and autoscaler
	@.ci/flink-clients

golden: setup ## Create a golden savepoint NAME=n in the current format; see integration-tests/tests/golden/README.md
	TIDEGATE_GOLDEN_KIND='$(KIND)' TIDEGATE_GOLDEN='$(or $(NAME),$(error name it: make golden NAME=0.2.0))' cargo test $(ALL) --test savepoints -- --ignored make_golden

dist: setup ## Build a release in target/dist: an archive, a Debian package and a container image
	@.ci/setup dist
	@.ci/release/dist

dist-test: dist ## Install what `make dist` has built on clean systems, and run a job there
	@.ci/release/dist-test
