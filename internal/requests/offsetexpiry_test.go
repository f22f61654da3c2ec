package requests_test

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/requests"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// keptAfterExpiry reports whether a group has offsets after two checks. The first advances the replicated clock.
func keptAfterExpiry(r *clustertest.Rig, leader *clustertest.Member, group string) bool {
	for range 2 {
		r.Settle()
		if err := leader.Cluster.ExpireOffsets(r.Ctx()); err != nil {
			r.T.Fatal(err)
		}
	}

	r.Settle()
	return committedAt(r, leader, group) != "[]"
}

// Kafka keeps an expired offset until its next check.
func TestOffsetOfUnreadTopicOutlastsItsRetention(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) {
			c.Offsets.Retention = time.Millisecond
			c.Offsets.IdleAfter = 1500 * time.Millisecond
		})
		topic := r.Create(r.Members[1], "orders", 1)
		leader, c := r.Coordinator()

		m := consumer{subscription: (&kmsg.ConsumerMemberMetadata{Topics: []string{"other"}}).AppendTo(nil)}
		m.join(t, c)
		if _, code := m.sync(c, "all"); code != 0 || m.commit(c, topic.ID, 7) != 0 {
			t.Fatalf("the member cannot commit; SyncGroup: code %d", code)
		}

		if !keptAfterExpiry(r, leader, "billing") {
			t.Error("the offset expired right at its retention")
		}
		if keptAfterExpiry(r, leader, "billing") {
			t.Error("the offset does not expire")
		}
	})
}

func TestOffsetOutlastsTheRetentionOfItsCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "orders", 1)
		leader, c := r.Coordinator()

		for _, retentionMs := range []int64{0, math.MaxInt64 - 1} {
			done := make(chan int16, 1)
			requests.ForClients(c).Commit(&kmsg.OffsetCommitRequest{Version: 2, Group: "g", Generation: -1}, retentionMs,
				[]proxy.OffsetToCommit{{Partition: topic.At(0), Offset: 7}}, func(code int16, _ []int16) { done <- code })

			if code := <-done; code != 0 || !keptAfterExpiry(r, leader, "g") {
				t.Errorf("with a retention of %d ms the offset is gone; code %d", retentionMs, code)
			}
		}
	})
}
