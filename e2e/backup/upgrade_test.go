//go:build e2e

package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// TestUpgradeContinuesTheBackup upgrades a cluster under load, and all builds write one generation. Then the site is lost. In the
// rolling upgrade, the builds take over from each other in both directions.
func TestUpgradeContinuesTheBackup(t *testing.T) {
	t.Run("from 0.4.0 after a full stop", func(t *testing.T) { upgradeContinuesTheBackup(t, harness.FourthRelease, false) })
	t.Run("from the previous release node by node", func(t *testing.T) { upgradeContinuesTheBackup(t, harness.PreviousRelease, true) })
}

func upgradeContinuesTheBackup(t *testing.T, release string, rolling bool) {
	const topic, partitions = "orders", 3
	store := stores.Chosen(t)
	s := newSite(t, harness.ClusterOpts{Program: harness.OlderBinary(t, release), Settings: store.With("backup.interval=1s")})
	s.create(topic, partitions)
	stop := s.load(topic, partitions)
	goesOn := func(when string) {
		t.Helper()
		since := time.Now()
		harness.WaitFor(t, "complete points "+when, 2*time.Minute, func(context.Context) error {
			if later := slices.DeleteFunc(store.Complete(), since.After); len(later) < 2 {
				return fmt.Errorf("there are %d", len(later))
			}
			return nil
		})
	}
	goesOn("before the upgrade")
	first := store.Points()[0]
	exported, err := store.Run(t.Context(), "export", topic, "--format", `record %p %o %s\n`) // only the release has written so far
	s.must(err)
	bin := harness.LockstepBinary(t)
	for _, n := range s.Nodes { // the first is the uploader
		n.StopProxy(t)
		n.Bin = bin
		if rolling {
			goesOn(fmt.Sprint("without node ", n.ID))
			n.StartProxy(t)
			s.WaitHealthy()
			goesOn(fmt.Sprint("after the upgrade of node ", n.ID))
		}
	}
	if !rolling {
		for _, n := range s.Nodes {
			n.StartProxy(t)
		}
		s.WaitHealthy()
	}
	harness.WaitFor(t, "the new feature level", time.Minute, func(ctx context.Context) error {
		st, err := s.Node(1).Status(ctx)
		if err == nil && st.FeatureLevel <= harness.PreviousReleaseLevel {
			err = fmt.Errorf("it is %d", st.FeatureLevel)
		}
		return err
	})
	goesOn("at the new feature level")
	acks := stop()
	wantFirstRecords(t, exported, acks)
	s.Node(1).Must(t, "backup", "now")
	s.lose()
	for _, p := range store.Points() {
		if p.Cluster != first.Cluster || p.Generation != first.Generation {
			t.Fatalf("the backup began with %+v, and has %+v", first, p)
		}
	}
	if out, err := store.Run(t.Context(), "verify"); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	rebuilt := newSite(t, harness.ClusterOpts{Begin: 1, Settings: store.With("backup.interval=0s")})
	t.Log(rebuilt.Node(1).Must(t, "restore", "--all", "--yes"))
	rebuilt.holds(topic, partitions, acks, time.Now())
}

// wantFirstRecords checks that an export has the first acknowledged records of every partition, without a hole.
func wantFirstRecords(t *testing.T, exported string, acks []acknowledged) {
	t.Helper()
	want := make(map[int32][]string)
	for _, a := range acks {
		want[a.Partition] = append(want[a.Partition], fmt.Sprintf("record %d %d %s\n", a.Partition, a.Offset, a.Value))
	}
	for partition, lines := range want {
		isOther := func(line string) bool { return !strings.HasPrefix(line, fmt.Sprintf("record %d ", partition)) }
		got := slices.DeleteFunc(slices.Collect(strings.Lines(exported)), isOther)
		if len(got) == 0 || !slices.Equal(got, lines[:min(len(got), len(lines))]) {
			t.Errorf("partition %d was exported as %q", partition, got)
		}
	}
}
