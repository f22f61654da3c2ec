# make help lists the targets. Those here need Go alone, unless they say otherwise.

GO      ?= go
BIN     := bin/lockstep
VERSION := $(shell deploy/package/version)

# The linter is built once per version and Go release into .cache/bin.
GOLANGCI_VERSION := v2.16.0
GOLANGCI := .cache/bin/golangci-lint-$(GOLANGCI_VERSION)-$(shell $(GO) env GOVERSION)

# lint also checks these programs of the tests, which have their own go.mod.
OTHER_MODULES := e2e/compat/exporter e2e/waysout/goka

# What makes packages is also built once per version.
NFPM_VERSION := v2.48.0
NFPM := .cache/bin/nfpm-$(NFPM_VERSION)

GOVULNCHECK_VERSION := v1.11.0

# helm-check takes the machine's helm, or else one from conda-forge or its makers' module.
HELM_VERSION := 4.2.0
HELM ?= $(or $(shell command -v helm 2>/dev/null),$(CURDIR)/.cache/helm-$(HELM_VERSION)/bin/helm)

# lint takes the machine's shellcheck, or else one from conda-forge.
SHELLCHECK_VERSION := 0.10.0
SHELLCHECK ?= $(or $(shell command -v shellcheck 2>/dev/null),$(CURDIR)/.cache/shellcheck-$(SHELLCHECK_VERSION)/bin/shellcheck)

# lint checks the types of all Python that is not a test, and of the applications that tests run on every release of a library.
MYPY_VERSION := 2.5.0
MYPY := .cache/mypy-$(MYPY_VERSION)/bin/mypy
TYPED_PYTHON := e2e/compat/python/ordinary*.py deploy/kubernetes/enforce-policies

RUFF_VERSION := 0.17.9
RUFF := .cache/ruff-$(RUFF_VERSION)/bin/ruff

OXLINT_VERSION := 1.101.0
OXLINT := .cache/oxlint-$(OXLINT_VERSION)/node_modules/.bin/oxlint

# image: its name, without a tag. ENGINE=podman builds with that.
IMAGE ?= lockstep

# dist: where the packages go, and for which architectures.
DIST   ?= dist
ARCHES ?= amd64 arm64

# The race detector needs cgo and a C compiler.
ifeq ($(shell $(GO) env CGO_ENABLED),1)
  RACE := $(shell command -v $(firstword $(shell $(GO) env CC)) >/dev/null 2>&1 && echo -race)
endif

# Tests and the linter compile as make build does. With other flags, Go would compile all packages again.
AS_BUILT ?= CGO_ENABLED=0 GOFLAGS='$(strip $(shell $(GO) env GOFLAGS) -trimpath)'

# test: SHORT=false adds the long tests.
SHORT := true
# LONG_RUN is not empty for the long tests and under the race detector, which need more time and memory.
LONG_RUN = $(filter test-% false,$@ $(SHORT))
CORES := $(shell nproc 2>/dev/null || echo 2)
# test, test-race, test-full: TEST_FLAGS=-count=1 takes no result from the cache. TEST_JOBS packages run at once,
# more than there are cores, because some mostly wait. TEST_TIMEOUT is for each package.
TEST_FLAGS   ?=
TEST_JOBS    ?= $(shell echo $$(($(CORES) + $(if $(LONG_RUN),1,2))))
TEST_TIMEOUT ?= $(if $(LONG_RUN),45m,15m)
# test: TEST_PARALLEL tests of one package run at once.
TEST_PARALLEL ?= $(shell echo $$(($(CORES) + 2)))
# The compiler is a quarter quicker if it collects garbage less often, and simulated clusters are a twelfth quicker.
# -exec gives long tests the default again, and lets tests that build the program do so as make build does.
TOOLS_GC := GOGC=400
GO_TEST   = $(AS_BUILT) $(TOOLS_GC) $(GO) run ./internal/testkit/testrun -timeout $(TEST_TIMEOUT) env $(1) \
  $(GO) test -json -exec 'env $(if $(LONG_RUN),GOGC=100) $(filter CGO_%,$(AS_BUILT))' -p $(TEST_JOBS) -vet=off -timeout $(TEST_TIMEOUT) $(TEST_FLAGS)
# Go gives all timers of a synctest bubble one context in the race detector, which crashes if two threads fire
# timers at once. So each test binary gets one thread. Races are found by missing order, and need no second one.
RACE_TEST = $(RACE_THREADS) -cpu 1
RACE_THREADS = $(call GO_TEST,CGO_ENABLED=1 GORACE="atexit_sleep_ms=0 $$GORACE") -race -gcflags=all=-dwarf=false
# The long tests of this package run whole clusters in real time. Under the race detector, each cluster needs a core to send its
# heartbeats in time. So test-full runs the package alone and on all threads. None of its bubbles has a second goroutine.
REAL_TIME  := ./cmd/lockstep
# These start no goroutine (treetest checks it), so the race detector would only make them ten times slower.
SEQUENTIAL := ./fsm/... ./kafkawire ./configs ./deploy ./e2e/check ./e2e/bench/report ./e2e/soak/growth ./internal/sys/boltfile ./internal/sys/failpoint ./internal/testkit/mutant/overlay ./internal/testkit/treetest
CONCURRENT  = $(filter-out $(shell $(GO) list $(SEQUENTIAL) $(REAL_TIME)),$(shell $(GO) list ./...))
# test-race takes the packages that a record or a request passes, and the whole nodes of ./internal/testkit/slips, which run the
# goroutines of most others. Compiling and running all packages again would take a quarter of an hour, so that is left to test-full.
RACED      := ./cmd/lockstep ./internal/replica/apply/... ./internal/testkit/slips ./proxy/server ./proxy/fetchsession ./proxy/memory \
  ./proxy/upstream ./transport ./internal/raft/filter/... ./internal/raft/proposer ./internal/raft/walstore ./internal/groups/coordinator \
  ./internal/broker ./internal/sys/watch
# They start first, so that none is left to run alone at the end.
SLOWEST    := ./cmd/lockstep ./internal/replica/apply ./internal/testkit/slips ./internal/raft/raftnode ./proxy/server

# nightly, release-check: how long they run, a regular expression on the steps' names, and
# where the record and the steps' output are.
BUDGET   ?= 60m
STEPS    ?=
RECORD   ?= .cache/nightly
override STEPS := $(value STEPS)
export STEPS

# help, help-lab: a target is listed if it has a description. Those of EVERYDAY come first.
LIST_TARGETS := awk -F ': .*\#\# |: \#\# ' '/^[a-z][a-z0-9 -]*:.*\#\# / { printf "  %-18s %s\n", $$1, $$2 }'
EVERYDAY     := ^  (build|help|demo|test|test-full|lint|docs|fmt|clean)[ ]

.PHONY: build help help-lab demo test test-race test-full race-detector nightly release-check lint vuln rules helm-check image man dist dist-check clone-check macos-check docs fmt clean

build: ## bin/lockstep, static
	CGO_ENABLED=0 $(TOOLS_GC) $(GO) build -trimpath -ldflags '-X main.version=$(VERSION)' -o $(BIN) ./cmd/lockstep

help: ## this list
	@echo 'Everyday targets:'
	@$(LIST_TARGETS) Makefile | grep -E '$(EVERYDAY)'
	@printf '\nOther checks, packages and releases:\n'
	@$(LIST_TARGETS) Makefile | grep -vE '$(EVERYDAY)'
	@printf '\nmake help-lab lists the long tests and the benchmarks.\n'

help-lab:
	@$(LIST_TARGETS) e2e/lab.mk

demo: build ## three nodes with embedded brokers on this machine
	$(BIN) demo --data-dir data/demo

test: ## every package, and a cluster of three processes that survives a kill; SHORT=false adds the long tests
	@echo 'go test -short=$(SHORT) ./...'
	@$(call GO_TEST) -short=$(SHORT) -parallel $(TEST_PARALLEL) $(SLOWEST) ./...

test-race: race-detector ## the short tests of the central packages under the race detector; needs a C compiler
	@echo 'go test -short -race, in the central packages'
	@$(RACE_TEST) -short $(RACED)

test-full: race-detector ## all tests, under the race detector where there are goroutines; needs a C compiler
	@echo 'go test -race, with clusters in real time'
	@$(RACE_THREADS) $(REAL_TIME)
	@echo 'go test -race, in the other packages with goroutines'
	@$(RACE_TEST) $(filter-out $(REAL_TIME),$(SLOWEST)) $(CONCURRENT)
	@echo 'go test, in the others'
	@$(call GO_TEST) $(SEQUENTIAL)

race-detector:
	@test -n '$(RACE)' || { echo 'the race detector needs cgo and a C compiler: install one, or run make test SHORT=false'; exit 1; }

nightly: ## the checks that have waited longest: make nightly BUDGET=30m STEPS='^(fuzz|chaos)'
release-check: ## the checks of a release that have not passed on this commit; needs root and a Docker engine
release-check: BUDGET = 330m
nightly release-check:
	-.ci/install nightly
	$(GO) build -o bin/nightly ./internal/testkit/nightly
	exec bin/nightly $(if $(filter release-check,$@),-release) -budget '$(BUDGET)' -steps "$$STEPS" -seed '$(SEED)' -record '$(RECORD)'

lint: $(GOLANGCI) $(SHELLCHECK) $(MYPY) $(RUFF) $(OXLINT) ## gofmt, the linters of shell, Python and JavaScript, then those of .golangci.yml
	@unformatted=$$(gofmt -l .); \
	if [ -n "$$unformatted" ]; then echo "not formatted, run make fmt:"; echo "$$unformatted"; exit 1; fi
	'$(SHELLCHECK)' internal/ops/container/*.sh deploy/package/p*install deploy/package/p*remove
	scripts=$$(.ci/scripts) && '$(SHELLCHECK)' --external-sources --check-sourced --severity warning $$scripts
	$(RUFF) check --quiet . deploy/kubernetes/enforce-policies
	$(OXLINT) --deny-warnings internal/admin e2e/compat/node
	$(MYPY) --strict --ignore-missing-imports --cache-dir .cache/mypy $(TYPED_PYTHON)
	$(AS_BUILT) $(GOLANGCI) run ./...
	$(AS_BUILT) GO='$(GO)' .ci/lint-variants $(GOLANGCI)
	for module in $(OTHER_MODULES); do (cd $$module && $(AS_BUILT) $(TOOLS_GC) '$(CURDIR)/$(GOLANGCI)' run ./...) || exit; done

$(CURDIR)/.cache/shellcheck-$(SHELLCHECK_VERSION)/bin/shellcheck:
	micromamba create -qy -p '$(@D)/..' -c conda-forge --override-channels shellcheck=$(SHELLCHECK_VERSION) || \
	  { echo 'make lint needs shellcheck: install it (Debian: shellcheck)'; exit 1; }

$(MYPY):
	python3 -m venv '$(@D)/..'
	$(@D)/pip install -q --disable-pip-version-check mypy==$(MYPY_VERSION)

$(RUFF):
	python3 -m venv '$(@D)/..'
	$(@D)/pip install -q --disable-pip-version-check ruff==$(RUFF_VERSION)

$(OXLINT):
	npm install --silent --prefix .cache/oxlint-$(OXLINT_VERSION) oxlint@$(OXLINT_VERSION)

# Renamed in one step, so that a build that was interrupted is not taken for
# the linter.
$(GOLANGCI):
	@mkdir -p .cache/bin/build
	GOBIN=$(CURDIR)/.cache/bin/build $(AS_BUILT) $(TOOLS_GC) $(GO) install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)
	@mv .cache/bin/build/golangci-lint $@

vuln: ## known vulnerabilities in what the program calls; asks Go's vulnerability database
	$(GO) run golang.org/x/vuln/cmd/govulncheck@$(GOVULNCHECK_VERSION) ./cmd/lockstep

rules: ## the alert rules, by promtool (Debian: prometheus)
	promtool check rules deploy/prometheus/lockstep.rules.yml
	promtool test rules deploy/prometheus/lockstep.rules_test.yml

helm-check: $(HELM) ## helm lint, and the chart's settings as nodes read them
	HELM='$(HELM)' $(AS_BUILT) $(GO) test -tags helm -count=1 ./deploy/helm

$(CURDIR)/.cache/helm-$(HELM_VERSION)/bin/helm:
	micromamba create -qy -p '$(@D)/..' -c conda-forge --override-channels kubernetes-helm=$(HELM_VERSION) || \
	  GOBIN='$(@D)' $(GO) install helm.sh/helm/v4/cmd/helm@v$(HELM_VERSION)

image: ## the container image, named by the version: make image IMAGE=registry.example/lockstep
	deploy/image '$(IMAGE)'

man: build ## manual pages in bin/man
	$(BIN) man --dir bin/man

dist: $(NFPM) ## .deb, .rpm and .tar.gz with SHA256SUMS in dist
	GO='$(GO)' NFPM='$(NFPM)' VERSION='$(VERSION)' DIST='$(DIST)' ARCHES='$(ARCHES)' deploy/package/build

dist-check: dist ## installs, runs, upgrades and removes the packages on a bare Debian; needs root
	deploy/package/check

clone-check: dist ## in a fresh clone: make demo, go install, and the same packages again; needs root
	deploy/package/clone-check '$(DIST)'

macos-check: ## the program compiles and links for macOS on arm64
	GOOS=darwin GOARCH=arm64 $(AS_BUILT) $(TOOLS_GC) $(GO) build -o bin/lockstep-darwin-arm64 ./cmd/lockstep

$(NFPM):
	@mkdir -p .cache/bin/build
	GOBIN=$(CURDIR)/.cache/bin/build $(GO) install github.com/goreleaser/nfpm/v2/cmd/nfpm@$(NFPM_VERSION)
	@mv .cache/bin/build/nfpm $@

docs: ## what is generated: docs/cli, the reference tables of the manual, and the chart's version and alerts
	$(GO) test ./configs -run '^TestSettingsPage$$' -write-page
	$(GO) test ./internal/sys/finding -run '^TestKindsPage$$' -write-page
	$(GO) test ./internal/admin -run '^TestStatusJSONPage$$' -write-page
	$(GO) test ./cmd/lockstep -run '^Test(Metrics|Alerts)Page$$' -write-page
	$(GO) test ./internal/testkit/treetest -run '^TestReadmePageHasTheRanges$$' -write-page
	sed -i -E 's/^(version|appVersion): .*/\1: $(subst ~,-,$(VERSION))/' deploy/helm/lockstep/Chart.yaml
	cp deploy/prometheus/lockstep.rules.yml deploy/helm/lockstep/files
	rm -rf docs/cli
	$(GO) run ./cmd/lockstep man --format markdown --dir docs/cli

fmt: ## gofmt everything
	gofmt -w .

clean: ## remove what was built and what the demo wrote
	rm -rf bin dist data/demo
	$(GO) clean -testcache

include e2e/lab.mk
