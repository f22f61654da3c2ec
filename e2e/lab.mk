# The long tests and the benchmarks, which make help-lab lists. The Makefile includes this file.
# internal/testkit/nightly/README.md says what each needs.

# For each folder of e2e.
E2E_TIMEOUT  ?= 55m
FUZZ_TIME    ?= 10s
FUZZ_JOBS    ?= $(shell nproc 2>/dev/null || echo 2)

# chaos: a seed gives the faults; SHRINK is how long a schedule that failed is
# made smaller. LOAD is times the usual 400 batches a second; FAULTS is a regular
# expression on their names, EVERY the time from one to the next, POLL a consumer's
# pause between fetches; with WITNESS=1 node 3 has no broker; with SEGMENTS=1 new
# replicas are written as segment files.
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
SEGMENTS ?=
RUNS     ?= 20
# simulate: TIME in place of ROUNDS runs as many as fit; MUTANT builds a mistake in
# that it must find; ALL=1 continues after a failure; IGNORE names checks to leave out.
TIME     ?=
MUTANT   ?=
ALL      ?=
IGNORE   ?=
# bench: e2e/bench/README.md explains these. A run without any of them rewrites
# docs/reference/performance.md and e2e/bench/results.md.
ROUNDS   ?=
ROWS     ?=
OLD      ?=
SPAN     ?=
WARM     ?=
MORE     ?=
PROFILE  ?=
KEEP     ?=
TRY      ?=
RESUME   ?=
FROM     ?= data/bench
# bench-features: e2e/bench/features/README.md explains these. It also takes ROWS, ROUNDS, WARM, ONLY and PROFILE.
LARGE    ?=
BINARY   ?=
LONG     := ^(TestAged|TestSoak|TestRealSize|Test.*DuringALoad|TestWitness.*|TestChaos|TestMutants|TestKillAtEveryFailpoint|TestCompat|TestCopiedLogs|TestBench|TestBenchFeatures|TestBenchTrace|TestBenchBeside|TestBenchCeiling|TestBenchBareBytes|TestBenchVerify|TestBenchRestart|TestBenchBackup|TestBenchBacklog|TestStreamsGroupThroughKills|TestScale|TestLab|TestStrangers|TestCoordinatorLoss|TestCutOff|TestFloating.*|TestSick|TestFromOneToThree|TestReboots|TestMachineByHand|TestRunbooks|TestTutorial.*|TestDrill|TestLateEndTxn|TestStreamsThroughKills|TestOldClients|TestClientsThroughAnUpgrade|TestPausesInPlannedTransfers|TestWaysOut)$$

# sick: how long the row overload lasts. It also takes ROWS and OLD.
OVERLOAD ?= 10m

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
# a virtual environment with that schema registry, and KAFDROP the jar of that web UI.
# strangers: ON=kafka runs plain Kafka alone; WRITE=1 with ONLY=requests keeps what clients send.
# copied-logs: ONLY chooses the ways to a replica, and CLIENTS the clients.
# old-clients: ONLY chooses the steps, and CLIENTS the releases.
CLIENTS  ?=
QUICK    ?=
ONLY     ?=
ON       ?=
KARAPACE ?=
KAFDROP  ?=
WRITE    ?=

.PHONY: test-busy matrix largest simulate slips progress backup-model mutant-overlay aged soak soak-verdict real-size segments core e2e coordinators cutoff floating sick one-to-three move-commits exchange reboots machine runbooks drill exactly-once witness chaos lab failpoints mutants bench bench-features bench-page bench-trace bench-limits bench-verify bench-restart bench-commits bench-backlog bench-backup compat copied-logs old-clients ways-out transfer-pauses strangers fuzz

test-busy: ## make test-full five times in a row, while a busy loop takes each core: make test-busy ROUNDS=1
	.ci/busy $(or $(ROUNDS),5) $(MAKE) test-full TEST_FLAGS=-count=1

matrix: ## every API, login, listener and error code of the broker, in every combination
	$(GO) test -count=1 -v -timeout 1h -run '^TestMatrix$(ONLY)' ./proxy/server -matrix

largest: ## ten times the request costs at most twelve times the statements; then time and memory
	$(GO) test -count=1 -v -timeout 2h -run '^TestWorkGrowsWithTheRequest$$/$(ONLY)' -bench 'LargestRequests/$(ONLY)' -benchtime 1x ./proxy/server -largest

# With MUTANT, these targets build the product with the patches of internal/testkit/mutant.
WITH_MUTANTS = $(if $(MUTANT),-overlay bin/mutants/overlay.json)
simulate slips progress backup-model: $(if $(MUTANT),mutant-overlay)

mutant-overlay:
	$(GO) run ./internal/testkit/mutant/overlay bin/mutants

simulate: ## clusters in one process and simulated time: make simulate SEED=7 ROUNDS=100 (or TIME=1h)
	SIM_SEED='$(SEED)' SIM_ROUNDS='$(if $(TIME),,$(or $(ROUNDS),100))' SIM_TIME='$(TIME)' SIM_ALL='$(ALL)' SIM_IGNORE='$(IGNORE)' LOCKSTEP_TEST_MUTANT='$(MUTANT)' \
	  $(GO) test $(WITH_MUTANTS) -count=1 -v -timeout 12h -run '^TestSimulate$$' ./internal/raft/raftnode

slips: ## whole nodes in simulated time, with an operator who makes mistakes or loses the majority: make slips SEED=1 ROUNDS=200 ONLY=Recover
	SIM_SEED='$(SEED)' SIM_ROUNDS='$(or $(ROUNDS),200)' LOCKSTEP_TEST_MUTANT='$(MUTANT)' \
	  $(GO) test -tags synctests $(WITH_MUTANTS) -count=1 -v -timeout 12h -run '^Test($(or $(ONLY),Slips|Recover.*|AheadOfBrokers|ManyPartitions))$$' ./internal/testkit/slips

progress: ## whole nodes in simulated time, on slow disks and sick machines: make progress SEED=1 ROUNDS=500
	GOGC=400 SIM_SEED='$(SEED)' SIM_ROUNDS='$(or $(ROUNDS),500)' LOCKSTEP_TEST_MUTANT='$(MUTANT)' \
	  $(GO) test $(WITH_MUTANTS) -count=1 -v -timeout 12h -run '^TestSickMachines$$' ./internal/testkit/slips

backup-model: ## every restore point of a simulated cluster's backup must be right: make backup-model ROUNDS=500
	LOCKSTEP_TEST_MUTANT='$(MUTANT)' \
	  $(GO) test $(WITH_MUTANTS) -count=1 -timeout 12h -run '^TestEveryPointIsRight$$' ./internal/backup -seeds $(or $(ROUNDS),40)

# Its broker is Kafka, unless the caller names another.
aged: ## years in minutes: work and memory at N and at 10 N: make aged ONLY=churn BROKER=embedded OLD=COMMIT
	AGED_OLD='$(OLD)' AGED_BROKER='$(if $(filter file,$(origin BROKER)),kafka,$(BROKER))' \
	  $(GO) test -tags e2e -count=1 -v -parallel 2 -timeout 1h -run '^TestAged$$/$(ONLY)' ./e2e/aged

# It runs for two hours, unless the caller names another duration.
soak: ## hours of a light load, after which nothing may grow but the retained data: make soak DURATION=10m
	SOAK_DURATION='$(if $(filter file,$(origin DURATION)),,$(DURATION))' $(GO) test -tags e2e -count=1 -v -timeout 0 -run '^TestSoak$$' ./e2e/soak

soak-verdict: ## the table and the verdict of a soak again, from its samples: make soak-verdict FROM=data/soak/FILE
	$(GO) run ./e2e/soak/verdict '$(FROM)'

real-size: ## every repair with 10 GiB in 1,000 partitions; needs 60 GiB of disk: make real-size MIB=1024 ONLY=rebuild
	REAL_MIB='$(MIB)' REAL_ONLY='$(ONLY)' $(GO) test -tags e2e -count=1 -v -timeout 4h -run '^TestRealSize$$' ./e2e/realsize

segments: ## new replicas as segment files: repairs, kills, power cuts, obstacles; needs root: make segments ONLY=Kills/both
	SEGMENTS_MIB='$(MIB)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '$(ONLY)' ./e2e/segments

core: ## the tests against real Kafka brokers that cover most; WITH_RACE=1 finds races in the tests themselves
	$(GO) test $(if $(WITH_RACE),$(RACE)) -tags e2e -count=1 -v -p 1 -timeout $(E2E_TIMEOUT) -run '$(CORE)' -skip '$(SKIP)' ./e2e/...

e2e: ## against real Kafka brokers
	$(GO) test -tags e2e -count=1 -v -p 1 -timeout $(E2E_TIMEOUT) -skip '$(LONG)' ./e2e/...

coordinators: ## many clients lose their coordinator: make coordinators ROUNDS=10 ONLY=franz NATIVE=1
	E2E_ROUNDS='$(ROUNDS)' LOSS_ONLY='$(ONLY)' LOSS_NATIVE='$(NATIVE)' \
	  $(GO) test -tags e2e -count=1 -v -timeout 3h -run '^TestCoordinatorLoss$$' ./e2e/compat

cutoff: ## clients while a node is cut off or loses power, in network namespaces: make cutoff ONLY=silent/floating ROUNDS=1
	CUTOFF_ONLY='$(ONLY)' E2E_ROUNDS='$(ROUNDS)' $(AS_BUILT) $(GO) test -tags e2e -vet=off -count=1 -v -timeout 1h -run '^TestCutOff$$' ./e2e/compat

floating: ## floating addresses under seeded faults, wrong ones, and their cost: make floating SEED=7 DURATION=10m ONLY=Faults
	FLOATING_SEED='$(SEED)' FLOATING_DURATION='$(DURATION)' \
	  $(AS_BUILT) $(GO) test -tags e2e -vet=off -count=1 -v -timeout 12h -run '^TestFloating$(ONLY)' ./e2e/floating

sick: ## slow disks, freezes, no DNS and overload, with default settings: make sick ROWS='stall|dns' OLD=COMMIT OVERLOAD=2m
	SICK_ROWS='$(value ROWS)' SICK_OLD='$(OLD)' SICK_OVERLOAD='$(OVERLOAD)' \
	  $(AS_BUILT) $(GO) test -tags e2e -vet=off -count=1 -v -timeout 2h -run '^TestSick$$' ./e2e/sick

one-to-three: ## the commands of docs/start/from-one-to-three.md while clients run; needs root: make one-to-three MIB=16 ONLY=Java
	MOVE_MIB='$(MIB)' MOVE_ONLY='$(ONLY)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestFromOneToThree$$' ./e2e/compat

move-commits: ## moves of a broker under busy transactional producers lose no commit: make move-commits ROUNDS=20 (CUT_OFF=0 must fail)
	MOVE_ROUNDS='$(or $(ROUNDS),20)' MOVE_CUT_OFF='$(CUT_OFF)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestMoveLosesNoCommit$$' ./e2e/compat

exchange: ## the way off ZooKeeper by the manual's commands; needs root: make exchange ONLY=Logins
	$(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestExchangeWith$(ONLY)' ./e2e/compat

reboots: ## migrate and leave under a real systemd, with kills and reboots; needs root: make reboots ONLY=round-trip
	$(GO) mod download # the test builds clients in a network namespace, which reaches no module proxy
	MACHINE_DEB='$(abspath $(DEB))' LOCKSTEP_TEST_MUTANT='$(MUTANT)' $(AS_BUILT) $(GO) test -tags e2e -vet=off -count=1 -v -timeout 2h -run '^TestReboots$$/($(ONLY))' ./e2e/reboots

machine: ## a machine with systemd and a running Kafka, to try the manual on; needs root: make machine DEB=dist/FILE.deb
	MACHINE_OTHERS='$(OTHERS)' MACHINE_DEB='$(abspath $(DEB))' MACHINE_RUN="$$RUN" $(AS_BUILT) $(GO) test -tags e2e -vet=off -count=1 -v -timeout 12h -run '^TestMachineByHand$$' ./e2e/reboots

runbooks: ## break a cluster, and heal it by the commands of each runbook; needs root: make runbooks ONLY=full-disk
	RUNBOOKS_ONLY='$(ONLY)' $(GO) test -tags e2e -count=1 -v -timeout 30m -run '^(TestRunbooks|TestTutorial.*)$$' ./e2e/compat

drill: ## five broken clusters for a person to heal through e2e/compat/drill; needs root: make drill FAULT=3
	DRILL_FAULT='$(FAULT)' DRILL_RUN="$$RUN" $(GO) test -tags e2e -count=1 -v -timeout 12h -run '^TestDrill$$' ./e2e/compat

exactly-once: ## delayed commits of every client, changes of the coordinator, and Kafka Streams through kills: make exactly-once ONLY=LateEndTxn
	$(GO) test -tags e2e -count=1 -v -timeout 1h -run '$(or $(ONLY),^(TestLateEndTxn|TestLibrdkafkaWithoutItsCoordinator|TestKafkaJSAfterAHandOver|TestStreams(Group)?ThroughKills)$$)' ./e2e/compat

witness: ## two brokers and a witness through every failure: make witness ONLY=Failures/embedded
	$(GO) test -tags e2e -count=1 -v -p 1 -timeout 2h -run '^TestWitness$(ONLY)' ./e2e/...

chaos: ## seeded faults under load: make chaos SEED=7 DURATION=2m BROKER=kafka
	CHAOS_SEED='$(SEED)' CHAOS_DURATION='$(DURATION)' CHAOS_BROKER='$(BROKER)' CHAOS_SHRINK='$(SHRINK)' CHAOS_SEGMENTS='$(SEGMENTS)' \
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
	BENCH_TRY='$(TRY)' BENCH_RESUME='$(abspath $(RESUME))' \
	BENCH_MORE='$(MORE)' BENCH_PROFILE='$(PROFILE)' BENCH_KEEP='$(KEEP)' BENCH_OUT='$(CURDIR)/data/bench' BENCH_DOCS='$(CURDIR)/docs' \
	  $(GO) test -tags e2e -count=1 -v -timeout 6h -run '^TestBench$$' ./e2e/bench

bench-features: ## every API and command beside a native cluster: make bench-features ROWS='delete-.*' ROUNDS=1, or LARGE=1
	BENCH_ROWS='$(value ROWS)' BENCH_ROUNDS='$(ROUNDS)' BENCH_WARM='$(WARM)' BENCH_ONLY='$(ONLY)' BENCH_LARGE='$(LARGE)' BENCH_PROFILE='$(PROFILE)' \
	BENCH_OUT='$(CURDIR)/data/bench-features' $(if $(BINARY),LOCKSTEP_BIN='$(abspath $(BINARY))') \
	  $(GO) test -tags e2e -count=1 -v -timeout 2h -run '^TestBenchFeatures$$' ./e2e/bench

bench-page: ## the tables of a run again, from its samples: make bench-page FROM=data/bench/DIRECTORY
	$(GO) run ./e2e/bench/page '$(FROM)' docs

bench-trace: ## where a single record's time goes, by Go's execution tracer: make bench-trace WARM=10 SPAN=3
	BENCH_WARM='$(WARM)' BENCH_SECONDS='$(SPAN)' BENCH_TRY='$(TRY)' BENCH_ONLY=b BENCH_ROWS='^consumed(200|1000)$$' BENCH_OUT='$(CURDIR)/data/bench-trace' \
	  $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestBenchTrace$$' ./e2e/bench

bench-limits: ## what hashicorp/raft alone reaches, and what moving the bytes costs
	BENCH_ROUNDS='$(ROUNDS)' BENCH_SECONDS='$(SPAN)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestBench(Ceiling|BareBytes)$$' ./e2e/bench

bench-verify: ## lockstep verify beside a consumer that reads each broker: make bench-verify MIB=256 ROUNDS=1
	BENCH_MIB='$(MIB)' BENCH_ROUNDS='$(ROUNDS)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestBenchVerify$$' ./e2e/bench

# Each entry is synced, so the data is in memory unless the caller names a directory.
.PHONY: bench-suspended
bench-suspended: ## how soon a node with 5,000 partitions and an authorizer serves after its suspended broker continues: make bench-suspended ROUNDS=1
	E2E_DIR="$${E2E_DIR:-/dev/shm}" BENCH_ROUNDS='$(ROUNDS)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestBenchSuspendedBroker$$' ./e2e/bench

bench-restart: ## the CPU time of a planned restart after 500,000 small Raft entries: make bench-restart OLD=COMMIT
	E2E_DIR="$${E2E_DIR:-/dev/shm}" BENCH_OLD='$(OLD)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestBenchRestart$$' ./e2e/bench

bench-recover: ## lockstep recover with its gap and without: make bench-recover PARTITIONS=1000
	BENCH_PARTITIONS='$(or $(PARTITIONS),1000)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestBenchRecover$$' ./e2e/bench

bench-commits: ## what the offsets on the brokers cost, beside the previous release: make bench-commits CONSUMER_GROUPS=2000 ROUNDS=3
	BENCH_GROUPS='$(CONSUMER_GROUPS)' BENCH_ROUNDS='$(ROUNDS)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestBenchCommits$$' ./e2e/bench

bench-backlog: ## share consumers that ask the nodes in turn, beside one broker: make bench-backlog ROUNDS=1
	BENCH_ROUNDS='$(ROUNDS)' $(GO) test -tags e2e -count=1 -v -timeout 20m -run '^TestBenchBacklog$$' ./e2e/compat

bench-backup: ## what the backup costs, beside its goals: make bench-backup ONLY='age|throughput|hung|memory|restore|export|idle|far|gap' OLD=COMMIT
	BENCH_OLD='$(OLD)' BENCH_MIB='$(MIB)' BENCH_ROUNDS='$(ROUNDS)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestBenchBackup$$/($(ONLY))' ./e2e/bench
	$(if $(ONLY),,$(GO) test -run '^$$' -bench TopicOutOfAWeek -benchtime 1x ./internal/backup)

compat: ## every client and feature; a full run writes docs/reference/compat.md: make compat QUICK=1 ONLY=kcat
	COMPAT_QUICK='$(QUICK)' COMPAT_ONLY='$(ONLY)' COMPAT_KARAPACE='$(abspath $(KARAPACE))' COMPAT_KAFDROP='$(abspath $(KAFDROP))' \
	  COMPAT_TABLE='$(CURDIR)/docs/reference/compat.md' $(GO) test -tags e2e -count=1 -v -timeout 60m -run '^TestCompat$$' ./e2e/compat
	$(if $(QUICK)$(ONLY),,$(MAKE) copied-logs)

copied-logs: ## every client reads copied replicas, and must get what Kafka gave it: make copied-logs ONLY='move|leave' CLIENTS=kafka-go
	COPIED_WAYS='$(ONLY)' COPIED_CLIENTS='$(CLIENTS)' $(GO) test -tags e2e -count=1 -v -timeout 40m -run '^TestCopiedLogs$$' ./e2e/compat

old-clients: ## old client releases on Kafka and on Lockstep; a full run writes its table: make old-clients CLIENTS='librdkafka-2.6|Java' ONLY='kill|drain'
	OLD_CLIENTS='$(CLIENTS)' OLD_CLIENTS_STEPS='$(ONLY)' OLD_CLIENTS_PAGE='$(if $(LOCKSTEP_BIN),,$(CURDIR)/docs/reference/compat.md)' \
	  $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestOldClients$$' ./e2e/releases

old-clients-losses: ## those releases skip no new record after recover and each kind of restore: make old-clients-losses CLIENTS=Java ONLY=recover
	OLD_CLIENTS='$(CLIENTS)' $(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestOldClientsAfterALoss$$/$(ONLY)' ./e2e/releases

ways-out: ## every way out of a disaster with every kind of application: make ways-out ONLY='force|leave'
	$(GO) test -tags e2e -count=1 -v -timeout 1h -run '^TestWaysOut$$/($(ONLY))' ./e2e/waysout

transfer-pauses: ## how long default producers pause in planned transfers, and a consumer of 1,000 partitions: make transfer-pauses ONLY=Consumers
	$(GO) test -tags e2e -count=1 -v -timeout 19m -run '^TestPauses.*($(ONLY))' ./e2e/releases

strangers: ## the client libraries' own test suites: make strangers QUICK=1 ONLY=kgo/TestPing
	STRANGERS_QUICK='$(QUICK)' STRANGERS_ONLY='$(ONLY)' STRANGERS_ON='$(ON)' STRANGERS_WRITE='$(WRITE)' \
	  $(GO) test -tags e2e -count=1 -v -timeout 5h -run '^TestStrangers$$' ./e2e/compat

fuzz: ## every fuzz target for FUZZ_TIME, FUZZ_JOBS at once: make fuzz FUZZ_TIME=1h ONLY=FuzzRouter
	.ci/fuzz $(FUZZ_TIME) $(FUZZ_JOBS) '$(ONLY)'
