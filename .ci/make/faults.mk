# Runs that kill, cut off and confuse jobs for longer than the tests do.

##@ Faults

demo-lake: setup-test ## Stream flights from Kafka to Iceberg while the job is killed and upgraded (FILE=path replaces the bundled month)
	cargo build $(ALL) --example lake
	@.ci/lake with .ci/demo-lake $(CARGO_TARGET_DIR)/ci/examples/lake $(FILE)

demo-changes: setup-test ## Mirror a PostgreSQL table to Iceberg while the job is killed and restored
	cargo build $(ALL) --example mirror
	@.ci/lake with .ci/postgres with .ci/demo-changes $(CARGO_TARGET_DIR)/ci/examples/mirror

sim: setup-test ## Simulate checkpoints and crash recovery with SEEDS=n seeds, starting at SEED=s
	@SEEDS='$(SEEDS)' SEED='$(SEED)' .ci/sim

fuzz: setup-test ## Fuzz the parsers of Avro, CSV, schema ids and Kafka's batches for MINUTES=n each, or only TARGET=name
	@MINUTES='$(MINUTES)' TARGET='$(TARGET)' .ci/fuzz

valgrind: setup-test ## Run the tests of the Kafka source's unsafe code under valgrind, which you must install
	cargo test $(ALL) --exclude engine-docs --lib kafka::source::batch \
	  --config 'target."cfg(unix)".runner = "valgrind --suppressions=$(CURDIR)/.config/valgrind.supp --error-exitcode=1 --leak-check=full --errors-for-leak-kinds=definite --show-leak-kinds=definite"'

chaos: setup-test ## Kill running jobs KILLS=n times, with WORKERS=n processes each, and compare their output with a run without kills
	@KILLS='$(KILLS)' SEED='$(SEED)' WORKERS='$(WORKERS)' .ci/chaos

chaos-jobs: setup-test ## Compare JOBS=n random jobs, and as many applications with random calls, with their models (SEED=s)
	@TIDEGATE_CHAOS_JOBS='$(or $(JOBS),1000)' TIDEGATE_CHAOS_SEED='$(SEED)' cargo test $(ALL) --test jobs -- --nocapture --quiet --test-threads 1 random_jobs random_calls

chaos-actors: setup-test ## Kill the example `bank` KILLS=n times under its clients, and hand keyed actors over HANDOVERS=n times
	cargo build $(ALL) --bins --example bank --example visits
	@TIDEGATE_KILLS='$(or $(KILLS),100)' TIDEGATE_HANDOVERS='$(or $(HANDOVERS),20)' \
	  cargo test $(ALL) --test programs --test cluster -- --nocapture --quiet --test-threads 1 bank:: handovers::keyed_actors::

chaos-storage: setup-test ## Cut the power of jobs, damage their checkpoints, fill their disks and set their clocks, in ROUNDS=n rounds from SEED=s
	@TIDEGATE_CHAOS_ROUNDS='$(or $(ROUNDS),1000)' TIDEGATE_CHAOS_SEED='$(SEED)' \
	  .ci/lake with cargo test $(ALL) --test storage -- --nocapture --quiet random_faults

chaos-kafka: setup-test ## Kill a Kafka-to-Kafka job KILLS=n times and its broker BROKER_KILLS=n times (WORKERS=n processes)
	@KILLS='$(KILLS)' SEED='$(SEED)' WORKERS='$(WORKERS)' BROKER_KILLS='$(BROKER_KILLS)' .ci/chaos-kafka

chaos-batches: setup-test ## Compare Kafka's two data paths on HISTORIES=n random histories (SEED=s), and run the other tests of Kafka on each
	@TIDEGATE_CHAOS_HISTORIES='$(or $(HISTORIES),1000)' TIDEGATE_CHAOS_SEED='$(SEED)' \
	  cargo test $(ALL) --test kafka -- --nocapture --quiet both_readers_agree_on_interleaved
	@TIDEGATE_KAFKA_DATA_PATH=batches $(MAKE) test SUITE=kafka,broker-faults,long-kafka
	@TIDEGATE_KAFKA_DATA_PATH=librdkafka $(MAKE) test SUITE=kafka,broker-faults,long-kafka

chaos-brokers: sql-programs ## Check exactly-once output through restarts, moves, quotas and late commits on three brokers of Kafka 3.9 and 4 (TEST=name)
	@$(SQL_TESTS) $(SQL_PYTHON) -m unittest discover -v -s integration-tests/sql -p chaos_brokers.py $(if $(TEST),-k '$(TEST)')

chaos-cluster: setup-test ## Kill, stop and disconnect random processes of a cluster for MINUTES=n, and check the results of its jobs
	@TIDEGATE_CHAOS_MINUTES='$(or $(MINUTES),1)' TIDEGATE_CHAOS_SEED='$(SEED)' .ci/cluster random_processes chaos-cluster flights

chaos-life: setup-test ## Stop, resume, rescale, upgrade and kill a job in STEPS=n random steps from SEED=s, and compare its output with a model
	cargo build $(ALL) --bins --example life
	@TIDEGATE_CHAOS_STEPS='$(or $(STEPS),100)' TIDEGATE_CHAOS_SEED='$(SEED)' \
	  .ci/with-servers cargo test $(ALL) --test cluster -- --nocapture --quiet life::random_steps

chaos-lakes: setup-test ## Kill and rescale jobs that write to a bucket, to Parquet and to Iceberg, KILLS=n times each
	cargo build $(ALL) --example lake_rows
	@TIDEGATE_KILLS='$(or $(KILLS),200)' TIDEGATE_CHAOS_SEED='$(SEED)' \
	  .ci/lake with cargo test $(ALL) --test lakes --test suite -- --nocapture --quiet --test-threads 3 random_kills iceberg::kills

chaos-changes: setup-test ## Check that a table's mirrors stay correct through KILLS=n kills, STEPS=n changes to the table, a database restart and an upgrade
	cargo build $(ALL) --bins --example shop_changes
	@TIDEGATE_KILLS='$(or $(KILLS),200)' TIDEGATE_STEPS='$(or $(STEPS),500)' TIDEGATE_CHAOS_SEED='$(SEED)' \
	  TIDEGATE_POSTGRES_18=$$(.ci/postgres install 18) .ci/keep-failure chaos-changes .ci/lake with .ci/postgres with \
	  cargo test $(ALL) --test changes --test lakes -- --nocapture --quiet random_kills_and random_changes random_events

chaos-lookups: sql-programs ## Compare lookups in LOOKUPS=n random tables of PostgreSQL with plain joins, in Rust and in SQL
	@TIDEGATE_LOOKUPS='$(or $(LOOKUPS),2000)' TIDEGATE_CHAOS_SEED='$(SEED)' .ci/postgres with \
	  cargo test $(ALL) --test suite -- --nocapture --quiet random_lookups
	@LOOKUPS='$(or $(LOOKUPS),2000)' $(SQL_TESTS) .ci/postgres with \
	  $(SQL_PYTHON) -m unittest discover -s integration-tests/sql -p test_lookups.py -k random

lake-upkeep: setup-test ## Commit upserts to an Iceberg table COMMITS=n times, and show its files, metadata and read time
	cargo build $(ALL) --example shop_changes
	@TIDEGATE_COMMITS='$(or $(COMMITS),2000)' .ci/lake with .ci/postgres with cargo test $(ALL) --test lakes -- --nocapture --quiet many_commits

chaos-formats: sql-programs ## Exchange CASES=n random tables with pyarrow, DuckDB and polars, in Rust and SQL (SEED=s)
	cargo build $(ALL) --exclude engine-docs --example any_columns
	@.ci/lake with .ci/lake python -B integration-tests/lake/chaos_formats.py $(CARGO_TARGET_DIR)/ci '$(or $(CASES),200)' '$(or $(SEED),0)'

debezium-messages: setup-test ## Record again what a real Debezium sends for PostgreSQL's types, in each of its modes
	.ci/postgres with sh -c '.ci/debezium record "$$TIDEGATE_POSTGRES"'

parquet-files: setup-test ## Compare the rows of the Parquet files in FOLDER=path with pyarrow's, such as those of apache/parquet-testing
	cargo build $(ALL) --example lake_rows
	@.ci/lake python integration-tests/lake/corpus.py $(CARGO_TARGET_DIR)/ci/examples/lake_rows '$(or $(FOLDER),$(error name it: FOLDER=path))'

failover: setup-test ## Kill the leading JobManager KILLS=n times; fails if an election takes over 1 s or output pauses for 100 ms
	@TIDEGATE_KILLS='$(or $(KILLS),20)' TIDEGATE_LEADS_MS=1000 TIDEGATE_GAP_MS=100 .ci/cluster leads_within failover ticks

region-failover: setup ## Measure copies, planned moves and LOSSES=n losses of a region; fails if a failover takes over 10 s or a protected job repeats output
	@LOSSES='$(LOSSES)' CLUSTERS='$(CLUSTERS)' .ci/regions failover

region-faults: setup-test ## Delay, drop and cut the traffic between regions, for FAULT_SECONDS=n each
	@FAULT_SECONDS='$(FAULT_SECONDS)' .ci/regions faults
