# Everything here needs Go and nothing else, except e2e and chaos with
# BROKER=kafka, which run real Kafka brokers and need a JDK and Maven; e2e looks
# at the status page and the alerts and needs chromium, chromedriver and
# prometheus, as rules does; compat needs kcat, Python and Node.js.

GO      ?= go
BIN     := bin/lockstep
VERSION := $(shell deploy/package/version)

# The linter is built once per version and Go release into .cache/bin.
GOLANGCI_VERSION := v2.15.0
GOLANGCI := .cache/bin/golangci-lint-$(GOLANGCI_VERSION)-$(shell $(GO) env GOVERSION)

# So is what makes packages.
NFPM_VERSION := v2.46.3
NFPM := .cache/bin/nfpm-$(NFPM_VERSION)

# helm-check takes the machine's helm, or else one from conda-forge or its makers' module.
HELM_VERSION := 4.2.0
HELM ?= $(or $(shell command -v helm 2>/dev/null),$(CURDIR)/.cache/helm-$(HELM_VERSION)/bin/helm)

# image: its name, without a tag. ENGINE=podman builds with that.
IMAGE ?= lockstep

# dist: where the packages go, and for which architectures.
DIST   ?= dist
ARCHES ?= amd64 arm64

# The race detector needs cgo and a C compiler.
ifeq ($(shell $(GO) env CGO_ENABLED),1)
  RACE := $(shell command -v $(firstword $(shell $(GO) env CC)) >/dev/null 2>&1 && echo -race)
endif

# test: TEST_FLAGS=-count=1 takes no result from the cache. TEST_JOBS packages run at once, one
# more than there are cores, because some mostly wait.
TEST_FLAGS   ?=
TEST_JOBS    ?= $(shell echo $$(($$(nproc 2>/dev/null || echo 2) + 1)))
TEST_TIMEOUT ?= 20m
GO_TEST       = $(GO) test -p $(TEST_JOBS) -vet=off -timeout $(TEST_TIMEOUT) $(TEST_FLAGS)
# These start no goroutine (treetest checks it), so the race detector would only make them ten times slower.
SEQUENTIAL := ./fsm/... ./kafkawire ./configs ./deploy ./e2e/check ./e2e/bench/report ./internal/sys/boltfile ./internal/sys/failpoint ./internal/testkit/treetest
CONCURRENT  = $(filter-out $(shell $(GO) list $(SEQUENTIAL)),$(shell $(GO) list ./...))
# They start first, so that none is left to run alone at the end.
SLOWEST    := ./cmd/lockstep ./internal/raft/raftnode ./proxy/server

# For each folder of e2e.
E2E_TIMEOUT  ?= 55m
FUZZ_TIME    ?= 10s
FUZZ_JOBS    ?= $(shell nproc 2>/dev/null || echo 2)

# chaos: a seed gives the faults; SHRINK is how long a schedule that failed is
# made smaller. LOAD is times the usual 400 batches a second; FAULTS is a regular
# expression on their names, EVERY the time from one to the next, POLL a consumer's
# pause between fetches; with WITNESS=1 node 3 has no broker.
# mutants: how often each mistake's schedule is run.
SEED     ?=
DURATION ?= 60s
BROKER   ?= embedded
SHRINK   ?= 0s
LOAD     ?=
FAULTS   ?=
EVERY    ?=
POLL     ?=
WITNESS  ?=
BACKUP   ?=
RUNS     ?= 20
# simulate: TIME in place of ROUNDS runs as many as fit; MUTANT builds a mistake in
# that it must find.
TIME     ?=
MUTANT   ?=
# bench: docs/internals/benchmark.md explains these. A run without any of them rewrites
# docs/reference/performance.md.
ROUNDS   ?=
ROWS     ?=
OLD      ?=
SPAN     ?=
WARM     ?=
MORE     ?=
PROFILE  ?=
KEEP     ?=
FROM     ?= data/bench
LONG     := ^(TestWitness.*|TestChaos|TestMutants|TestKillAtEveryFailpoint|TestCompat|TestBench|TestBenchBeside|TestBenchCeiling|TestBenchBareBytes|TestBenchVerify|TestBenchBackup|TestBenchBacklog|TestStreamsGroupThroughKills|TestScale|TestLab|TestStrangers|TestCoordinatorLoss|TestCutOff|TestFromOneToThree|TestLateEndTxn|TestStreamsThroughKills)$$

# nightly, release-check: how long they run, a regular expression on the steps' names, and
# where the record and the steps' output are.
BUDGET   ?= 60m
STEPS    ?=
RECORD   ?= .cache/nightly
override STEPS := $(value STEPS)
export STEPS

# core: each of these covers a promise that the fast tests cannot see whole. SKIP leaves some out.
SKIP     ?=
CORE     := ^(TestReplication|TestTransactions|TestElection|TestKillAnything|TestGracefulStop|TestAdminReplicated|TestAdminOneDown|TestStaticMembers|TestStoredForm|TestRecreate|TestProtocolDifferences|TestProducerScriptsLikeKafka|TestGroupScriptsAtANode|TestRollingUpgrade|TestRollingUpgradeKeepsEverything|TestAdoption|TestAdoptionAtWeakBrokers|TestRecreateAtWeakBrokers|TestExtremeValues|TestFetchBehindACommit|TestKnownFailures|TestClientCertificates|TestSCRAMUsers|TestStatusPage)$$

# lab: BROKER_EXTRA has lines of server.properties, NODE_EXTRA settings of the
# nodes; RUN is a command that runs once for each node, with NODE, BROKER, ALL,
# KAFKA_LIBS and LOCKSTEP in its environment.
BROKER_EXTRA ?=
NODE_EXTRA   ?=
RUN          ?=
# Its $NODE is the shell's, not make's.
override RUN := $(value RUN)
export BROKER_EXTRA NODE_EXTRA RUN

# compat, strangers: QUICK=1 runs the most important features and cases; ONLY is a
# regular expression on "client/feature", or on "suite/case". compat: KARAPACE is
# a virtual environment with that schema registry. strangers: ON=kafka runs plain
# Kafka alone; WRITE=1 with ONLY=requests keeps what clients send.
QUICK    ?=
ONLY     ?=
ON       ?=
KARAPACE ?=
WRITE    ?=

.PHONY: rules build demo test matrix largest simulate core e2e nightly coordinators cutoff one-to-three exactly-once chaos failpoints mutants bench bench-page bench-limits bench-verify compat strangers lab lint fuzz fmt clean man cli-docs dist dist-check

build: ## bin/lockstep, static
	CGO_ENABLED=0 $(GO) build -trimpath -ldflags '-X main.version=$(VERSION)' -o $(BIN) ./cmd/lockstep

demo: build ## three nodes with embedded brokers on this machine
	$(BIN) demo --data-dir data/demo

test: ## every fast test, under the race detector where there are goroutines
ifeq ($(RACE),)
	@echo 'no C compiler found: the race detector is off for this run'
endif
	GORACE="atexit_sleep_ms=0 $$GORACE" $(GO_TEST) $(RACE) $(SLOWEST) $(CONCURRENT)
	$(GO_TEST) $(SEQUENTIAL)
	$(GO_TEST) -run '^TestIdleLaneStack$$' ./internal/replica/apply

.PHONY: test-busy
test-busy: ## make test five times in a row, while a busy loop takes each core: make test-busy ROUNDS=1
	.ci/busy $(or $(ROUNDS),5) $(MAKE) test TEST_FLAGS=-count=1

matrix: ## every API, login, listener and error code of the broker, in every combination
	$(GO) test -count=1 -v -timeout 1h -run '^TestMatrix$(ONLY)' ./proxy/server -matrix

largest: ## ten times the request costs at most twelve times the statements; then time and memory
	$(GO) test -count=1 -v -timeout 2h -run '^TestWorkGrowsWithTheRequest$$/$(ONLY)' -bench 'LargestRequests/$(ONLY)' -benchtime 1x ./proxy/server -largest

simulate: ## clusters in one process and simulated time: make simulate SEED=7 ROUNDS=100 (or TIME=1h)
	SIM_SEED='$(SEED)' SIM_ROUNDS='$(if $(TIME),,$(or $(ROUNDS),100))' SIM_TIME='$(TIME)' LOCKSTEP_TEST_MUTANT='$(MUTANT)' \
	  $(GO) test $(if $(MUTANT),-tags mutants) -count=1 -v -timeout 12h -run '^TestSimulate$$' ./internal/raft/raftnode

core: ## the tests against real Kafka brokers that cover most; WITH_RACE=1 finds races in the tests themselves
	$(GO) test $(if $(WITH_RACE),$(RACE)) -tags e2e -count=1 -v -p 1 -timeout $(E2E_TIMEOUT) -run '$(CORE)' -skip '$(SKIP)' ./e2e/...

# nightly runs the checks that have waited longest: make nightly BUDGET=30m STEPS='^(fuzz|chaos)'.
# release-check runs those that have not passed on this commit. What cannot be installed, they name.
.PHONY: release-check
nightly release-check:
	-.ci/install
	$(GO) build -o bin/nightly ./internal/testkit/nightly
	exec bin/nightly $(if $(filter release-check,$@),-release) -budget '$(BUDGET)' -steps "$$STEPS" -seed '$(SEED)' -record '$(RECORD)'

e2e: ## against real Kafka brokers
	$(GO) test -tags e2e -count=1 -v -p 1 -timeout $(E2E_TIMEOUT) -skip '$(LONG)' ./e2e/...

coordinators: ## many clients lose their coordinator: make coordinators ROUNDS=10 ONLY=franz NATIVE=1
	E2E_ROUNDS='$(ROUNDS)' LOSS_ONLY='$(ONLY)' LOSS_NATIVE='$(NATIVE)' \
	  $(GO) test -tags e2e -count=1 -v -timeout 3h -run '^TestCoordinatorLoss$$' ./e2e/compat

cutoff: ## clients while a node is cut off or loses power, in network namespaces: make cutoff ONLY=lockstep/link
	CUTOFF_ONLY='$(ONLY)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestCutOff$$' ./e2e/compat

one-to-three: ## the commands of docs/start/from-one-to-three.md while clients run; needs root: make one-to-three MIB=16 ONLY=Java
	MOVE_MIB='$(MIB)' MOVE_ONLY='$(ONLY)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestFromOneToThree$$' ./e2e/compat

.PHONY: exchange
exchange: ## the way off ZooKeeper by the manual's commands; needs root: make exchange ONLY=Logins
	$(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestExchangeWith$(ONLY)' ./e2e/compat

exactly-once: ## delayed commits of every client, changes of the coordinator, and Kafka Streams through kills: make exactly-once ONLY=LateEndTxn
	$(GO) test -tags e2e -count=1 -v -timeout 1h -run '$(or $(ONLY),^(TestLateEndTxn|TestLibrdkafkaWithoutItsCoordinator|TestKafkaJSAfterAHandOver|TestStreams(Group)?ThroughKills)$$)' ./e2e/compat

.PHONY: witness
witness: ## two brokers and a witness through every failure: make witness ONLY=Failures/embedded
	$(GO) test -tags e2e -count=1 -v -p 1 -timeout 2h -run '^TestWitness$(ONLY)' ./e2e/...

chaos: ## seeded faults under load: make chaos SEED=7 DURATION=2m BROKER=kafka
	CHAOS_SEED='$(SEED)' CHAOS_DURATION='$(DURATION)' CHAOS_BROKER='$(BROKER)' CHAOS_SHRINK='$(SHRINK)' \
	CHAOS_LOAD='$(LOAD)' CHAOS_FAULTS='$(FAULTS)' CHAOS_EVERY='$(EVERY)' CHAOS_POLL='$(POLL)' CHAOS_WITNESS='$(WITNESS)' CHAOS_BACKUP='$(BACKUP)' \
	  $(GO) test -tags e2e -count=1 -v -timeout 12h -run '^TestChaos$$' ./e2e/chaos

lab: ## three real brokers with nodes, to try things: make lab RUN='kcat -b $NODE -L'
	LAB_BROKER="$$BROKER_EXTRA" LAB_NODE="$$NODE_EXTRA" LAB_RUN="$$RUN" \
	  $(GO) test -tags e2e -count=1 -v -timeout 12h -run '^TestLab$$' ./e2e

failpoints: ## kill -9 at every step between receive and acknowledge
	$(GO) test -tags e2e -count=1 -v -timeout 25m -run '^TestKillAtEveryFailpoint$$' ./e2e/chaos

mutants: ## would the checker notice? mistakes built in on purpose, RUNS times each
	E2E_MUTANT_RUNS='$(RUNS)' $(GO) test -tags e2e -count=1 -v -timeout 4h -run '^TestMutants$$' ./e2e/chaos

bench: ## beside a native cluster: make bench ROWS='window64|large' ONLY=bc ROUNDS=2 PROFILE=1
	BENCH_ROUNDS='$(ROUNDS)' BENCH_ROWS='$(ROWS)' BENCH_ONLY='$(ONLY)' BENCH_OLD='$(OLD)' BENCH_SECONDS='$(SPAN)' BENCH_WARM='$(WARM)' \
	BENCH_MORE='$(MORE)' BENCH_PROFILE='$(PROFILE)' BENCH_KEEP='$(KEEP)' BENCH_OUT='$(CURDIR)/data/bench' BENCH_DOCS='$(CURDIR)/docs' \
	  $(GO) test -tags e2e -count=1 -v -timeout 6h -run '^TestBench$$' ./e2e/bench

bench-page: ## the tables of a run again, from its samples: make bench-page FROM=data/bench/DIRECTORY
	$(GO) run ./e2e/bench/page '$(FROM)' docs

bench-limits: ## what hashicorp/raft alone reaches, and what moving the bytes costs
	BENCH_ROUNDS='$(ROUNDS)' BENCH_SECONDS='$(SPAN)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestBench(Ceiling|BareBytes)$$' ./e2e/bench

bench-verify: ## lockstep verify beside a consumer that reads each broker: make bench-verify MIB=256 ROUNDS=1
	BENCH_MIB='$(MIB)' BENCH_ROUNDS='$(ROUNDS)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestBenchVerify$$' ./e2e/bench

.PHONY: bench-backlog
bench-backlog: ## share consumers that ask the nodes in turn, beside one broker: make bench-backlog ROUNDS=1
	BENCH_ROUNDS='$(ROUNDS)' $(GO) test -tags e2e -count=1 -v -timeout 20m -run '^TestBenchBacklog$$' ./e2e/compat

bench-backup: ## what the backup costs, beside its goals: make bench-backup ONLY='age|throughput|hung|memory|restore|idle|far' OLD=COMMIT
	BENCH_OLD='$(OLD)' BENCH_MIB='$(MIB)' BENCH_ROUNDS='$(ROUNDS)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestBenchBackup$$/($(ONLY))' ./e2e/bench
	$(if $(ONLY),,$(GO) test -run '^$$' -bench TopicOutOfAWeek -benchtime 1x ./internal/backup)

compat: ## every client and feature; a full run writes docs/reference/compat.md: make compat QUICK=1 ONLY=kcat
	COMPAT_QUICK='$(QUICK)' COMPAT_ONLY='$(ONLY)' COMPAT_KARAPACE='$(abspath $(KARAPACE))' COMPAT_TABLE='$(CURDIR)/docs/reference/compat.md' \
	  $(GO) test -tags e2e -count=1 -v -timeout 60m -run '^TestCompat$$' ./e2e/compat

strangers: ## the client libraries' own test suites: make strangers QUICK=1 ONLY=kgo/TestPing
	STRANGERS_QUICK='$(QUICK)' STRANGERS_ONLY='$(ONLY)' STRANGERS_ON='$(ON)' STRANGERS_WRITE='$(WRITE)' \
	  $(GO) test -tags e2e -count=1 -v -timeout 5h -run '^TestStrangers$$' ./e2e/compat

lint: $(GOLANGCI) ## gofmt, then the linters and the import table of .golangci.yml
	@unformatted=$$(gofmt -l .); \
	if [ -n "$$unformatted" ]; then echo "not formatted, run make fmt:"; echo "$$unformatted"; exit 1; fi
	$(GOLANGCI) run ./...

# Renamed in one step, so that a build that was interrupted is not taken for
# the linter.
$(GOLANGCI):
	@mkdir -p .cache/bin/build
	GOBIN=$(CURDIR)/.cache/bin/build $(GO) install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)
	@mv .cache/bin/build/golangci-lint $@

rules: ## the alert rules, by promtool (Debian: prometheus)
	promtool check rules deploy/prometheus/lockstep.rules.yml
	promtool test rules deploy/prometheus/lockstep.rules_test.yml

.PHONY: helm-check image
helm-check: $(HELM) ## helm lint, and the chart's settings as nodes read them
	HELM='$(HELM)' $(GO) test -tags helm -count=1 ./deploy/helm

$(CURDIR)/.cache/helm-$(HELM_VERSION)/bin/helm:
	micromamba create -qy -p '$(@D)/..' -c conda-forge --override-channels kubernetes-helm=$(HELM_VERSION) || \
	  GOBIN='$(@D)' $(GO) install helm.sh/helm/v4/cmd/helm@v$(HELM_VERSION)

image: ## the container image, named by the version: make image IMAGE=registry.example/lockstep
	deploy/image '$(IMAGE)'

fuzz: ## every fuzz target for FUZZ_TIME, FUZZ_JOBS at once: make fuzz FUZZ_TIME=1h ONLY=FuzzRouter
	.ci/fuzz $(FUZZ_TIME) $(FUZZ_JOBS) '$(ONLY)'

man: build ## manual pages in bin/man
	$(BIN) man --dir bin/man

dist: $(NFPM) ## .deb, .rpm and .tar.gz with SHA256SUMS in dist
	GO='$(GO)' NFPM='$(NFPM)' VERSION='$(VERSION)' DIST='$(DIST)' ARCHES='$(ARCHES)' deploy/package/build

dist-check: dist ## installs, runs, upgrades and removes the packages on a bare Debian; needs root
	deploy/package/check

$(NFPM):
	@mkdir -p .cache/bin/build
	GOBIN=$(CURDIR)/.cache/bin/build $(GO) install github.com/goreleaser/nfpm/v2/cmd/nfpm@$(NFPM_VERSION)
	@mv .cache/bin/build/nfpm $@

cli-docs: ## docs/cli, one file per command, from what the commands say of themselves
	rm -rf docs/cli
	$(GO) run ./cmd/lockstep man --format markdown --dir docs/cli

fmt: ## gofmt everything
	gofmt -w .

clean: ## remove what was built and what the demo wrote
	rm -rf bin dist data/demo
	$(GO) clean -testcache
