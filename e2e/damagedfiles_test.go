//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestEachFileOfDataDir changes a bit in, cuts and removes each kind of file of a stopped node and
// of a stopped witness. The node refuses and names the file and the next step, or it runs, and
// the cluster loses nothing. At the end the next step is taken.
func TestEachFileOfDataDir(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Embedded: true, Witness: true, Groups: 1, Settings: func(*harness.Node) []string {
		return []string{"raft.snapshot_bytes=64KiB", "raft.max_entry_bytes=2MiB", "raft.segment_bytes=2MiB"}
	}})
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	h, rnd := harness.NewHistory("files"), rand.New(rand.NewPCG(1, 1))
	c.CreateTopic(c.Node(1), h.Topic, 1)
	snapshots := func(n *harness.Node) int {
		found, _ := filepath.Glob(filepath.Join(n.DataDir(), "raft", "group-0", "snapshots", "*[0-9]")) // the pattern is valid
		return len(found)
	}
	for round := 0; snapshots(c.Node(2)) < 2 || snapshots(c.Node(3)) < 2; round++ {
		if ctx.Err() != nil {
			t.Fatal("the nodes take no snapshots")
		}
		harness.ProduceAll(t, h, c.Bootstrap(), fmt.Sprint("before-", round), 1, 500)
	}
	for _, n := range c.Others(1) {
		n.StopProxy(t)
		damageEachKind(t, ctx, n, rnd)
		n.StartProxy(t)
		c.WaitHealthy()
		harness.ProduceAll(t, h, c.Bootstrap(), fmt.Sprint("after-", n.ID), 1, 20)
	}

	n := c.Node(2)
	n.StopProxy(t)
	if refused, err := n.StartDamaged(t, "bindings.db", harness.FileRemoved, rnd).Refused(ctx); !refused || err != nil {
		t.Fatalf("without bindings.db: refused %t, %v", refused, err)
	}
	c.Lose(n)
	if err := c.Replace(ctx, n); err != nil {
		t.Fatal(err)
	}
	c.WaitHealthy()
	c.WaitBrokersHold(c.Serving(), h.Topic, h.Ends())
	h.Check(c.ReadBrokers(c.Serving(), h.Topic, 1), 1).Report(t)
	c.Verify()
}

// damageEachKind takes the newest file of each name, but for its numbers. The node is stopped
// before and afterwards.
func damageEachKind(t *testing.T, ctx context.Context, n *harness.Node, rnd *rand.Rand) {
	kindOf := func(file string) string {
		return regexp.MustCompile(`[0-9][0-9a-f-]*`).ReplaceAllString(filepath.Base(file), "N")
	}
	var kinds []string
	for _, file := range n.Files(t) {
		kinds = append(kinds, kindOf(file))
	}
	slices.Sort(kinds)
	for _, kind := range slices.Compact(kinds) {
		for _, how := range harness.FileDamages {
			files := slices.DeleteFunc(n.Files(t), func(file string) bool { return kindOf(file) != kind || strings.Contains(file, "damaged-") })
			if len(files) == 0 {
				t.Fatalf("node %d has no %s any more", n.ID, kind)
			}
			d := n.StartDamaged(t, files[len(files)-1], how, rnd)
			refused, err := d.Refused(ctx)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%s; the node refuses: %t", d, refused)
			if !refused {
				n.StopProxy(t)
			}
			// A snapshot that the node can do without is put back, or the next damage would find none.
			d.Undo(t, refused)
			if !refused {
				d.ReturnSnapshot(t)
			}
		}
	}
}
