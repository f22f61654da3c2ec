package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"lockstep/internal/testkit/mutant"
)

// step is one check. It must end within its limit on two cores.
type step struct {
	name    string
	guess   time.Duration // its time, until the record knows better
	needs   string        // programs, $VARIABLES, "root" and engine
	command string        // for the shell; $SEED is the seed of the run
}

const (
	minute  = time.Minute
	kafka   = "java mvn"
	engine  = "docker-engine" // one that answers
	clients = kafka + " kcat python3 node npm"
	// .ci/install unpacks NetworkManager there.
	managers = "root nft dbus-daemon /lib/systemd/systemd-networkd .cache/network-manager/usr/sbin/NetworkManager"
)

// These steps usually take longer than stepLimit. The first is one go test, and each of the others is one cluster's life.
const (
	testFull = "test-full"
	realSize = "real-size"
	soak     = "soak"
)

// table returns all steps. Those that never ran run in this order, so what is shipped comes first.
func table(root fs.FS) ([]step, error) {
	t, err := readTree(root)
	if err != nil {
		return nil, err
	}
	return slices.Concat(
		t.shippedSteps(),
		raceSteps(),
		[]step{
			{"aged", 11 * minute, kafka, "make aged"},
			{realSize, 45 * minute, kafka, "make real-size"},
			{soak, 125 * minute, kafka, "make soak"},
			{"chaos/long", 16 * minute, kafka, "make chaos SEED=$SEED DURATION=5m BROKER=kafka"},
			{"chaos/long-witness", 16 * minute, kafka, "make chaos SEED=$SEED DURATION=5m BROKER=kafka WITNESS=1"},
		},
		// Short schedules meet more orders of faults in the same time. Each has a seed of its own.
		each([]string{"1", "2"}, step{"chaos/kafka/%", 6 * minute, kafka, "make chaos SEED=$((SEED + %000)) DURATION=2m BROKER=kafka"}),
		each([]string{"1", "2"}, step{"chaos/segments/%", 7 * minute, kafka, "make chaos SEED=$((SEED + %250)) DURATION=2m BROKER=kafka SEGMENTS=1"}),
		each([]string{"1", "2"}, step{"chaos/kafka-witness/%", 6 * minute, kafka, "make chaos SEED=$((SEED + %500)) DURATION=2m BROKER=kafka WITNESS=1"}),
		[]step{
			{"chaos/embedded-witness", 6 * minute, "", "make chaos SEED=$SEED DURATION=2m WITNESS=1"},
			{"chaos/weak", 5 * minute, "", "make chaos SEED=$SEED DURATION=2m BROKER=weak"},
			{"chaos/boltdb", 5 * minute, "", "E2E_LOG_STORE=boltdb make chaos SEED=$SEED DURATION=2m"},
			{"failpoints", 8 * minute, "", "make failpoints"},
			{"simulate", 11 * minute, "", "make simulate SEED=$SEED TIME=10m"},
		},
		each(mutant.OfChaos(), step{"mutants/%", minute, "", "E2E_MUTANT=% make mutants RUNS=1"}),
		each(t.fuzzed, step{"fuzz/%", 6 * minute, "", "make fuzz ONLY=^%"}),
		each(both, step{"witness/Failures/%", 10 * minute, kafka, e2e(".", "TestWitnessFailures/%")}),
		each(both, step{"witness/LeaderKills/%", 7 * minute, kafka, e2e(".", "TestWitnessLeaderKills/%")}),
		t.e2eSteps(),
		compatSteps(),
		oldClientSteps(),
		[]step{
			{"ways-out", 10 * minute, kafka, "make ways-out"},
			{"coordinators/killed", 6 * minute, clients, "LOSS_WAY='^k' make coordinators"},
			{"coordinators/others", 8 * minute, clients, "LOSS_WAY='^[^k]' make coordinators"},
			{"ansible", 3 * minute, "$ANSIBLE_KAFKA_ADMIN python3 micromamba " + kafka, e2e("compat", "TestAnsibleComesToRest")},
			{"cutoff/lockstep", 12 * minute, clients, "make cutoff ONLY=lockstep"},
			{"cutoff/native", 7 * minute, clients, "make cutoff ONLY='native/(peers|power)'"},
			{"sick/faults", 9 * minute, "root nft " + kafka, "make sick ROWS='^[^o]'"},
			{"sick/overload", 12 * minute, "root nft", "make sick ROWS=^overload"},
		},
		measuringSteps(),
		each(append(mutant.OfSimulator(), "ignore-floor"), step{"simulator-finds/%", 4 * minute, "", simulatorFinds}),
		silentMachineSteps(),
		kafkaReleaseSteps(),
		slipsSteps(),
		progressSteps(),
		backupSteps(),
		each(t.matrix, step{"matrix/%", 8 * minute, "", "make matrix ONLY=%"}),
		each([]string{"A-C", "D", "E-L", "M-O"}, step{"largest/%", 12 * minute, "", "make largest ONLY='^[%]'"}),
		[]step{
			{"largest/others", 12 * minute, "", "make largest ONLY='^[^A-O]'"},
			{"strangers/requests", 8 * minute, clients, "make strangers ONLY=requests"},
		},
		suiteSteps(),
	), nil
}

// shippedSteps install what is shipped, in each way.
func (t *tree) shippedSteps() []step {
	return slices.Concat([]step{
		{"dist-check", 12 * minute, "root dpkg", "make dist-check"},
		{"clone-check", 8 * minute, "root", "make clone-check ARCHES=$(go env GOHOSTARCH)"},
		{"macos", 4 * minute, "", "make macos-check"},
		{"one-to-three", 12 * minute, "root python3 " + kafka, "make one-to-three"},
		{"move-commits", 10 * minute, "python3 nft " + kafka, "make move-commits"},
		{"runbooks", 4 * minute, "root " + kafka, "make runbooks"},
		{"runbooks/previous", 10 * minute, "root " + kafka, "e2e/compat/previous-runbooks"},
		{"drill", 2 * minute, "root curl " + kafka, `make drill RUN='e2e/compat/drill kafka-3 nft flush ruleset; e2e/compat/drill check | grep "1 is healed"'`},
		{"segmentfiles/releases", 6 * minute, "root setpriv " + kafka, e2e("segmentfiles", "TestReleases")},
		{"segmentfiles/zookeeper", 2 * minute, "root setpriv " + kafka, e2e("segmentfiles", "TestZooKeeperGetsNoFiles")},
		{"exchange/logins", 6 * minute, "root " + kafka, "make exchange ONLY=Logins"},
		{"exchange/zookeeper", 3 * minute, "root " + kafka, "make exchange ONLY=ZooKeeper"},
		{"compose/zookeeper", 10 * minute, "root dnsmasq " + engine, "deploy/compose-move-check zookeeper"},
		{"compose/no-volume", 15 * minute, "root dnsmasq " + engine, "deploy/compose-move-check no-volume"},
		{"compose/next-day", 15 * minute, "root dnsmasq " + engine, "deploy/compose-move-check next-day"},
		{"compose/upgrade", 15 * minute, "root dnsmasq " + engine, "deploy/compose-move-check upgrade"},
		{"compose/runbooks", 6 * minute, "root dnsmasq " + engine, "deploy/compose-move-check runbooks"},
		{"compose/three", 12 * minute, engine, "deploy/compose-check"},
		{"compose/witness", 8 * minute, engine, "deploy/compose-check --witness"},
		{"compose/three-upgrade", 12 * minute, engine, "deploy/compose-check --upgrade"},
		{"compose/segments", 8 * minute, engine, "deploy/compose-check --segments"},
		{"systemd", 6 * minute, "root systemd-nspawn kcat curl " + kafka, "deploy/systemd/check"},
		{"systemd/floating", 2 * minute, "root systemd-nspawn kcat curl " + kafka, "deploy/systemd/check floating"},
	}, each(t.scenarios, step{"kubernetes/%", 10 * minute, "root micromamba jq kcat gcc python3 " + kafka, "deploy/kubernetes-check %"}), rebootSteps())
}

// rebootSteps migrate and leave under a real systemd, and want a missing rollback to be found.
func rebootSteps() []step {
	const finds = `said=$(make reboots ONLY=rollback-failure MUTANT=% 2>&1); echo "$said"; echo "$said" | grep -q "after the rollback, the broker.s file is not the original"`
	const needs = "root systemd-nspawn nft python3 " + kafka
	return slices.Concat(
		each([]string{"kills-orderly", "kills-crash"}, step{"reboots/%", 18 * minute, needs, "make reboots ONLY=%"}),
		each([]string{"kills-three", "rollback", "round-trip", "backup"}, step{"reboots/%", 5 * minute, needs, "make reboots ONLY=%"}),
		each([]string{"force", "rewritten-file"}, step{"reboots/%", 10 * minute, needs, "make reboots ONLY=%"}),
		each(mutant.OfReboots(), step{"reboots-finds/%", 2 * minute, needs, finds}),
		[]step{{"reboots/machine", minute, needs, "make machine RUN='systemctl is-active kafka'"}},
	)
}

// raceSteps run the race detector on the tests for which .ci/run has no time.
func raceSteps() []step {
	return []step{
		{testFull, 45 * minute, "cc", "make test-full"},
		{"core-race/A-K", 12 * minute, "cc " + kafka, "make core WITH_RACE=1 SKIP='^Test[^A-K]'"},
		{"core-race/L-Z", 14 * minute, "cc " + kafka, "make core WITH_RACE=1 SKIP='^Test[A-K]'"},
	}
}

// silentMachineSteps take a machine away without a word, with and without floating addresses.
func silentMachineSteps() []step {
	return []step{
		{"cutoff/floating", 9 * minute, clients, "make cutoff ONLY='silent/(floating|secure)'"},
		{"cutoff/nat", 5 * minute, clients, "make cutoff ONLY=silent/nat"},
		{"cutoff/silent", 10 * minute, clients, "make cutoff ONLY='silent/(default|kafka)'"},
		{"floating/faults", 11 * minute, "nft", "make floating ONLY=Faults SEED=$SEED DURATION=10m"},
		{"floating/managers", 4 * minute, managers, "make floating ONLY=BesideNetworkManagers"},
	}
}

// kafkaReleaseSteps run on other releases of Kafka than most tests do.
func kafkaReleaseSteps() []step {
	certain := step{"certain-batches/%", 2 * minute, kafka, e2e("protocol", "TestKafkaAcceptsCertainBatches/%")}
	configs := step{"extreme-configs/%", 3 * minute, kafka, e2e(".", "TestExtremeTopicConfigs/%")}
	releases := []string{"oldest", "newest"}
	return slices.Concat(each(releases, certain), each(releases, configs), newestKafkaSteps())
}

// newestKafkaSteps repeat, on the release of harness.NewestKafka, the tests that depend most on the broker.
func newestKafkaSteps() []step {
	const newest = "E2E_KAFKA=4.4.0 "
	tests := []string{"TestReplication", "TestTransactions", "TestAdminReplicated", "TestAdoption", "TestWipedBroker", "TestDeletionIsReplicated"}

	return append(each(tests, step{"newest-kafka/%", 3 * minute, kafka, newest + e2e(".", "%")}),
		step{"newest-kafka/TestSCRAMUsers", 3 * minute, kafka, newest + e2e("auth", "TestSCRAMUsers")},
		step{"newest-kafka/chaos", 7 * minute, kafka, newest + "make chaos SEED=$((SEED + 4000)) DURATION=2m BROKER=kafka SEGMENTS=1"})
}

// compatSteps together are a complete make compat.
func compatSteps() []step {
	features := each(parts(4), step{"compat/%", 10 * minute, clients, "E2E_SLICE=% " + e2e("compat", "TestCompat")})
	return append(features, step{"compat/copied-logs", 6 * minute, clients, "make copied-logs"})
}

// measuringSteps measure, or are for trying things. One short run shows that they still work.
func measuringSteps() []step {
	return []step{
		{"lab", minute, "kcat " + kafka, "make lab RUN='kcat -b $NODE -L'"},
		{"bench/large", 9 * minute, kafka, "make bench ROWS='large|transactions|apart200|far|refill|refill-plain' ROUNDS=1 WARM=5"},
		{"bench/features", 8 * minute, kafka, "make bench-features ROUNDS=1 WARM=5"},
		{"bench/features-large", 12 * minute, "root " + kafka, "make bench-features LARGE=1 WARM=5"},
		{"bench/restart", 3 * minute, "", "make bench-restart"},
		{"bench/suspended", 4 * minute, kafka, "make bench-suspended ROUNDS=1"},
		{"bench/commits", 8 * minute, "", "make bench-commits"},
		{"bench/recover", 6 * minute, "", "make bench-recover"},
		{"bench/trace", 3 * minute, kafka, "make bench-trace WARM=10"},
		{"bench/limits", 3 * minute, "", "make bench-limits ROUNDS=1"},
	}
}

// oldClientSteps do not use make old-clients, which would change a page of the tree.
func oldClientSteps() []step {
	const needs = "nft micromamba " + clients
	return []step{
		{"old-clients", 20 * minute, needs, strings.Replace(e2e("releases", "TestOldClients"), "19m", "39m", 1)},
		{"old-clients/losses", 8 * minute, needs, "make old-clients-losses"},
		{"old-clients/upgrade", 3 * minute, needs, e2e("releases", "TestClientsThroughAnUpgrade")},
		{"old-clients/transfers", 6 * minute, needs, "make transfer-pauses"},
	}
}

func suiteSteps() []step {
	return slices.Concat(
		strangers("kgo", 4, kafka),
		strangers("kafka-python", 3, "python3 "+kafka),
		strangers("sarama", 4, kafka),
		strangers("librdkafka", 10, "cargo cc c++ "+kafka),
		strangers("librdkafka-load", 3, "cargo cc c++ "+kafka),
	)
}

// simulatorFinds wants a finding. A run that fails without one, as by not compiling, does not count.
const simulatorFinds = `said=$(make simulate SEED=1 TIME=10m MUTANT=% 2>&1); echo "$said"; echo "$said" | grep -q 'SIM_SEED=[0-9]* SIM_ROUNDS=1:'`

// slipsSteps run 200 seeds, and want each oracle to find its own mutant.
func slipsSteps() []step {
	finds := func(rounds, m, oracle string) step {
		const command = `said=$(make slips SEED=1 ROUNDS=20 ONLY=%s MUTANT=%s 2>&1); echo "$said"; echo "$said" | grep -q 'SIM_ROUNDS=1: %s:'`
		return step{"simulator-finds/" + m, 4 * minute, "", fmt.Sprintf(command, rounds, m, oracle)}
	}

	seeds := each([]string{"1", "2"}, step{"slips/%", 13 * minute, "", "make slips SEED=$((SEED + 100 * %)) ROUNDS=100 ONLY=Slips"})
	seeds = append(seeds, step{"slips/recover", 10 * minute, "", "make slips SEED=$SEED ROUNDS=200 ONLY=Recover"})
	seeds = append(seeds, finds("Recover", "reuse-producer-ids", "producer ids"), finds("Recover", "reuse-topic-ids", "topic ids"))
	seeds = append(seeds, finds("RecoverProducerIDs", "ids-without-clock", "unique producers"))
	seeds = append(seeds, finds("Recover", "reuse-offsets", "offsets"))
	seeds = append(seeds, finds("Recover", "gap-at-once", "log ends"), finds("Recover", "reserved-out-of-range", "reserved offsets"))
	seeds = append(seeds, step{"slips/recover-transactions", 5 * minute, "", "make slips SEED=$SEED ROUNDS=100 ONLY=RecoverTransactions"})
	seeds = append(seeds, finds("RecoverTransactions", "marker-before-decision", "offsets of commits"))
	seeds = append(seeds, step{"slips/many-partitions", 4 * minute, "", "make slips SEED=$SEED ROUNDS=20 ONLY=ManyPartitions"})
	seeds = append(seeds, step{"slips/ahead", 8 * minute, "", "make slips SEED=$SEED ROUNDS=200 ONLY=AheadOfBrokers"})
	seeds = append(seeds, finds("AheadOfBrokers", "truncate-certain", "kept records"), finds("AheadOfBrokers", "read-without-waiting", "fresh reads"))
	seeds = append(seeds, finds("AheadOfBrokers", "former-leader-serves-tail", "fresh reads"))
	seeds = append(seeds, finds("Slips", "silent-peer-is-empty", "one cluster"))
	seeds = append(seeds, finds("Slips", "constant-epochs", "leader epochs"), finds("Slips", "forget-latest-term", "leader epochs"))
	seeds = append(seeds, finds("Slips", "gap-is-deletion", "last copy"), finds("Slips", "overlook-holes", "last value"))
	return append(seeds, finds("Slips", "count-no-replicas", "tolerance"), finds("Slips", "rebuild-without-saving", "last copy"))
}

// progressSteps run 500 seeds on sick machines, and want fixed timeouts to be found.
func progressSteps() []step {
	const finds = `said=$(make progress SEED=1 ROUNDS=20 MUTANT=fixed-timeouts 2>&1); echo "$said"; echo "$said" | grep -q 'SIM_ROUNDS=1: progress:'`
	return []step{
		{"progress", 10 * minute, "", "make progress SEED=$SEED ROUNDS=500"},
		{"simulator-finds/fixed-timeouts", 3 * minute, "", finds},
	}
}

func backupSteps() []step {
	return append([]step{
		{"chaos/backup", 7 * minute, kafka, "make chaos SEED=$((SEED + 3000)) DURATION=2m BROKER=kafka BACKUP=1"},
		{"chaos/backup-s3", 8 * minute, "micromamba " + kafka, "E2E_STORE=s3 make chaos SEED=$((SEED + 3500)) DURATION=2m BROKER=kafka BACKUP=1"},
		{"bank/s3", 9 * minute, "micromamba " + kafka, "E2E_STORE=s3 " + e2e("backup", "TestBank")},
		{"backup-model", 8 * minute, "", "make backup-model ROUNDS=500"},
		{"s3", 2 * minute, "micromamba", "go test -tags e2e -count=1 -v -run '^TestS3$' ./internal/backup/store"},
		{"bench/backup", 20 * minute, "micromamba " + kafka, "make bench-backup ROUNDS=1 MIB=256"},
	}, each(mutant.OfBackup(), step{"backup-finds/%", minute, "", backupFinds})...)
}

// backupFinds wants a point that restores something wrong, or none where one was promised.
const backupFinds = `said=$(make backup-model ROUNDS=40 MUTANT=% 2>&1); echo "$said"; echo "$said" | grep -q 'a wrong point\|a broken promise'`

var both = []string{"embedded", "kafka"}

// ownSteps are the tests of e2e that the table names, or runs by a target of the Makefile.
// Each other test is a step by itself.
var ownSteps = []string{
	"TestFromOneToThree", "TestMoveLosesNoCommit", "TestExchangeWithZooKeeper", "TestExchangeWithLogins", "TestReleases", "TestZooKeeperGetsNoFiles",
	"TestAged", "TestSoak", "TestRealSize", "TestChaos", "TestKillAtEveryFailpoint", "TestMutants", "TestWitnessFailures", "TestWitnessLeaderKills",
	"TestAnsibleComesToRest", "TestRunbooks", "TestTutorial", "TestDrill", "TestSick", "TestFloatingFaults", "TestFloatingBesideNetworkManagers",
	"TestCompat", "TestCopiedLogs", "TestCoordinatorLoss", "TestCutOff", "TestLab", "TestBench", "TestBenchTrace", "TestBenchCeiling", "TestBenchBareBytes", "TestBenchBackup", "TestBenchRestart", "TestStrangers",
	"TestOldClients", "TestClientsThroughAnUpgrade", "TestPausesInPlannedTransfers", "TestReboots", "TestMachineByHand", "TestKafkaAcceptsCertainBatches",
	"TestExtremeTopicConfigs", "TestBenchFeatures", "TestWaysOut",
}

// longer has the minutes of the tests of e2e that take more than two.
var longer = map[string]time.Duration{
	"TestFailover": 7, "TestKillAnything": 4, "TestRollingUpgrade": 4, "TestRollingUpgradeUnderFlood": 4, "TestCoordinatorKills": 5,
	"TestMetrics": 8, "TestPowerCut": 5, "TestWitnessPowerCut": 5, "TestLateEndTxn": 8, "TestStreamsThroughKills": 10, "TestStreamsGroupThroughKills": 8, "TestBenchBacklog": 4, "TestScale": 8,
	"TestAuthorizationMatrix": 8, "TestEachFileOfDataDir": 5, "TestMembers": 5, "TestStatusPage": 4, "TestBenchVerify": 5,
	"TestBank": 8, "TestKindsOfTopics": 4, "TestSmallDisks": 5, "TestStreamsAfterAllMachinesAreLost": 5, "TestClientsThroughARestore": 6,
	"TestKillAtEveryStepOfARestore": 5, "TestLostSiteAfterADrill": 4, "TestUpgradeAfterAFullStop": 8,
	"TestEveryRepairLoadsSegments": 5, "TestKillsDuringALoad": 12, "TestPowerCutDuringALoad": 6,
	"TestCleanersRaiseNoAlarm": 12, "TestHoleInACompactedLog": 3, "TestFullStopKeepsEverything": 4,
	"TestFloatingThroughAnUpgrade": 4, "TestFloatingDoesNoHarm": 3, "TestRefillReadsEachLogOnce": 7, "TestAcknowledgementAtTheCommit": 3,
}

func (t *tree) e2eSteps() (steps []step) {
	for _, test := range t.e2e {
		if slices.Contains(ownSteps, test.name) {
			continue
		}
		name := path.Join("e2e", test.folder, test.name)
		if rest, ok := strings.CutPrefix(test.name, "TestWitness"); ok {
			name = "witness/" + rest
		}
		steps = append(steps, step{name, max(longer[test.name], 2) * minute, kafka, e2e(test.folder, test.name)})
	}
	return steps
}

// e2e is the command for one test, or one subtest, of a folder of e2e.
func e2e(folder, test string) string {
	return fmt.Sprintf("go test -tags e2e -count=1 -v -timeout 19m -run '^%s$' ./%s", strings.ReplaceAll(test, "/", "$/^"), path.Join("e2e", folder))
}

func strangers(suite string, n int, needs string) []step {
	return each(parts(n), step{"strangers/" + suite + "/%", 12 * minute, needs,
		"E2E_SLICE=% " + e2e("compat", "TestStrangers/"+suite)})
}

// parts are the values of E2E_SLICE that together are a whole test.
func parts(n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprintf("%dof%d", i+1, n))
	}
	return all
}

// each makes a step of every value, which it puts in place of %.
func each(values []string, s step) (steps []step) {
	for _, v := range values {
		steps = append(steps, step{strings.ReplaceAll(s.name, "%", v), s.guess, s.needs, strings.ReplaceAll(s.command, "%", v)})
	}
	return steps
}

// missing names what the step needs and this machine lacks.
func (s step) missing() string {
	return strings.Join(slices.DeleteFunc(strings.Fields(s.needs), func(need string) bool {
		switch need {
		case "root":
			return os.Geteuid() == 0
		case engine:
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			return exec.CommandContext(ctx, "docker", "version").Run() == nil
		}
		if name, ok := strings.CutPrefix(need, "$"); ok {
			return os.Getenv(name) != ""
		}
		_, err := exec.LookPath(need)
		return err == nil
	}), ", ")
}

// tree is what the table takes from the sources, so that nothing new is forgotten.
type tree struct {
	e2e       []e2eTest // behind the build tag; make test-full runs the others
	fuzzed    []string  // the top folders that have fuzz targets
	matrix    []string  // the tests of the authorization matrix, without TestMatrix
	scenarios []string  // of deploy/kubernetes-check
}

type e2eTest struct{ folder, name string }

var (
	testFunc     = regexp.MustCompile(`\nfunc ((?:Test|Fuzz)\w*)\(\w+ \*testing\.[TF]\)`) // a literal prefix is far quicker than ^
	e2eTag       = regexp.MustCompile(`(?m)^//go:build .*\be2e\b`)
	scenarioList = regexp.MustCompile(`(?m)^scenarios=\((.+)\)`)
)

func readTree(root fs.FS) (*tree, error) {
	script, err := fs.ReadFile(root, "deploy/kubernetes/scenarios.bash")
	if err != nil {
		return nil, fmt.Errorf("run this at the root of a checkout: %w", err)
	}
	list := scenarioList.FindSubmatch(script)
	if list == nil {
		return nil, errors.New("deploy/kubernetes/scenarios.bash has no line scenarios=(...)")
	}
	t := &tree{scenarios: strings.Fields(string(list[1]))}
	return t, fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (d.Name()[0] == '.' || d.Name() == "testdata" || name == "data"):
			return fs.SkipDir
		case !strings.HasSuffix(name, "_test.go"):
			return nil
		}
		text, err := fs.ReadFile(root, name)
		header, _, _ := strings.Cut(string(text), "\nfunc ")
		tagged := e2eTag.MatchString(header)
		for _, m := range testFunc.FindAllSubmatch(text, -1) {
			t.add(path.Dir(name), string(m[1]), tagged)
		}
		return err
	})
}

func (t *tree) add(dir, name string, tagged bool) {
	top, folder, _ := strings.Cut(dir, "/")
	switch {
	case strings.HasPrefix(name, "Fuzz"):
		if !slices.Contains(t.fuzzed, top) {
			t.fuzzed = append(t.fuzzed, top)
		}
	case top == "e2e" && tagged:
		t.e2e = append(t.e2e, e2eTest{folder, name})
	case dir == "proxy/server" && strings.HasPrefix(name, "TestMatrix"):
		t.matrix = append(t.matrix, strings.TrimPrefix(name, "TestMatrix"))
	}
}
