package cluster_test

import (
	"errors"
	"testing"

	"lockstep/internal/clustertest"
	"lockstep/proxy"
)

// If a member commits between the broker's consent to a deletion and the proposal, the deletion
// is refused.
func TestDeletionSparesWhatWasCommittedMeanwhile(t *testing.T) {
	r := clustertest.Running(t, clustertest.BrokersCoordinate)
	topic := r.Create(r.Members[1], "orders", 2)
	m, epoch := r.CoordinatorOf("g", 0)
	commit := func(group string, offset int64) {
		t.Helper()
		if code := commitAt(r, m, commitOf(group, epoch, topic, offset)); code != 0 {
			t.Fatalf("commit: code %d", code)
		}
	}
	refused := func(err error) bool {
		var e *proxy.KafkaError
		return errors.As(err, &e) && e.Code == 16
	}
	partition := func(n int32) []proxy.TopicPartition { return []proxy.TopicPartition{{Topic: topic.ID, Partition: n}} }

	commit("g", 1)
	done := m.Cluster.NoteCommits("g")
	again := m.Cluster.NoteCommits("g")
	commit("g", 2)
	if err := m.Cluster.DeleteGroup(r.Ctx(), "g", epoch); !refused(err) {
		t.Errorf("the group: %v", err)
	}
	if err := m.Cluster.DeleteOffsets(r.Ctx(), "g", epoch, partition(0)); !refused(err) {
		t.Errorf("its offset: %v", err)
	}
	if got := committedAt(r, m, "g"); got != "[{orders 0 2 m}]" {
		t.Errorf("committed %s", got)
	}
	if err := m.Cluster.DeleteOffsets(r.Ctx(), "g", epoch, partition(1)); err != nil {
		t.Errorf("the offset of another partition: %v", err)
	}
	done()
	if err := m.Cluster.DeleteGroup(r.Ctx(), "g", epoch); !refused(err) {
		t.Errorf("the group, as long as somebody notes: %v", err)
	}
	again()
	done = m.Cluster.NoteCommits("g")
	if err := m.Cluster.DeleteGroup(r.Ctx(), "g", epoch); err != nil {
		t.Errorf("what was committed before is deleted: %v", err)
	}
	done()
	if got := committedAt(r, m, "g"); got != "[]" {
		t.Errorf("after the deletion: %s", got)
	}
	if n := m.Cluster.NotedGroups(); n != 0 {
		t.Errorf("%d groups are noted for nobody", n)
	}
}
