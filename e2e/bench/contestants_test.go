//go:build e2e

package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/e2e/harness"
)

// contestants starts those that are asked for (BENCH_ONLY, letters). They stay
// up side by side, so that all have warm JVMs; idle they cost little. o is
// Lockstep of a commit before, BENCH_OLD: what a change did is seen side by side.
func contestants(t *testing.T) []*harness.Contestant {
	only := harness.EnvOr("BENCH_ONLY", "abcd")
	var all []*harness.Contestant
	if strings.Contains(only, "a") {
		b := harness.NewBenchBroker(t, filepath.Join(harness.RunDir(t), "a"), 1)
		harness.StartBrokers(t, b)
		all = append(all, &harness.Contestant{Name: "a", What: "one plain broker", Seeds: []string{b.Addr()}, Brokers: []*harness.Process{b.Proc}, Copies: 1})
	}
	if strings.Contains(only, "b") {
		all = append(all, lockstep(t, "b", "Lockstep", &harness.Built))
	}
	if strings.Contains(only, "o") {
		all = append(all, lockstep(t, "o", "Lockstep of before", harness.OlderBinary(t, harness.EnvOr("BENCH_OLD", "HEAD"))))
	}
	if strings.Contains(only, "c") {
		all = append(all, harness.Native(t, "c", "native cluster, replication factor 3, page cache", nil))
	}
	if strings.Contains(only, "d") {
		all = append(all, harness.Native(t, "d", "the same with flush.messages=1", map[string]string{"flush.messages": "1"}))
	}
	for _, k := range all {
		if k.Config == nil {
			k.Config = map[string]string{}
		}
		k.Config["file.delete.delay.ms"] = "1000"
	}
	return all
}

// lockstep is a cluster of a build, with brokers of its own.
func lockstep(t *testing.T, name, what string, build *harness.Program) *harness.Contestant {
	t.Helper()
	c := harness.NewClusterWith(t, harness.ClusterOpts{Program: build, Dir: filepath.Join(harness.RunDir(t), name),
		Prepare: func(_ *testing.T, n *harness.Node) { n.Broker.Tuning = harness.BenchJVM }})
	k := &harness.Contestant{Name: name, What: what, Seeds: c.Bootstrap(), Cluster: c, Copies: 3}
	for _, n := range c.Nodes {
		k.Brokers, k.Proxies = append(k.Brokers, n.Broker.Proc), append(k.Proxies, n.Proc)
	}
	return k
}

// resetPeak forgets the largest resident size (proc(5), clear_refs).
func resetPeak(ps []*harness.Process) {
	for _, p := range ps {
		_ = os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", p.PID), []byte("5"), 0)
	}
}
