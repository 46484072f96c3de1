# Benchmarks. They are optimised in full, and need a quiet machine.

##@ Measure

bench: setup-test ## Measure the NEXMark queries against bare loops
	"$$(.ci/example nexmark full)" --bench

bench-actors: setup-test ## Measure messages between keyed actors against a bare loop, actix and Stateful Functions; OPTIONS=--help lists the choices
	"$$(.ci/example actors_bench)" --statefun "$$(.ci/bench/statefun-classpath)" $(OPTIONS)

bench-real: setup-test ## Compare jobs on Kafka topics and files with Flink, DuckDB and a bare loop; OPTIONS=--help lists the choices
	@.ci/bench/real $(OPTIONS)

bench-latency: setup-test ## Measure the latency of results in Kafka, of checkpoints every 20 ms and of RocksDB writes; OPTIONS=--help lists the choices
	cargo build $(FAST) $(BENCHMARKS) --example kafka_bench --example state_figures
	.ci/bench/latency $(CARGO_TARGET_DIR)/release/examples/kafka_bench $(OPTIONS)
	$(CARGO_TARGET_DIR)/release/examples/state_figures 10000000 spilled

bench-limits: setup ## Run the tests of pace and load one at a time, and fail if they exceed their limits of time
	@TIDEGATE_CHECK_LIMITS=1 NEXTEST_TEST_THREADS=1 SUITE=load $(LOOP) test

bench-flink: setup-test ## Compare with Apache Flink on this machine, and print the rows of the table in docs/benchmarks.md
	@.ci/bench/flink

bench-tpch: setup-test ## Compare the CPU time of TPC-H in CORPORA=path with Flink's streaming mode; OPTIONS=--help lists the choices
	cargo build --release --package tidegate-sql --package tidegate --features tidegate/jemalloc --bin tidegate-sql
	TIDEGATE_PROGRAMS=$(CARGO_TARGET_DIR)/release $(TPCH) --speed $(OPTIONS)

bench-sql: setup-test ## Compare the CPU time of the queries in NEXMARK=path with Flink's SQL; OPTIONS=--help lists the choices
	cargo build --release --package tidegate-sql --package tidegate --package benchmarks --features tidegate/jemalloc --bin tidegate-sql --example own_functions --example nexmark
	TIDEGATE_PROGRAMS=$(CARGO_TARGET_DIR)/release python3 -B integration-tests/sql/nexmark.py $(call OUTSIDE,NEXMARK,nexmark/nexmark) --speed $(OPTIONS)
	TIDEGATE_PROGRAMS=$(CARGO_TARGET_DIR)/release python3 -B integration-tests/sql/growth.py rolling

bench-parquet: setup-test ## Compare a job that writes Parquet with Arrow's own writer
	"$$(.ci/example parquet_bench)"

bench-changes: setup-test ## Compare PostgreSQL CDC with Debezium, read a transaction of GIGABYTES=n, and time upsert commits to Iceberg
	.ci/lake with .ci/postgres with .ci/bench/changes "$$(.ci/example changes_bench)" $(or $(GIGABYTES),1)

bench-workers: setup-test ## Measure two workers against one process, and their connection against a bare TCP stream
	"$$(.ci/example nexmark full)" --bench --bench-only workers

rest-latency: setup-test ## Measure the REST API with 1,000 jobs and 10,000 checkpoints; fails if the 99th percentile exceeds 20 ms
	@TIDEGATE_REST_P99_MS=20 .ci/cluster rest_answers rest-latency flights

state-speed: setup-test ## Measure state on a cluster; fails below 1,000,000 operations per second, or if acknowledgements take over 10 ms
	@TIDEGATE_STATE_OPERATIONS=1000000 TIDEGATE_ACKNOWLEDGED_MS=10 .ci/cluster state_keeps_up state-speed counts

worker-memory: setup-test ## Print the memory of ten workers under back pressure for MINUTES=n; fails if they exceed their budget
	cargo build $(FAST) --example floods
	TIDEGATE_BUDGET_WORKERS=10 TIDEGATE_BUDGET_SECONDS=$$((60 * $(or $(MINUTES),10))) cargo test $(FAST) --test recovery -- --nocapture stay_within_their_memory

# TIDEGATE_GROWTH names the optimised example `accounts`, if it is built already.
GROWTH = program=$${TIDEGATE_GROWTH:-$$(.ci/example accounts full)} && cargo build $(NO_SQL) --bins --example accounts --example trickle \
  && TIDEGATE_GROWTH=$$program cargo test $(NO_SQL)

growth: growth-keys growth-sizes ## Count a job's bytes, requests, threads and memory, and repeat with ten times its parallelism, state and age
	@$(GROWTH) --test recovery --test kafka -- --include-ignored --nocapture --quiet --test-threads 1 growth::

growth-keys: setup-test ## Measure one large key; FIGURES chooses among operators, size, sorting, frames, collections and flink
	cargo build $(FAST) --exclude engine-docs --bin tidegate-sql --example large_key
	TIDEGATE_PROGRAMS=$(CARGO_TARGET_DIR)/release python3 -B integration-tests/sql/growth.py $(or $(FIGURES),operators size sorting frames collections)

growth-sizes: setup-test ## Measure state beyond memory at each size of a key, with short and long rows; ONLY=text chooses jobs
	cargo build $(FAST) --exclude engine-docs --bin tidegate-sql --example key_sizes
	TIDEGATE_PROGRAMS=$(CARGO_TARGET_DIR)/release python3 -B integration-tests/sql/key_sizes.py --only '$(ONLY)'

growth-cluster: export TIDEGATE_GROWTH_MEGABYTES = $(MEGABYTES)
growth-cluster: export TIDEGATE_GROWTH_CHECKPOINTS = $(CHECKPOINTS)
growth-cluster: setup-test ## Measure a job on 50 TaskManagers (CASE=a_wide), one with MEGABYTES=n of state (a_large) and one over CHECKPOINTS=n (age)
	@$(GROWTH) --test cluster -- --ignored --nocapture --quiet --test-threads 1 growth::$(CASE)

backlog: setup-test ## Copy MEGABYTES=n from Kafka to PostgreSQL and Kafka on a TaskManager with 300 MB; fails if the job restarts
	cargo build $(ALL) --bins --example backlog
	@TIDEGATE_BACKLOG_MEGABYTES='$(or $(MEGABYTES),10000)' .ci/with-servers cargo test $(ALL) --test cluster -- --nocapture --quiet backlog::

handover-gap: setup-test ## Measure the pause in Kafka output during a rescale and an upgrade (KEYS=n of 100 bytes, INTERVAL=ms, BACKEND=name, RATE=n, TIMERS=1)
	cargo build $(FAST) --bin tidegate --example visits
	TIDEGATE_KEYS=$(or $(KEYS),100000) TIDEGATE_INTERVAL=$(or $(INTERVAL),1000) TIDEGATE_BACKEND=$(or $(BACKEND),memory) \
	  TIDEGATE_RATE='$(RATE)' TIDEGATE_TIMERS='$(TIMERS)' cargo test $(FAST) --test cluster -- --ignored --nocapture measure_the_gap

autoscale: setup-test ## Print the load and size of an autoscaled job for MINUTES=n (LOAD='options of the example rush')
	cargo build $(FAST) --bin tidegate --example rush
	TIDEGATE_MINUTES=$(or $(MINUTES),60) TIDEGATE_LOAD='$(or $(LOAD),--rate 1000 --peak 12000 --rise 1800)' \
	  cargo test $(FAST) --test cluster -- --ignored --nocapture follow_a_load
