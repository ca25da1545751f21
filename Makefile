# Two commands matter: `make up` and `make test`. All of them work on a Debian with only Rust;
# the scripts behind them are in ops/make/.

PREFIX ?= $(HOME)/.local
NAME ?= default
N ?= 5
ARGS ?=
export PREFIX NAME N ETCD FEATURES

.PHONY: install up down ops test lint test-system dashboards soak operator museum fuzz watch-tests
.PHONY: coverage bench-links bench-engine instructions recipes grafana
.PHONY: clients bench otel bench-housekeeping upgrade hosts kubernetes packages schemas docs help
.PHONY: clean-machines controllers lessons ci stress test-full publish pictures api-docs
.PHONY: kvnode test-share which-share storage-suite porcupine etcd-3.6 envtest odd-caller
.DEFAULT_GOAL := install

ifeq ($(shell command -v bash;),)
$(error the scripts need bash; on Alpine, run `apk add bash`)
endif

## Every day

up: ## Start five nodes (N=5) with sample data, and show what to try next
	@bash ops/make/run/up.sh

ops: ## Start Prometheus with alerts and dashboards (ARGS="--windows short")
	@bash ops/make/run/ops.sh $(ARGS)

down: ## Stop the cluster and keep its data
	@bash ops/make/run/down.sh

test: ## Run the tests that need only Rust (CRATE=replica, TESTS="raft::")
	@bash ops/make/test/test.sh

kvnode: ## Build only kvnode, quickly, after an edit of the store
	@bash ops/make/run/kvnode.sh

lint: ## Check format, lints and documentation
	@bash ops/make/lint/lint.sh

install: ## Install the full build (FEATURES=otel) under PREFIX (~/.local)
	@bash ops/make/run/install.sh

## More tests

ci: ## Run what continuous integration runs: test, lint and test-share
	@bash .ci/run

test-share: ## Run the share of the slower tests that CI will run, or another (SHARE=3)
	@bash ops/make/test/test-share.sh

which-share: ## Print the number of the share that CI runs for this commit
	@bash ops/make/test/test-share.sh --number

test-system: ## Run the Rust tests that are slow or need other programs (TESTS=alerts::)
	@bash ops/make/test/test-system.sh

test-full: ## Run all tests, and name those that this machine cannot run
	@bash ops/make/test/test-full.sh

watch-tests: ## Run the tests again on every change
	@bash ops/make/test/watch-tests.sh

## Parts of the shares

hosts: ## Test standalone nodes on hosts that are network namespaces (TESTS="-k wiped")
	@bash ops/make/test/hosts.sh

recipes: ## Run the recipes and examples for testing an application (ROUNDS=20)
	@bash ops/make/test/recipes.sh

controllers: ## Test `chaos test --kubernetes` with real controllers (TESTS="-k public")
	@bash ops/make/test/controllers.sh

envtest: ## Search a controller of controller-runtime through its envtest suite
	@bash ops/make/test/envtest.sh

upgrade: ## Upgrade a running cluster of the latest release under load
	@bash ops/make/test/upgrade.sh

dashboards: ## Check the dashboards against Grafana's published types
	@bash ops/make/test/dashboards.sh

storage-suite: ## Run the storage tests of Kubernetes (ARGS="-run /=true/Watch -v")
	@bash ops/make/test/storage-suite.sh $(ARGS)

porcupine: ## Compare the checker's verdicts with those of Porcupine
	@bash ops/make/test/porcupine.sh

etcd-3.6: ## Run the tests of a real etcd again, with 3.6 instead of 3.7
	@ETCD_SERIES=3.6 TESTS="etcd" bash ops/make/test/test-system.sh

odd-caller: ## Run `make test` as another user, in the background, with unusual settings
	@bash ops/make/test/odd-caller.sh

clients: ## Run other languages' etcd clients, from their registries, against a cluster
	@bash ops/make/test/clients.sh

## Only in test-full

grafana: ## Check the dashboards during incidents in a real Grafana (installed, or Docker)
	@bash ops/make/test/grafana.sh

kubernetes: ## Run a real Kubernetes on kvraft, and the Helm chart on it (needs root)
	@bash ops/make/test/kubernetes.sh

clean-machines: ## Follow the README on minimal Debians (SUITES=trixie STEPS="readme test ci")
	@bash ops/make/test/clean-machines.sh

museum: ## Measure how often kvctl verify catches known bugs in real nodes (BUGS="…")
	@bash ops/make/test/museum.sh $(ARGS)

coverage: ## List the lines of the store that verify --up and sim do not execute (ARGS=--help)
	@bash ops/make/test/coverage.sh $(ARGS)

otel: ## Test the export of traces to OpenTelemetry
	@bash ops/make/test/otel.sh

## Search for new bugs

stress: ## Repeat the live tests beside busy processes (ROUNDS=5 BUSY=2 TESTS="chaos::")
	@bash ops/make/test/stress.sh

operator: ## Run random kvctl commands and accidents on real clusters (MINUTES=10, SEED=7)
	@bash ops/make/test/operator.sh

soak: ## Run long simulations, known bugs, model checking and fuzzing (SEEDS=20000 FROM=0)
	@bash ops/make/test/soak.sh

fuzz: ## Fuzz every decoder and the core (SECONDS_EACH=60, TARGETS="raft_step …")
	@bash ops/make/test/fuzz.sh

## Measure

bench: ## Measure the README's figures (PGO=1 or PROGRAMS=DIR; ARGS=--help lists all parts)
	@bash ops/make/bench/bench.sh against_etcd $(ARGS)

bench-housekeeping: ## Measure snapshots, catch-up and monitoring (ARGS=--help lists all)
	@bash ops/make/bench/bench.sh housekeeping $(ARGS)

bench-links: ## Measure catch-up over slow links (TESTS="-k 100mbit")
	@bash ops/make/bench/bench-links.sh

bench-engine: ## Measure what the supervisor costs a real etcd (ARGS go to kvctl bench)
	@bash ops/make/bench/bench-engine.sh $(ARGS)

instructions: ## Compare the instructions per put and get with the checked-in figures
	@bash ops/make/bench/instructions.sh

## Generate and release

schemas: ## Compile schema/ again after a change
	@bash ops/make/generate/schemas.sh

docs: ## Build the manual and the lessons as a site, and check its links
	@bash ops/make/generate/docs.sh

api-docs: ## Build the API reference of the crates, and say where it is
	@bash ops/make/generate/api-docs.sh

pictures: ## Take the pictures of the README and the manual again (TESTS=partition)
	@bash ops/make/generate/pictures.sh

lessons: ## Build the lessons as one playable HTML file, and test it (TESTS=none only builds)
	@bash ops/make/package/lessons.sh

packages: ## Build and test the packages, the wheel and the crates (TESTS=none only builds; PGO=0)
	@bash ops/make/package/packages.sh

publish: ## Release the packages on GitHub (TAG=v1.2.3)
	@bash ops/make/package/publish.sh

help: ## Show this list
	@awk -F ': ## ' '/^## / { printf "%s%s:\n", groups++ ? "\n" : "", substr($$0, 4) } \
		/^[a-z-]+: ## / { printf "  make %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
