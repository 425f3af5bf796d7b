# `make` lists the targets. `make measure` lists the long runs, which are in a table at the end of this file.
.DEFAULT_GOAL := help

GO ?= go
# The packages whose races would lose messages; their tests run under the race detector too.
CORE := ./queue ./queue/store ./queue/replica ./queue/home ./queue/client ./internal/faketime ./internal/fleettest ./internal/lean ./internal/memnet ./wal ./witness ./swarm ./host/catalog ./host/internal/... ./host/peer ./host/event ./host/faultnet ./host/raftnet ./node/api ./node/internal/route ./node/outbox ./node/internal/partition ./node/internal/fleet ./node/internal/coalesce ./node/internal/history ./node/internal/monitor ./node/internal/login ./node/internal/auditlog

# The build tags of files that `go test ./...` leaves out.
TAGS := clients,deploy,examples,generate,integration,promtool,record,sdk,sim,upgrade

# go test with both tiers. Without the tag, the tests of the integration tier skip.
TEST_ALL = $(GO) test -tags integration

# All packages, for TEST_ALL. On a small machine, those with many real-clock fleets run one at a time.
ALL_PACKAGES = -exec "'$(CURDIR)/.ci/exec'" ./...

# The packages of the tests with "Fault" or "SQSKill" in their names. They run one at a time, because some measure.
FAULTS := -p=1 ./test/fault ./test/drill ./test/measure ./test/sqs

# A fresh seed for each run of make. SEED=… repeats a run.
ifndef SEED
SEED := $(shell date +%s)
endif

# COLD=1 runs soak-model, outages and steady on fleets whose partitions go cold after a second.
COLD ?=

##@ Build

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^##@/ {print "\n" substr($$0, 5)} /^[a-z-]+:.*## / {printf "  %-17s%s\n", $$1, $$2}' \
		$(MAKEFILE_LIST)

.PHONY: build
build: ## build ./tierq, without cgo like the release
	CGO_ENABLED=0 $(GO) build -o tierq ./cmd/tierq

.PHONY: release
release: ## write archives, packages for Debian, npm and pip, and checksums to dist/ (needs docs/deploy/environment.yml)
	.ci/release
	queue/sdk/build dist
	cd dist && shasum -a 256 tierq-*.whl tierq-*.tgz >>checksums.txt

# The page of options reads the page of the command line, so the order matters.
.PHONY: docs
docs: ## regenerate the generated pages in docs/reference
	$(GO) test ./queue/code -run 'TestErrorsPage$$' -rewrite
	$(GO) test ./node/internal/plainhttp -run 'TestOpenAPIPage$$' -rewrite
	$(GO) test ./cmd/tierq -run 'TestReference$$' -update
	$(GO) test ./test/reference -run 'Page$$' -rewrite

.PHONY: cross
cross: windows ## vet all packages and tests for macOS; make release builds the program for it
	CGO_ENABLED=0 GOOS=darwin GOARCH=arm64 $(GO) vet -trimpath -tags integration ./...

.PHONY: windows
windows: ## compile the client for Windows
	CGO_ENABLED=0 GOOS=windows GOARCH=amd64 $(GO) build -trimpath -gcflags='all=$(CROSS_GCFLAGS)' ./queue/client

##@ Test and lint

.PHONY: test
test: ## the quick tier, which needs only Go
	$(GO) test ./...

.PHONY: test-all
test-all: ## the quick tier and the integration tier: host processes, Chromium if on PATH, and large inputs
	$(TEST_ALL) -timeout=25m $(ALL_PACKAGES)

.PHONY: check
check: lint test race ## what must hold for every commit (tests included)

.PHONY: lint
lint: fmt vet staticcheck generated tidy ## the checks that run no test

.PHONY: fmt
fmt: ## fail on files that gofmt would change
	@bad=$$(gofmt -l $$(git ls-files '*.go')); test -z "$$bad" || { echo "not gofmt-clean:"; echo "$$bad"; exit 1; }

.PHONY: vet
vet: ## go vet
	$(GO) vet -tags $(TAGS) ./...
	$(GO) list -deps -test ./... >/dev/null # The quick tier imports no package that needs a tag.
	$(GO) -C test/compat/apicheck vet .

# Go compiles each test program again for each set of tags, so the further tags go only to the packages that have them.
comma := ,
tagged = $(addprefix ./,$(sort $(dir $(shell git grep --untracked -l $(1:%=-e '^//go:build.*%') -- '*.go'))))

.PHONY: staticcheck
staticcheck: ## staticcheck, at the version of go.mod
	$(GO) tool staticcheck -tags integration ./...
	$(GO) tool staticcheck -tags $(TAGS) $(call tagged,$(filter-out integration,$(subst $(comma), ,$(TAGS))))
	$(GO) tool staticcheck ./internal/testtier
	tool=$$($(GO) tool -n staticcheck) && cd test/compat/apicheck && $$tool .

.PHONY: generated
generated: ## fail unless the generated code is fresh
	$(GO) run -tags generate ./queue/api/gen -check

.PHONY: tidy
tidy: ## fail unless go.mod and go.sum are tidy
	$(GO) mod tidy -diff
	$(GO) -C test/compat/apicheck mod tidy -diff

.PHONY: workflows
workflows: ## lint the GitHub workflows and the scripts of .ci (needs .ci/environment.yml)
	actionlint
	shellcheck .ci/run .ci/install .ci/exec .ci/flake queue/sdk/build test/examples/testdata/drill.sh

.PHONY: arch
arch: ## the arrows between the packages
	$(GO) test ./test/arch

.PHONY: race
race: ## the core packages' short tests under the race detector
	$(GO) test -race -short $(CORE)

.PHONY: race-compile
race-compile: ## only the compiling of race
	$(GO) list -race -test -export -f '{{""}}' $(CORE)

.PHONY: sim
sim: ## whole fleets on virtual time: the stories, fixed seeds and a part of each sweep (needs Linux on amd64)
	$(GO) run ./test/sim

.PHONY: bench-lint
bench-lint: ## lint and build the module test/bench, which the other targets do not reach
	$(GO) -C test/bench mod tidy -diff
	$(GO) -C test/bench vet ./...
	$(GO) -C test/bench build -ldflags='-s -w' -o /dev/null .
	tool=$$($(GO) tool -n staticcheck) && cd test/bench && $$tool ./...

.PHONY: bench-check
bench-check: bench-lint ## bench-lint, and the tests of test/bench
	$(GO) -C test/bench test .

##@ Console

PAGE := node/internal/console/page

$(PAGE)/node_modules/.package-lock.json: $(PAGE)/package-lock.json
	cd $(PAGE) && npm ci --ignore-scripts --no-audit --no-fund

.PHONY: console-install
console-install: $(PAGE)/node_modules/.package-lock.json ## install the console's packages, axe-core too (needs Node)

.PHONY: console
console: $(PAGE)/node_modules/.package-lock.json ## rebuild the console, after a change to its source, the runbook or a .proto (needs Node)
	cd $(PAGE) && npm run build

.PHONY: console-check
console-check: $(PAGE)/node_modules/.package-lock.json ## type-check, lint and test the console, and fail unless its build is fresh (needs Node)
	cd $(PAGE) && npm run check

##@ Compatibility

# The releases, oldest first. Upgrades and measurements begin at RELEASE.
RELEASES := $(shell cut -c 1-7 test/compat/testdata/releases.txt)
RELEASE := $(lastword $(RELEASES))

.PHONY: compat
compat: compat-api compat-sdk ## what worked with each release still works: APIs, commands, data, a rolling upgrade
	$(TEST_ALL) ./test/compat
	$(MAKE) fault NAME=upgrades

.PHONY: compat-api
compat-api: ## apidiff against the record of each release
	$(GO) -C test/compat/apicheck test .
	for r in $(RELEASES); do $(GO) -C test/compat/apicheck run . check ../../.. ../testdata/$$r/api.txt || exit 1; done

.PHONY: compat-sdk
compat-sdk: ## the names and programs of each release's Python and TypeScript (needs docs/examples/environment.yml)
	$(MAKE) -C queue/sdk/typescript build
	$(GO) test -count=1 -tags integration,sdk -run TestPackage ./test/compat

# Builds RELEASE in $$release, for the rest of a recipe's line. RELEASE_ENV adds variables for that build.
WITH_RELEASE = release=$$(mktemp -d) && trap 'rm -rf "$$release"' EXIT && \
	GO=$(GO) $(RELEASE_ENV) test/compat/build-release $(RELEASE) "$$release"

# HEAVY=1 raises the load to that of the nightly run.
.PHONY: compat-upgrade
compat-upgrade: ## upgrade a fleet of RELEASE, by default the last, host by host while it is used (needs git history)
	$(WITH_RELEASE) && $(GO) test -count=1 -timeout=30m -tags upgrade -run TestUpgrade -v ./test/upgrade -args \
		-release="$$release/tierq" $(if $(HEAVY),-heavy)

.PHONY: compat-record
compat-record: ## rewrite the records of RELEASE, by default the last, in test/compat/testdata (needs git history)
	$(WITH_RELEASE) && $(GO) -C test/compat/apicheck run . record "$$release" ../testdata/$(RELEASE)/api.txt && \
		{ test ! -d "$$release/queue/sdk" || $(MAKE) -C "$$release/queue/sdk/typescript" build; } && \
		$(GO) test -count=1 -tags record -run TestRecord ./test/compat -args -release="$$release/tierq" -commit=$(RELEASE)

##@ With other programs

.PHONY: alerts
alerts: ## evaluate the alert rules and the dashboard on a real fleet's metrics (needs promtool)
	$(GO) test -count=1 -tags promtool -run TestRulesOnARealFleet ./node

# Builds the packages for Python and TypeScript, and runs test/examples with them. Further flags may follow.
TEST_EXAMPLES = packages=$$(mktemp -d) && trap 'rm -rf "$$packages"' EXIT && queue/sdk/build "$$packages" && \
	$(GO) test -count=1 -timeout=30m -tags examples -v ./test/examples -packages="$$packages"

.PHONY: examples
examples: ## run the programs and proxies of docs/examples (needs haproxy, nginx and its environment.yml)
	$(TEST_EXAMPLES) -skip 'TestDrill|TestSituations|TestApps'

.PHONY: worker-drill
worker-drill: ## Go, Python, TypeScript and tierq work through the same faults (needs docs/examples/environment.yml)
	$(TEST_EXAMPLES) -run 'TestDrill|TestSituations'

.PHONY: apps
apps: ## docs/examples/apps through faults, and a trace through three languages (needs its environment.yml)
	$(MAKE) -C docs/examples/apps check
	$(TEST_EXAMPLES) -run TestApps

# Builds the program as $$TIERQ_BIN, for the rest of a recipe's line.
WITH_PROGRAM = bin=$$(mktemp -d) && trap 'rm -rf "$$bin"' EXIT && export TIERQ_BIN="$$bin/tierq" && \
	$(GO) build -o "$$TIERQ_BIN" ./cmd/tierq
SDK_USERS := $(CURDIR)/test/examples/testdata $(CURDIR)/test/compat/sdk

.PHONY: sdk
sdk: ## lint, type-check and test the packages for Python and TypeScript (needs docs/examples/environment.yml)
	$(WITH_PROGRAM) && $(MAKE) -C queue/sdk/python check test && $(MAKE) -C queue/sdk/typescript check test
	cd queue/sdk/python && ruff check --no-cache --config pyproject.toml $(SDK_USERS) && \
		ruff format --no-cache --config pyproject.toml --check $(SDK_USERS)
	for dir in $(SDK_USERS); do \
		cd $$dir && $(CURDIR)/queue/sdk/typescript/node_modules/.bin/biome ci --error-on-warnings . || exit 1; \
	done
	$(MAKE) compat-sdk

.PHONY: recipes
recipes: ## lint and test the recipes, on a real Postgres (needs docs/examples/recipes/environment.yml)
	$(WITH_PROGRAM) && $(MAKE) -C docs/examples/recipes check test

# The directory for the AWS SDKs and their environments.
CLIENTS_DIR ?= .clients
IN_CLIENTS = -C test/clients GO=$(GO) DIR=$(abspath $(CLIENTS_DIR))
TEST_CLIENTS = TIERQ_CLIENTS_DIR=$(abspath $(CLIENTS_DIR)) $(GO) test -count=1 -tags clients -v ./test/clients

.PHONY: clients-fetch
clients-fetch: ## only the downloads of clients-install
	$(MAKE) $(IN_CLIENTS) fetch

.PHONY: clients-install
clients-install: ## install and compile the AWS SDKs in CLIENTS_DIR (needs Node and micromamba)
	$(MAKE) $(IN_CLIENTS) install

.PHONY: clients
clients: clients-install ## AWS SDKs, Celery, gocloud.dev and the manual's SQS programs against real hosts (needs haproxy)
	$(TEST_CLIENTS)

.PHONY: clients-check
clients-check: ## lint and type-check the SDKs' side of test/clients (needs Node, and ruff of docs/examples/environment.yml)
	$(MAKE) $(IN_CLIENTS) check

# The tests have no network, so the modules are fetched first.
.PHONY: deploy-test
deploy-test: release ## lint, install and run the release and docs/deploy; as root on Debian, with iproute2 and systemd
	goreleaser check
	shellcheck .ci/release $(addprefix docs/deploy/debian/,postinst prerm postrm) \
		cmd/tierq/internal/fleetdir/*.sh $(addprefix test/deploy/testdata/,ssh sudo systemctl)
	$(GO) mod download
	$(GO) test -count=1 -parallel=4 -tags deploy -v ./test/deploy

##@ Long runs

# Only the command line sets NAME. Some systems have a variable of that name in the environment.
NAME =

.PHONY: measure
measure: ## run the measurement NAME, as in `make measure NAME=cold`. Without NAME, list all long runs
	$(if $(NAME),$(call named_run,measure),@$(LIST_RUNS))

.PHONY: fault
fault: ## run the fault test or soak NAME. Without NAME, run every fault scenario and drill; 40 minutes
	$(if $(NAME),$(call named_run,fault),$(ALL_FAULTS))

named_run = $(or $($(1).$(NAME)),@$(LIST_RUNS); echo; echo 'make $(1): unknown NAME "$(NAME)"' >&2; exit 2)

LIST_RUNS = awk '/^\#\# / {about = substr($$0, 4)} /^define [a-z]+\./ {split($$2, run, "."); \
	if (run[1] != kind) print "\nmake " (kind = run[1]) " NAME=…"; printf "  %-17s%s\n", run[2], about}' $(MAKEFILE_LIST)

# Each scenario prints a table of what became of its messages. SEED=… repeats a run.
define ALL_FAULTS
	@status=0; for args in 'fault -silent=200 -account-steps=400 -letters=10000' \
		'drill -rare-drills -outages=0' sqs 'measure -failover=20 -rolling=200 -idle=1000'; do \
		(set -x; $(TEST_ALL) -count=1 -timeout=3h -run 'Fault|SQSKill' -v ./test/$$args -rounds=20 -drills \
			-heavy -seed=$(SEED)) || status=1; \
	done; exit $$status
	$(MAKE) histories SEED=$(SEED)
endef

# The table of long runs. A row is a line of help and a recipe, named fault.NAME or measure.NAME. Begin no line
# with +: `make -n` would also run the lines after it.

# Fault tests and soaks

## what fault-quick adds to test-all: most drills of the runbook, gray failures, and kills under mutual TLS
define fault.drills
	$(TEST_ALL) -count=1 -p=1 -run 'TestFaultDrills|TestFaultGray|TestFaultKillLoop/mutual' \
		./test/drill ./test/fault -args -drills
endef

## kill -9 scenarios with fixed seeds and the drills of the runbook, on real processes
define fault.fault-quick
	$(TEST_ALL) -count=1 -run Fault $(FAULTS) -args -rounds=2 -drills
endef

## every command and call during each kind of outage; ten minutes
define fault.outages
	$(TEST_ALL) -count=1 -timeout=3h -run TestFaultOutage -v ./test/drill -args -outages=0 $(if $(COLD),-cooling -seed=$(SEED))
endef

## a redrive of 10,000 dead letters while each host in turn is killed, and then frozen; a minute
define fault.redrive
	$(TEST_ALL) -count=1 -run TestFaultRedrive -v ./test/fault -args -letters=10000
endef

## 20 backups while messages move between queues and hosts fail; each is restored and counted
define fault.backups
	$(TEST_ALL) -count=1 -timeout=30m -run 'TestFaultBackup(sOfMovingLetters|WithoutTheCatalog)' -v ./test/fault -args -backups=20
endef

## 1,000 admin calls with a required audit log, over 12 kills; a minute
define fault.trail
	$(TEST_ALL) -count=1 -run TestFaultTrail -v ./test/fault -args -acts=1000
endef

## rolling restarts of 200 partitions, and under plain HTTP publishes; on a quiet machine (needs haproxy)
define fault.rolling
	$(TEST_ALL) -count=1 -timeout=1h -run TestFaultRollingHTTP -v ./test/fault -args -restarts=3
	$(TEST_ALL) -count=1 -timeout=1h -run TestFaultRollingMany -v ./test/measure -args -rolling=200
endef

## a live upgrade from each release, under a higher load than in CI (needs git history)
define fault.upgrades
	for r in $(RELEASES); do $(MAKE) compat-upgrade RELEASE=$$r HEAVY=1 || exit 1; done
endef

## 100 queues through all layouts under load and kills, and the repair of dead hosts; on a quiet machine
define fault.layouts
	$(TEST_ALL) -count=1 -timeout=1h -run 'TestFaultLayouts|TestFaultRepair' -v ./test/fault -args -crowd=100
endef

## hosts whose disks fill up and get their space back; as root, because it mounts small file systems
define fault.full-disk
	$(TEST_ALL) -count=1 -timeout=40m -run TestSmallDisk -v ./test/fault -args -small-disks
endef

## a minute of a broken network with a fresh seed; publishes and acks are checked for linearizability
define fault.histories
	$(GO) test -count=1 -run TestHistories -v ./node -args -history=60s -history-seed=$(SEED)
endef

## workers and producers with tokens of 10 s, while their issuer rotates its keys; five minutes
define fault.login
	$(TEST_ALL) -count=1 -run 'TestRenewalUnderLoad$$' -v ./node -args -renewal=5m
endef

SEEDS ?= 2000
## SEEDS (2000) fresh seeds over all scenarios, with their coverage, and every fsync of each sweep; 2 CPU hours
define fault.sim-soak
	$(GO) run ./test/sim -scenario soak -seed $(SEED) -seeds $(SEEDS) -cover
	$(GO) run ./test/sim -scenario sweep -seed $(SEED) -seeds 2
endef

## the simulation of 100 hosts with lasting damage, and the time of a repair at 9 and at 27 hosts; needs 16 GB
define fault.sim-scale
	for seed in 4 5 6 7; do $(GO) run ./test/sim -scenario scale/repair-time -seed $$seed | grep ' result ' || exit 1; done
	$(GO) run ./test/sim -scenario scale/hundred-hosts -seed $(SEED)
endef

## test the simulation itself: it must find each planted fault, and repeat 50 seeds exactly
define fault.sim-check
	$(GO) run ./test/sim -plants -seed 400000 -seeds 200
	$(GO) run ./test/sim -scenario soak -seed $(SEED) -seeds 50 -repeat 3
endef

## all random tests and long fault runs with a fresh seed; hours. SEED=… repeats one
define fault.soak
	TIERQ_TEST_SEED=$(SEED) RAPID_CHECKS=1000 $(TEST_ALL) -count=1 -timeout=2h $(ALL_PACKAGES)
	$(TEST_ALL) -count=1 -timeout=4h -run 'Fault|SQSKill' $(FAULTS) -args -rounds=100 -seed=$(SEED)
	$(MAKE) soak-model SEED=$(SEED)
	$(MAKE) soak-model SEED=$(SEED) COLD=1
endef

DURATION ?= 2h
## the users' model with a fresh seed, for DURATION (2h); prints what became of the messages
define fault.soak-model
	TIERQ_TEST_SEED=$(SEED) $(TEST_ALL) -count=1 -timeout=0 -run 'TestUsersModel$(if $(COLD),Cold)$$' -v ./node -args -model=$(DURATION)
endef

## both tiers, with all fleets on the real clock and TCP; on a quiet machine
define fault.real-clock
	TIERQ_TEST_CLOCK=real $(TEST_ALL) -count=1 -timeout=2h $(ALL_PACKAGES)
endef

# The programs that tests build also get the race detector. A race ends such a program, which fails its test.
## all tests, the fault scenarios and drills among them, under the race detector; half an hour
define fault.race-all
	GOFLAGS=-race GORACE=halt_on_error=1 $(TEST_ALL) -count=1 -timeout=1h $(ALL_PACKAGES)
	GOFLAGS=-race GORACE=halt_on_error=1 $(TEST_ALL) -count=1 -timeout=1h -run Fault $(FAULTS) -args -rounds=2 -drills
endef

## every decoder for 20 s each
define fault.fuzz
	@for p in $$($(GO) list ./...); do for f in $$($(GO) test -list '^Fuzz' $$p | grep '^Fuzz'); do \
		$(GO) test -run '^$$' -fuzz "^$$f$$" -fuzztime 20s $$p || exit 1; done; done
endef

ROUNDS ?= 2
## both tiers beside a busy CPU, then with GOMAXPROCS=1, ROUNDS times; TIERQ_TEST_CLOCK=real starves the fleets too
define fault.flake
	GO=$(GO) .ci/flake $(ROUNDS) -tags integration ./...
endef

# Measurements

## the benchmarks; prints ratios within one run
define measure.bench
	$(GO) test -run '^$$' -bench . -benchmem ./queue ./queue/home ./wal ./node
endef

# BENCH adds flags, as in BENCH='-rows short'.
## TierQ beside its last release, JetStream, and test/bench/environment.yml if on PATH (needs git history)
define measure.bench-peers
	export CGO_ENABLED=0 && $(WITH_RELEASE) && \
		$(GO) -C test/bench run . -rounds 3 -old "$$release/tierq" -old-source "$$release" $(BENCH)
endef

## TypeScript beside BullMQ, Python beside Celery, and tierq work (needs Node and queue/sdk/bench-environment.yml)
define measure.bench-workers
	$(MAKE) -C queue/sdk/typescript build
	cd queue/sdk/typescript/bench && npm ci --ignore-scripts --no-audit --no-fund
	$(GO) test -count=1 -timeout=30m -tags examples -run TestThroughput -v ./test/examples -throughput=3
endef

## forwarded consumers beside direct ones, in one run; on a quiet machine
define measure.bench-forward
	$(TEST_ALL) -count=1 -run TestForwardingCost -v ./test/measure -args -forwarding
endef

## SQS beside tierq.v1, and moto if on PATH; on a quiet machine. PROFILE=dir keeps CPU profiles of the host
define measure.bench-sqs
	$(TEST_ALL) -count=1 -timeout=30m -run TestSQSCost -v ./test/measure -args -sqs=9 -sqs-profile=$(abspath $(PROFILE))
endef

## the wait of quiet keys behind 1,000,000 messages of a noisy one, and the home's memory; on a quiet machine
define measure.bench-fair
	$(GO) test -count=1 -run TestFairCost -v ./queue/home -args -fair=1000000
endef

# Both programs are linked with the same flags, so that only their code differs.
## limits and priorities behind 1,000,000 messages (needs git history); half an hour, on a quiet machine
define measure.bench-dispatch
	$(WITH_RELEASE) && $(GO) build -buildvcs=false -ldflags='-s -w' -o "$$release/now" ./cmd/tierq && \
		$(TEST_ALL) -count=1 -timeout=60m -run TestDispatch -v ./test/measure -args -dispatch=1000000 \
		-release="$$release/tierq" -tierq="$$release/now"
	$(GO) test -count=1 -run TestSlowKeyMemory -v ./queue/home -args -fair=1000000
endef

## filters behind 1,000,000 messages, and at 10,000 publishes a second; five minutes, on a quiet machine
define measure.bench-filters
	$(TEST_ALL) -count=1 -timeout=20m -run TestFilters -v ./test/measure -args -dispatch=1000000
endef

## the histories of 1,000,000 jobs that fail five times with a stack of 4 KiB; 20 minutes
define measure.bench-history
	$(TEST_ALL) -count=1 -timeout=60m -run TestHistoryCost -v ./test/measure -args -history=1000000
endef

## publishes with a limited token and a JWT, beside a plain token; five minutes, on a quiet machine
define measure.bench-access
	$(TEST_ALL) -count=1 -timeout=20m -run TestAccessCost -v ./test/measure -args -access-turns=200
endef

## searches and bulk actions among 1,000,000 messages, and through 1 GiB; five minutes, on a quiet machine
define measure.bench-search
	$(TEST_ALL) -count=1 -timeout=20m -run TestSearch -v ./test/measure -args -dispatch=1000000
	$(TEST_ALL) -count=1 -timeout=20m -run TestConsoleSearchOfMany -v ./test/console -args -orders=1000000
endef

## schedules over 20 kills of the leader, in a sleeping partition, and in every zone; 15 minutes
define measure.bench-schedules
	$(TEST_ALL) -count=1 -timeout=40m -run TestSchedules -v ./test/measure -args -dispatch=1
	$(TEST_ALL) -count=1 -run TestDailyTimesInEveryZone -v ./internal/timetable
endef

## what an open console costs with 1,000 queues (needs Chromium); on a quiet machine
define measure.bench-console
	$(TEST_ALL) -count=1 -timeout=30m -run TestConsoleCost -v ./test/console -args -console=1000
endef

## what a host's return and a heal cost at 1 GiB, beside Raft's stream; on a quiet machine
define measure.bench-catchup
	$(TEST_ALL) -count=1 -timeout=60m -run TestCatchUpCost -v ./test/measure -args -catchup=1024
endef

## what a round over 1 GiB costs, and what 1,000 idle shards write; on a quiet machine
define measure.checkpoints
	$(TEST_ALL) -count=1 -timeout=40m -run TestCheckpointCost -v ./test/measure -args -checkpoints
endef

## fail if a killed host stops an sqs-consumer program for over 3 s; on a quiet machine
define measure.clients-gap
	$(MAKE) clients-install
	$(TEST_CLIENTS) -run TestConsumerOverKills -args -gap=3s
endef

QUEUES ?= 100000
WAITING ?= 2000
## the cost of QUEUES (100000) idle queues, WAITING (2000) with a consumer; up to two hours, on a quiet machine
define measure.cold
	$(TEST_ALL) -count=1 -timeout=4h -run TestColdQueues -v ./test/measure -args -cold=$(QUEUES) -cold-waiting=$(WAITING)
endef

## what 20 kills and planned moves cost a publisher and a consumer
define measure.failover
	$(TEST_ALL) -count=1 -timeout=1h -run TestFaultFailover -v ./test/measure -args -failover=20
endef

ROW ?=
FAULT_FOR ?= 20s
SLOW_FOR ?= 30s
ROUND_TRIP ?= 300ms
HEALTHY_FOR ?= 10m
## degraded hosts; 35 minutes, as root (needs haproxy). ROW=Resume, SlowDisk, FarWitness or HealthyFleet picks one
define measure.gray
	@status=0; for args in 'fault -drills -heavy -gray-fault=$(FAULT_FOR)' \
		'measure -gray-slow=$(SLOW_FOR) -gray-round-trip=$(ROUND_TRIP) -gray-healthy=$(HEALTHY_FOR)'; do \
		(set -x; $(TEST_ALL) -count=1 -timeout=0 -parallel=1 -run 'Gray$(ROW)' -v ./test/$$args) || status=1; \
	done; exit $$status
endef

## publishes and deliveries beside a standby at a round trip of 80 ms; a minute, as root
define measure.standby
	$(TEST_ALL) -count=1 -run TestFarStandby -v ./test/measure -args -standby-round-trip=80ms
endef

## the cost of 1,000 idle queues, beside the last release (needs git history); on a quiet machine
define measure.idle
	$(WITH_RELEASE) && $(TEST_ALL) -count=1 -timeout=1h -run TestFaultIdleShards -v ./test/measure -args -idle=1000 \
		-release="$$release/tierq"
endef

## publishes beside a follower whose apply is held, and beside a slow link; on a quiet machine
define measure.measure-lag
	$(GO) test -count=1 -timeout=20m -run 'TestMeasure(HeldApply|SlowLink)' -v ./node -args -measure-lag
endef

# LOADS=flood picks loads. AGAINST is the path of another tierq program, which runs the same loads without a limit.
MEMORY ?= 512,1024,3072
## hosts of MEMORY MiB under floods, backlogs, slow clients, catch-ups and backups; 30 minutes
define measure.memory
	$(TEST_ALL) -count=1 -timeout=2h -run 'TestMemory/.*/$(LOADS)' -v ./test/measure -args -memory=$(MEMORY) \
		$(if $(AGAINST),-release=$(AGAINST))
endef

ACTS ?= .
## a quiet tenant beside one that exceeds every limit; on a quiet machine. ACTS=leases picks loads
define measure.neighbours
	$(TEST_ALL) -count=1 -timeout=20m -run 'TestNeighbours$$' -v ./test/measure -args -neighbours='$(ACTS)'
endef

## each kind of housekeeping under 20,000 publishes a second; six minutes, on a quiet machine
define measure.pace
	$(TEST_ALL) -count=1 -timeout=30m -run TestRemoversKeepPace -v ./test/measure -args -pace=45s
endef

## ten million messages of backlog, a thousand groups, a thousand consumers; minutes, on a quiet machine
define measure.scale
	$(TEST_ALL) -count=1 -timeout=1h -run Scale -v ./test/measure -args -scale=10000000
endef

STEADY ?= 30m
# How often a disk's size passes through in 30 minutes. A slow machine needs fewer turns.
STEADY_TURNS ?= 10
## an even load on disks of 3 GiB for STEADY (30m); fails if a figure keeps growing; as root, on a quiet machine
define measure.steady
	$(TEST_ALL) -count=1 -timeout=0 -run 'TestSteady$$' -v ./test/measure -args -steady=$(STEADY) -seed=$(SEED) \
		-steady-turns=$(STEADY_TURNS) $(if $(COLD),-cooling)
endef

# A run's name alone is short for the same run: `make cold` is `make measure NAME=cold`. This rule follows the table,
# because it reads the rows' names.
RUNS := $(subst .,,$(suffix $(filter fault.% measure.%,$(.VARIABLES))))

.PHONY: $(RUNS)
$(RUNS):
	$(fault.$@)$(measure.$@)
