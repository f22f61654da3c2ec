//go:build e2e

package backup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// TestLostSiteAfterADrill recovers a copy of a node, which has the same bucket and takes points of its own.
// The real cluster continues, and is then lost.
func TestLostSiteAfterADrill(t *testing.T) {
	const topic = "orders"
	store := stores.S3(t)
	s := newSite(t, harness.ClusterOpts{Spare: 1, Settings: store.With("backup.interval=1s")})
	s.create(topic, 1)
	acks := s.store(topic, "before the drill", 10)
	original := store.Points()[0].Cluster
	s.WaitBrokersHold(s.Nodes, topic, map[int32]int64{0: 10})

	drill := s.recoverCopyOf(s.Node(3))
	drill.WaitLed(topic, 1)
	drill.store(topic, "in the drill", 5)
	drill.lose()
	s.WaitHealthy()
	acks = append(acks, s.store(topic, "after the drill", 90)...)
	s.lose()

	var folders []string
	for _, p := range store.Points() {
		folders = append(folders, p.Cluster)
	}
	slices.Sort(folders)
	if folders = slices.Compact(folders); len(folders) != 2 || folders[0] != original || !strings.HasPrefix(folders[1], original) {
		t.Fatalf("the store has the folders %q, want %s and one for the drill", folders, original)
	}
	namesBoth := func(text string) bool {
		return strings.Contains(strings.ReplaceAll(text, folders[1], ""), original) && strings.Contains(text, folders[1])
	}
	if out, err := store.Run(t.Context(), "list"); err != nil || !namesBoth(out) {
		t.Errorf("backup list: %v\n%s", err, out)
	}
	rebuilt := newSite(t, harness.ClusterOpts{Begin: 1, Settings: store.With("backup.interval=1s")})
	if out, err := rebuilt.Node(1).CLI(t.Context(), "restore", "--all", "--yes"); err == nil || !namesBoth(err.Error()) || !strings.Contains(err.Error(), "--cluster") {
		t.Fatalf("restore --all must make the operator choose: %v\n%s", err, out)
	}
	t.Log(rebuilt.Node(1).Must(t, "restore", "--all", "--cluster", original, "--yes"))
	rebuilt.holds(topic, 1, acks, time.Now())
}

// store writes records, and returns when a point has them.
func (s *site) store(topic, value string, count int) (acks []acknowledged) {
	s.t.Helper()
	for i := range count {
		r := &kgo.Record{Topic: topic, Value: fmt.Appendf(nil, "%s/%d", value, i)}
		s.must(s.cl.ProduceSync(s.t.Context(), r).FirstErr())
		acks = append(acks, acknowledged{r, time.Now()})
	}
	s.Nodes[0].Must(s.t, "backup", "now")
	return acks
}

// lose kills every node and broker.
func (s *site) lose() {
	for _, n := range s.Nodes {
		s.KillNode(n.ID)
	}
}

// recoverCopyOf gives the spare machine a copy of a node and its broker, and makes that a cluster. Its
// peers' addresses lead nowhere.
func (s *site) recoverCopyOf(n *harness.Node) *site {
	t, copied := s.t, s.Spare[0]
	n.StopProxy(t)
	n.Broker.Stop(t)
	s.must(os.CopyFS(copied.DataDir(), os.DirFS(n.DataDir())))
	s.must(os.CopyFS(copied.Broker.DataDir(), os.DirFS(n.Broker.DataDir())))
	s.RestartNode(n.ID)

	copied.ID, copied.Broker.NodeID, copied.Upstream = n.ID, n.Broker.NodeID, copied.Broker.Addr()
	peers := []*harness.Node{copied}
	for _, other := range s.Others(n.ID) {
		peers = append(peers, &harness.Node{ID: other.ID, RaftPort: harness.FreePort(t)})
	}
	s.must(copied.WriteConfig(peers, filepath.Base(s.Dir), harness.EnvInt(t, "E2E_GROUPS", 3), harness.EnvOr("E2E_LOG_STORE", "wal")))
	s.must(copied.Broker.WriteProperties())
	ctx, cancel := context.WithTimeout(t.Context(), 2*harness.BrokerReady)
	defer cancel()
	if out, err := harness.RunTool(ctx, copied.Bin, "recover", "--config", copied.ConfFile(), "--accept-data-loss"); err != nil {
		t.Fatalf("recover: %v\n%s", err, out)
	}
	s.must(copied.Broker.Start(ctx))
	copied.StartProxy(t)
	drill := &site{Cluster: &harness.Cluster{T: t, Dir: s.Dir, Nodes: []*harness.Node{copied}}, t: t}
	drill.cl = drill.client()
	return drill
}
