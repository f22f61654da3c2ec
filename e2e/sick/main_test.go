//go:build e2e

// Package sick runs clusters with default settings on machines that fail slowly.
package sick

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 3 && os.Args[1] == holdSyncs {
		fmt.Fprintln(os.Stderr, execWithHeldSyncs(os.Args[2], os.Args[3:]))
		os.Exit(1)
	}
	harness.Main(m)
}

// row is one situation, and one line of the table.
type row struct {
	name string
	run  func(*trial)
}

// group is rows that run in turn, in one network namespace and on one cluster.
type group struct {
	name string
	site *siteOpts // nil: the rows make their own clusters
	rows []row
}

func single(name string, site *siteOpts, run func(*trial)) group {
	return group{name, site, []row{{name, run}}}
}

const (
	ms     = time.Millisecond
	second = time.Second
)

var (
	onKafka = group{"kafka", &siteOpts{kafka: true}, []row{
		{"stall-all", allDisksStall},
		{"stall-leader", leadersDiskStalls},
		{"slow-leader", leadersDiskIsSlow},
		{"slow-150ms", killOnSlowDisks(150*ms, 8*second)},
		{"slow-300ms", killOnSlowDisks(300*ms, 15*second)},
		{"memory", twoGigabytes},
	}}

	// The lanes run beside each other and beside onKafka, because their rows mostly wait.
	// None begins with a row that the start of Kafka would disturb.
	lanes = [][]group{
		{single("freezes", &siteOpts{}, tenFreezes)},
		{
			single("freeze-minute", &siteOpts{}, longFreeze),
			{"firewall", &siteOpts{firewall: true}, []row{{"firewall-drain", afterIdling(drain)}, {"firewall-kill", afterIdling(kill)}}},
			{"restart", &siteOpts{}, []row{{"slow-start", startOnSlowDisks}, {"slow-drain", drainOnSlowDisks}}},
		},
		{
			single("witness-300ms", &siteOpts{witness: true}, killBesideSlowWitness(300*ms, 15*second)),
			single("witness-1s", &siteOpts{witness: true}, killBesideSlowWitness(second, 45*second)),
			single("dns-kill", &siteOpts{}, withoutDNS(kill)),
			single("dns-drain", &siteOpts{}, withoutDNS(drain)),
			single("large-packets", &siteOpts{}, largePacketsVanish),
		},
	}

	// This has the machine to itself.
	alone = single("overload", nil, overload)
)

// dirVariable tells the processes in the namespaces where the directory of the first process is.
const dirVariable = "SICK_DIR"

// TestSick is make sick.
func TestSick(t *testing.T) {
	chosen, err := regexp.Compile(os.Getenv("SICK_ROWS"))
	if err != nil {
		t.Fatalf("ROWS: %v", err)
	}

	lanesEnded := func() {}
	if os.Getenv(dirVariable) == "" {
		lanesEnded = prepare(t, chosen)
	}

	var kafka, others sync.WaitGroup
	kafka.Go(func() { runGroups(t, chosen, onKafka) })
	for _, lane := range lanes {
		others.Go(func() { runGroups(t, chosen, lane...) })
	}
	others.Wait()
	lanesEnded()
	kafka.Wait()

	runGroups(t, chosen, alone)
}

// prepare builds and downloads, which no namespace can, and has the table printed in the end.
func prepare(t *testing.T, chosen *regexp.Regexp) (lanesEnded func()) {
	all := rowsOf(chosen, slices.Concat([]group{onKafka}, slices.Concat(lanes...), []group{alone})...)
	if len(all) == 0 {
		t.Fatalf("ROWS=%s matches no row; e2e/sick/README.md lists them", chosen)
	}

	t.Setenv(dirVariable, t.TempDir())
	t.Setenv("NO_PROXY", "*")
	if old := os.Getenv("SICK_OLD"); old != "" {
		t.Setenv(harness.Built.Variable, harness.OlderBinary(t, old).Get(t))
	}
	harness.LockstepBinary(t)
	if len(rowsOf(chosen, onKafka)) > 0 {
		harness.Kafka(t)
	}

	t.Cleanup(func() { printTable(t, all) })
	return lockLanes(t)
}

// lockLanes takes the lock that is held while the lanes run.
func lockLanes(t *testing.T) (unlock func()) {
	f, err := os.Create(filepath.Join(os.Getenv(dirVariable), "lanes.lock"))
	check(t, err)
	check(t, syscall.Flock(int(f.Fd()), syscall.LOCK_EX))
	return func() { f.Close() }
}

func rowsOf(chosen *regexp.Regexp, groups ...group) (rows []row) {
	for _, g := range groups {
		rows = append(rows, g.rows...)
	}
	return slices.DeleteFunc(rows, func(r row) bool { return !chosen.MatchString(r.name) })
}

func runGroups(t *testing.T, chosen *regexp.Regexp, groups ...group) {
	for _, g := range groups {
		rows := rowsOf(chosen, g)
		if len(rows) == 0 {
			continue
		}

		t.Run(g.name, func(t *testing.T) {
			if !harness.InOwnNetwork(t) {
				return
			}

			machines := harness.NewMachines(t, 3)
			var s *site
			if g.site != nil {
				s = newSite(t, machines, *g.site)
			}
			for _, r := range rows {
				t.Run(r.name, func(t *testing.T) { runRow(t, s, r) })
			}
		})
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
