# Targets of TierQ. `make` alone lists them.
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
docs: ## write the generated pages in docs/reference anew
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

.PHONY: real-clock
real-clock: ## both tiers, with all fleets on the real clock and TCP; on a quiet machine
	TIERQ_TEST_CLOCK=real $(TEST_ALL) -count=1 -timeout=2h $(ALL_PACKAGES)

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

##@ Console

PAGE := node/internal/console/page

$(PAGE)/node_modules/.package-lock.json: $(PAGE)/package-lock.json
	cd $(PAGE) && npm ci --ignore-scripts --no-audit --no-fund

.PHONY: console-install
console-install: $(PAGE)/node_modules/.package-lock.json ## install the console's packages, axe-core too (needs Node)

.PHONY: console
console: $(PAGE)/node_modules/.package-lock.json ## build the console anew, after a change to its source, the runbook or a .proto (needs Node)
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
	for r in $(RELEASES); do $(MAKE) compat-upgrade RELEASE=$$r || exit 1; done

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

.PHONY: compat-upgrade
compat-upgrade: ## upgrade a fleet of RELEASE, by default the last, host by host while it is used (needs git history)
	$(WITH_RELEASE) && $(GO) test -count=1 -timeout=30m -tags upgrade -run TestUpgrade -v ./test/upgrade -args -release="$$release/tierq"

.PHONY: compat-record
compat-record: ## write the records of RELEASE, by default the last, in test/compat/testdata anew (needs git history)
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
	$(TEST_EXAMPLES) -skip TestDrill

.PHONY: worker-drill
worker-drill: ## Go, Python, TypeScript and tierq work through the same faults (needs docs/examples/environment.yml)
	$(TEST_EXAMPLES) -run TestDrill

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

.PHONY: clients-gap
clients-gap: clients-install ## fail if a killed host stops an sqs-consumer program for over 3 s; on a quiet machine
	$(TEST_CLIENTS) -run TestConsumerOverKills -args -gap=3s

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
	$(GO) test -count=1 -parallel=4 -tags deploy ./test/deploy

##@ Faults and drills

.PHONY: drills
drills: ## what fault-quick adds to test-all: most drills of the runbook, gray failures, and kills under mutual TLS
	$(TEST_ALL) -count=1 -p=1 -run 'TestFaultDrills|TestFaultGray|TestFaultKillLoop/mutual' \
		./test/drill ./test/fault -args -drills

.PHONY: fault-quick
fault-quick: ## kill -9 scenarios with fixed seeds and the drills of the runbook, on real processes
	$(TEST_ALL) -count=1 -run Fault $(FAULTS) -args -rounds=2 -drills

.PHONY: fault
fault: ## every fault scenario, the drills and the measurements, with tables of their accounts; 40 minutes. SEED=… repeats one
	@status=0; for args in 'fault -silent=200 -account-steps=400 -letters=10000' \
		'drill -rare-drills -outages=0' sqs 'measure -failover=20 -rolling=200 -idle=1000'; do \
		(set -x; $(TEST_ALL) -count=1 -timeout=3h -run 'Fault|SQSKill' -v ./test/$$args -rounds=20 -drills \
			-seed=$(SEED)) || status=1; \
	done; exit $$status
	$(MAKE) histories SEED=$(SEED)

.PHONY: outages
outages: ## every command and call in every state of trouble; ten minutes
	$(TEST_ALL) -count=1 -timeout=3h -run TestFaultOutage -v ./test/drill -args -outages=0 $(if $(COLD),-cooling -seed=$(SEED))

.PHONY: redrive
redrive: ## a redrive of 10,000 letters while each host in turn is killed, and then frozen; a minute
	$(TEST_ALL) -count=1 -run TestFaultRedrive -v ./test/fault -args -letters=10000

.PHONY: backups
backups: ## 20 backups while dead letters, redrives and move tasks circle and hosts fail; each is restored and counted
	$(TEST_ALL) -count=1 -timeout=30m -run 'TestFaultBackup(sOfMovingLetters|WithoutTheCatalog)' -v ./test/fault -args -backups=20

.PHONY: trail
trail: ## 1,000 admin calls with a required trail, over 12 kills; a minute
	$(TEST_ALL) -count=1 -run TestFaultTrail -v ./test/fault -args -acts=1000

.PHONY: rolling
rolling: ## rolling restarts of 200 partitions, and under plain HTTP publishes; on a quiet machine (needs haproxy)
	$(TEST_ALL) -count=1 -timeout=1h -run TestFaultRollingHTTP -v ./test/fault -args -restarts=3
	$(TEST_ALL) -count=1 -timeout=1h -run TestFaultRollingMany -v ./test/measure -args -rolling=200

.PHONY: layouts
layouts: ## 100 queues through all layouts under load and kills, and the repair of dead hosts; on a quiet machine
	$(TEST_ALL) -count=1 -timeout=1h -run 'TestFaultLayouts|TestFaultRepair' -v ./test/fault -args -crowd=100

.PHONY: full-disk
full-disk: ## hosts whose disks fill up and get their space back; as root, because it mounts small file systems
	$(TEST_ALL) -count=1 -timeout=40m -run TestSmallDisk -v ./test/fault -args -small-disks

.PHONY: histories
histories: ## a minute of a broken network with a fresh seed; publishes and acks are checked for linearizability
	$(GO) test -count=1 -run TestHistories -v ./node -args -history=60s -history-seed=$(SEED)

.PHONY: login
login: ## workers and producers with tokens of 10 s, while their issuer rotates its keys; five minutes
	$(TEST_ALL) -count=1 -run 'TestRenewalUnderLoad$$' -v ./node -args -renewal=5m

##@ Simulation

.PHONY: sim
sim: ## whole fleets on virtual time: the stories, fixed seeds and a part of each sweep (needs Linux on amd64)
	$(GO) run ./test/sim

SEEDS ?= 2000

.PHONY: sim-soak
sim-soak: ## SEEDS (2000) fresh seeds, half as many of progress, the users' model, and every fsync of each sweep; 3 CPU hours
	$(GO) run ./test/sim -scenario chaos -seed $(SEED) -seeds $(SEEDS) -cover
	$(GO) run ./test/sim -scenario progress -seed $(SEED) -seeds $$(($(SEEDS) / 2))
	$(GO) run ./test/sim -scenario sweep -seed $(SEED) -seeds 2
	$(GO) run ./test/sim -scenario model -seed $(SEED) -seeds 4

.PHONY: sim-check
sim-check: ## test the simulation itself: it must find each planted fault, and repeat 50 seeds exactly
	$(GO) run ./test/sim -plants -seed 400000 -seeds 200
	$(GO) run ./test/sim -scenario chaos -seed $(SEED) -seeds 50 -repeat 3

##@ Soaks

.PHONY: soak
soak: ## all random tests and long fault runs with a fresh seed; hours. SEED=… repeats one
	TIERQ_TEST_SEED=$(SEED) RAPID_CHECKS=1000 $(TEST_ALL) -count=1 -timeout=2h $(ALL_PACKAGES)
	$(TEST_ALL) -count=1 -timeout=4h -run 'Fault|SQSKill' $(FAULTS) -args -rounds=100 -seed=$(SEED)
	$(MAKE) soak-model SEED=$(SEED)
	$(MAKE) soak-model SEED=$(SEED) COLD=1

DURATION ?= 2h

.PHONY: soak-model
soak-model: ## the users' model with a fresh seed, for DURATION (2h); prints the seed and what became of the messages
	TIERQ_TEST_SEED=$(SEED) $(TEST_ALL) -count=1 -timeout=0 -run 'TestUsersModel$(if $(COLD),Cold)$$' -v ./node -args -model=$(DURATION)

STEADY ?= 30m
# How often a disk's size passes through in 30 minutes. A slow machine needs fewer turns.
STEADY_TURNS ?= 10

.PHONY: steady
steady: ## a fleet on disks of 3 GiB under an even load for STEADY (30m); fails if a figure keeps growing; as root, on a quiet machine
	$(TEST_ALL) -count=1 -timeout=0 -run 'TestSteady$$' -v ./test/measure -args -steady=$(STEADY) -seed=$(SEED) \
		-steady-turns=$(STEADY_TURNS) $(if $(COLD),-cooling)

# The programs that tests build and start are built so too; one in which a race is found ends, and its test with it.
.PHONY: race-all
race-all: ## all tests, the fault scenarios and drills among them, under the race detector; half an hour
	GOFLAGS=-race GORACE=halt_on_error=1 $(TEST_ALL) -count=1 -timeout=1h $(ALL_PACKAGES)
	GOFLAGS=-race GORACE=halt_on_error=1 $(TEST_ALL) -count=1 -timeout=1h -run Fault $(FAULTS) -args -rounds=2 -drills

.PHONY: fuzz
fuzz: ## every decoder for 20 s each
	@for p in $$($(GO) list ./...); do for f in $$($(GO) test -list '^Fuzz' $$p | grep '^Fuzz'); do \
		$(GO) test -run '^$$' -fuzz "^$$f$$" -fuzztime 20s $$p || exit 1; done; done

ROUNDS ?= 2

.PHONY: flake
flake: ## both tiers beside a busy CPU, then with GOMAXPROCS=1, ROUNDS times; TIERQ_TEST_CLOCK=real starves the fleets too
	GO=$(GO) .ci/flake $(ROUNDS) -tags integration ./...

##@ Measurements

.PHONY: bench
bench: ## the benchmarks; prints ratios within one run
	$(GO) test -run '^$$' -bench . -benchmem ./queue ./queue/home ./wal ./node

.PHONY: bench-peers
bench-peers: ## TierQ beside its last release (needs git history), JetStream, and test/bench/environment.yml if on PATH. BENCH='-rows short' adds flags
	export CGO_ENABLED=0 && $(WITH_RELEASE) && \
		$(GO) -C test/bench run . -rounds 3 -old "$$release/tierq" -old-source "$$release" $(BENCH)

.PHONY: bench-workers
bench-workers: ## TypeScript beside BullMQ, Python beside Celery, and tierq work (needs Node and queue/sdk/bench-environment.yml)
	$(MAKE) -C queue/sdk/typescript build
	cd queue/sdk/typescript/bench && npm ci --ignore-scripts --no-audit --no-fund
	$(GO) test -count=1 -timeout=30m -tags examples -run TestThroughput -v ./test/examples -throughput=3

.PHONY: bench-check
bench-check: ## lint and test the module test/bench, which the other targets do not reach
	$(GO) -C test/bench mod tidy -diff
	$(GO) -C test/bench vet ./...
	tool=$$($(GO) tool -n staticcheck) && cd test/bench && $$tool ./...
	$(GO) -C test/bench test .

.PHONY: bench-forward
bench-forward: ## forwarded consumers beside direct ones, in one run; on a quiet machine
	$(TEST_ALL) -count=1 -run TestForwardingCost -v ./test/measure -args -forwarding

.PHONY: bench-sqs
bench-sqs: ## SQS beside tierq.v1, and moto if on PATH; on a quiet machine. PROFILE=dir keeps CPU profiles of the host
	$(TEST_ALL) -count=1 -timeout=30m -run TestSQSCost -v ./test/measure -args -sqs=9 -sqs-profile=$(abspath $(PROFILE))

.PHONY: bench-fair
bench-fair: ## the wait of quiet keys behind 1,000,000 messages of a noisy one, and the home's memory; on a quiet machine
	$(GO) test -count=1 -run TestFairCost -v ./queue/home -args -fair=1000000

# Both programs are linked with the same flags, so that only their code differs.
.PHONY: bench-dispatch
bench-dispatch: ## limits and priorities behind 1,000,000 messages (needs git history); half an hour, on a quiet machine
	$(WITH_RELEASE) && $(GO) build -buildvcs=false -ldflags='-s -w' -o "$$release/now" ./cmd/tierq && \
		$(TEST_ALL) -count=1 -timeout=60m -run TestDispatch -v ./test/measure -args -dispatch=1000000 \
		-release="$$release/tierq" -tierq="$$release/now"
	$(GO) test -count=1 -run TestSlowKeyMemory -v ./queue/home -args -fair=1000000

.PHONY: bench-filters
bench-filters: ## filters behind 1,000,000 messages, and at 10,000 publishes a second, also unmatched; five minutes, on a quiet machine
	$(TEST_ALL) -count=1 -timeout=20m -run TestFilters -v ./test/measure -args -dispatch=1000000

.PHONY: bench-access
bench-access: ## publishes with a limited token and a JWT, beside a plain token; five minutes, on a quiet machine
	$(TEST_ALL) -count=1 -timeout=20m -run TestAccessCost -v ./test/measure -args -access-turns=200

.PHONY: bench-search
bench-search: ## finding and acting among 1,000,000 messages, and publishes beside a search through 1 GiB; five minutes, on a quiet machine
	$(TEST_ALL) -count=1 -timeout=20m -run TestSearch -v ./test/measure -args -dispatch=1000000
	$(TEST_ALL) -count=1 -timeout=20m -run TestConsoleSearchOfMany -v ./test/console -args -orders=1000000

.PHONY: bench-schedules
bench-schedules: ## schedules over 20 kills of the leader, in a sleeping partition, and in every zone; 15 minutes
	$(TEST_ALL) -count=1 -timeout=40m -run TestSchedules -v ./test/measure -args -dispatch=1
	$(TEST_ALL) -count=1 -run TestDailyTimesInEveryZone -v ./internal/timetable

.PHONY: bench-console
bench-console: ## what an open console costs with 1,000 queues (needs Chromium); on a quiet machine
	$(TEST_ALL) -count=1 -timeout=30m -run TestConsoleCost -v ./test/console -args -console=1000

.PHONY: bench-catchup
bench-catchup: ## what a host's return and a heal cost at 1 GiB, beside Raft's stream; on a quiet machine
	$(TEST_ALL) -count=1 -timeout=60m -run TestCatchUpCost -v ./test/measure -args -catchup=1024

.PHONY: checkpoints
checkpoints: ## what a round over 1 GiB costs, and what 1,000 idle shards write; on a quiet machine
	$(TEST_ALL) -count=1 -timeout=40m -run TestCheckpointCost -v ./test/measure -args -checkpoints

.PHONY: failover
failover: ## what 20 kills and planned moves cost a publisher and a consumer
	$(TEST_ALL) -count=1 -timeout=1h -run TestFaultFailover -v ./test/measure -args -failover=20

ROW ?=
FAULT_FOR ?= 20s
SLOW_FOR ?= 30s
ROUND_TRIP ?= 300ms
HEALTHY_FOR ?= 10m

.PHONY: gray
gray: ## sick hosts; 35 minutes, as root (needs haproxy). ROW=Resume, SlowDisk, FarWitness or HealthyFleet picks one
	@status=0; for args in 'fault -drills -gray-fault=$(FAULT_FOR)' \
		'measure -gray-slow=$(SLOW_FOR) -gray-round-trip=$(ROUND_TRIP) -gray-healthy=$(HEALTHY_FOR)'; do \
		(set -x; $(TEST_ALL) -count=1 -timeout=0 -parallel=1 -run 'Gray$(ROW)' -v ./test/$$args) || status=1; \
	done; exit $$status

.PHONY: idle
idle: ## CPU, memory and failover of a thousand idle queues, beside the last release (needs git history); on a quiet machine
	$(WITH_RELEASE) && $(TEST_ALL) -count=1 -timeout=1h -run TestFaultIdleShards -v ./test/measure -args -idle=1000 \
		-release="$$release/tierq"

QUEUES ?= 100000
WAITING ?= 2000

.PHONY: cold
cold: ## what QUEUES (100000) idle queues, WAITING (2000) with a consumer, cost two full hosts and a witness; up to two hours, on a quiet machine
	$(TEST_ALL) -count=1 -timeout=4h -run TestColdQueues -v ./test/measure -args -cold=$(QUEUES) -cold-waiting=$(WAITING)

.PHONY: measure-lag
measure-lag: ## publishes beside a follower whose apply is held, and beside a slow link; on a quiet machine
	$(GO) test -count=1 -timeout=20m -run 'TestMeasure(HeldApply|SlowLink)' -v ./node -args -measure-lag

ACTS ?= .

.PHONY: neighbours
neighbours: ## a quiet tenant beside one that goes over every limit; on a quiet machine. ACTS=leases picks acts
	$(TEST_ALL) -count=1 -timeout=20m -run 'TestNeighbours$$' -v ./test/measure -args -neighbours='$(ACTS)'

.PHONY: memory
MEMORY ?= 512,1024,3072
# AGAINST is the path of another tierq program, which then runs the same loads without a limit.
memory: ## hosts of MEMORY MiB under floods, backlogs, slow clients, catch-ups and backups; 30 minutes. LOADS=flood picks loads
	$(TEST_ALL) -count=1 -timeout=2h -run 'TestMemory/.*/$(LOADS)' -v ./test/measure -args -memory=$(MEMORY) \
		$(if $(AGAINST),-release=$(AGAINST))

.PHONY: pace
pace: ## each kind of housekeeping under 20,000 publishes a second; six minutes, on a quiet machine
	$(TEST_ALL) -count=1 -timeout=30m -run TestRemoversKeepPace -v ./test/measure -args -pace=45s

.PHONY: scale
scale: ## ten million messages of backlog, a thousand groups, a thousand consumers; minutes, on a quiet machine
	$(TEST_ALL) -count=1 -timeout=1h -run Scale -v ./test/measure -args -scale=10000000
