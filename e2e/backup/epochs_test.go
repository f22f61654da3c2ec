//go:build e2e

package backup

import (
	"strconv"
	"testing"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// TestEpochsRiseThroughRestores restores a topic into its own cluster, and then twice into a new one. Running clients would ignore
// a leader whose epoch is below one that they have seen.
func TestEpochsRiseThroughRestores(t *testing.T) {
	const topic = "orders"
	store := stores.Directory(t)
	opts := harness.ClusterOpts{Embedded: true, Settings: store.With("backup.interval=1s")}
	s := newSite(t, opts)
	s.create(topic, 1)
	seen := s.epochAfterTransfers(topic)
	s.store(topic, "before the deletion", 1)
	s.delete(topic)
	s.Node(1).Must(t, "restore", "--topic", topic, "--yes")
	s.cl = s.client() // franz-go keeps the id of the deleted topic

	for _, where := range []string{"its own cluster", "a new cluster", "another new cluster"} {
		if where != "its own cluster" {
			folder := store.Points()[len(store.Points())-1].Cluster
			s.lose()
			s = newSite(t, opts)
			s.Node(1).Must(t, "restore", "--all", "--cluster", folder, "--yes")
		}
		s.WaitHealthy()
		if got := s.epoch(topic); got <= seen {
			t.Fatalf("clients have seen epoch %d, and the restore into %s has epoch %d", seen, where, got)
		}
		s.store(topic, "in "+where, 1)
		seen = s.epochAfterTransfers(topic)
	}
}

func (s *site) epoch(topic string) int32 {
	epochs, err := harness.LeaderEpochs(s.t.Context(), s.Node(1).KafkaAddr(), topic)
	s.must(err)
	return epochs[0]
}

// epochAfterTransfers lets each node lead the partition, and returns the epoch at the end.
func (s *site) epochAfterTransfers(topic string) int32 {
	for group := range harness.EnvInt(s.t, "E2E_GROUPS", 3) {
		for _, n := range s.Nodes {
			s.Node(1).Must(s.t, "transfer", "--group", strconv.Itoa(group), "--to", strconv.Itoa(n.ID))
		}
	}
	return s.epoch(topic)
}
