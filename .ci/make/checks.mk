# The parts of `make lint`, `test-slow` and `test-long`.

##@ Parts of the checks

test-chosen: setup ## Run the slow steps that CI chooses after `make test`, for the newest commits and the time that is left
	@$(LOOP) test-chosen

format: ## Check the formatting (cargo fmt --all fixes it)
	@.ci/setup format
	cargo fmt --all --check

clippy: ## Run clippy on all targets; a warning is an error
	@.ci/setup clippy
	cargo clippy $(ALL) $(BENCHMARKS) --exclude engine-docs --all-targets -- -D warnings

scripts: ## Check Python files with ruff and mypy, and test the scripts that run the tests
	@.ci/setup scripts
	@.ci/scripts

house-rules: setup-check ## Check the repository's conventions, listed in integration-tests/tests/house_rules/main.rs
	cargo test $(ALL) --test house_rules

page: ## Check the dashboard's sources, and that its built page is up to date (`.ci/page update` rebuilds it)
	@.ci/page

alerts: ## Test the alert rules with promtool
	@.ci/alerts

deny: ## Check the licences and sources of the dependencies with cargo-deny
	@.ci/deny

package: ## Package the crates, and check that the packages compile
	@.ci/setup docs
	@.ci/package

docs: ## Build the API documentation; a warning is an error
	@.ci/setup docs
	RUSTDOCFLAGS='-D warnings' cargo doc $(ALL) --no-deps

features: ## Check that each feature compiles without the others
	@.ci/setup docs
	@.ci/features

# The variables of the other targets would make this another command than a newcomer's.
cargo-test: ## Run a plain `cargo test`, without servers and without the settings of this file
	env -u RUSTC_WORKSPACE_WRAPPER -u TIDEGATE_CHECK_GRAMMAR -u TIDEGATE_CHECK_WIRE -u TIDEGATE_LONG cargo test

doc-examples: doc-examples-crates doc-examples-engine ## Run the examples in the API documentation

# The flags save time, as in .ci/rustc.
doc-examples-crates doc-examples-engine: export RUSTDOCFLAGS = -C debug-assertions=off -C overflow-checks=on -C strip=symbols
doc-examples-crates: setup-check
	cargo test $(ALL) --exclude tidegate-engine --exclude engine-docs --doc --no-fail-fast -- --test-threads 4

# The engine can't depend on the crate that its examples use, so a second copy of it runs them.
doc-examples-engine: setup-check
	cargo test --profile ci --package engine-docs --package integration-tests --doc --no-fail-fast -- --test-threads 4

# The second package asks for the features that the whole workspace would, so that nothing is compiled twice.
SQL_UNITS := --profile ci --package tidegate-sql --package integration-tests --lib
SQL_TESTS = HYPOTHESIS_STORAGE_DIRECTORY=$(CARGO_TARGET_DIR)/hypothesis TIDEGATE_PROGRAMS=$(CARGO_TARGET_DIR)/ci PYTHONPYCACHEPREFIX=$(CARGO_TARGET_DIR)/python
SQL_PYTHON = "$$(.ci/tool python sql-tests duckdb 'confluent-kafka~=2.16.0' 'openapi-python-client~=0.29.0' 'schemathesis~=4.32.0')/python"
# With newer tools, the released tests would draw other random requests, and remove the JobManager that they ask.
RELEASED_PYTHON = "$$(.ci/tool python released-tests duckdb 'confluent-kafka~=2.16.0' 'openapi-python-client~=0.26.0' 'schemathesis~=4.3.0')/python"
OUTSIDE = '$(or $($1),$(error name a copy of $2 outside this checkout: $1=path))'
SQL_CORPORA = $(call OUTSIDE,CORPORA,the repositories in integration-tests/sql/corpora.py)
TPCH = "$$(.ci/tool python tpch duckdb 'tpchgen-cli~=2.0')/python" -B integration-tests/sql/tpch.py $(SQL_CORPORA)
SQL_UNITTEST = $(SQL_TESTS) PYTHONPATH=$(CURDIR)/integration-tests/sql .ci/with-servers $(SQL_PYTHON) -m unittest -v
# As one step, all tests of SQL would not fit into the time that CI has on slow cores.
SQL_SCRIPT_TESTS := test_batches test_chaos test_chaos_scripts test_long_values test_scripts test_shell test_subqueries test_times test_turns

sql-programs: setup-test
	cargo build $(ALL) --exclude engine-docs --bins --example long_haul --example own_functions --example nexmark --example bottlenecks --example key_sizes --example large_key --example recipes --example auctions
	cargo test $(SQL_UNITS) --no-run

test-sql: setup sql-programs ## Test SQL against DuckDB and Flink's recorded results, with kills, edits and real servers, and test the REST API
	cargo test $(SQL_UNITS) --quiet
	@$(SQL_UNITTEST) $(filter-out $(SQL_SCRIPT_TESTS),$(basename $(notdir $(sort $(wildcard integration-tests/sql/test_*.py)))))

test-sql-scripts: setup sql-programs ## Test random queries and scripts, subqueries, the order of statements, and the shell
	@$(SQL_UNITTEST) $(SQL_SCRIPT_TESTS)

released-sql: setup sql-programs ## Run the released version's tests of SQL and its routes against today's programs
	@$(SQL_TESTS) .ci/with-servers $(RELEASED_PYTHON) .ci/promise.py sql "$$(.ci/released source)"

released-rest: released-programs ## Run the released version's tests of the REST API against today's programs
	@$(SQL_TESTS) python3 .ci/promise.py rest "$$(.ci/released source)" "$$(.ci/released)"

# The released build removes today's programs from the shared folder, so they are linked again.
released-programs: setup-test
	@.ci/released >/dev/null
	cargo build $(NO_SQL) --bins --test cluster --example flights --example orders --example visits

chaos-sql: sql-programs ## Kill and edit QUERIES=n random queries, compare their results with DuckDB, and run random scripts (SEED=n picks other queries)
	@$(SQL_TESTS) .ci/with-servers $(SQL_PYTHON) -m unittest discover -s integration-tests/sql -p "test_chaos*.py"

sql-suites: sql-programs ## Record Flink's results again, and run the queries in NEXMARK=path and SQLLOGICTEST=path
	$(SQL_TESTS) python3 integration-tests/sql/test_functions.py
	$(SQL_TESTS) python3 integration-tests/sql/test_like_flink.py
	$(SQL_TESTS) python3 integration-tests/sql/test_formats.py
	$(SQL_TESTS) $(SQL_PYTHON) integration-tests/sql/nexmark.py $(call OUTSIDE,NEXMARK,nexmark/nexmark)
	$(SQL_TESTS) python3 integration-tests/sql/sqllogictest.py $(call OUTSIDE,SQLLOGICTEST,gregrahn/sqllogictest)

sql-scripts: sql-programs ## Check the public scripts in CORPORA=path, and print how many pass and why the others fail
	$(SQL_TESTS) python3 integration-tests/sql/public_scripts.py $(SQL_CORPORA)

sql-runs: sql-programs ## Run the cookbook's recipes in CORPORA=path, and compare TPC-H with DuckDB
	$(SQL_TESTS) python3 integration-tests/sql/public_runs.py $(SQL_CORPORA)
	$(SQL_TESTS) .ci/with-servers $(TPCH)

s3: setup-test ## Test checkpoints against a local S3 server (moto, installed into the cache)
	@TEST=s3:: $(LOOP) test

platforms: setup-test ## Test TaskManagers in a real Docker and a real Kubernetes, isolated from this machine's network; needs root
	@.ci/platforms

dist-check: setup ## Package the test build of the command, and check that it runs from another folder
	@.ci/release/dist-check
