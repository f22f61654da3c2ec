package broker

import (
	"errors"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
)

// Offsets can be committed repeatedly for a consumer group without members, but not for
// one with members.
func TestCommitOffsets(t *testing.T) {
	c, addr := brokertest.New(t)
	a, ctx := newAdmin(t, addr), brokertest.Context(t)
	for range 2 {
		missing, err := a.CommitOffsets(ctx, "g", []TopicOffset{{brokertest.Topic, 0, 7, "m"}, {brokertest.Topic, 2, 9, ""}})
		if err != nil || missing != 0 {
			t.Fatalf("%d missing, %v", missing, err)
		}
	}
	got, err := a.TopicOffsets(ctx, brokertest.Topic, 4)
	slices.SortFunc(got, func(a, b GroupOffset) int { return int(a.Partition - b.Partition) })
	if want := []GroupOffset{{Group: "g", Offset: 7, Metadata: "m"}, {Group: "g", Partition: 2, Offset: 9}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("committed is %v, want %v (%v)", got, want, err)
	}

	joinGroup(t, ctx, a, "busy")
	if _, err := a.CommitOffsets(ctx, "busy", []TopicOffset{{brokertest.Topic, 0, 7, ""}}); !errors.Is(err, ErrGroupOccupied) {
		t.Errorf("a group with members: %v", err)
	}

	// A missing partition is counted. After a transient error the request is repeated.
	answers := []int16{kerr.CoordinatorLoadInProgress.Code, kerr.UnknownTopicOrPartition.Code}
	c.ControlKey(int16(kmsg.OffsetCommit), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if epoch := kreq.(*kmsg.OffsetCommitRequest).Topics[0].Partitions[0].LeaderEpoch; epoch != -1 {
			t.Errorf("the broker is given leader epoch %d, which means something else there", epoch)
		}
		resp := kreq.ResponseKind().(*kmsg.OffsetCommitResponse)
		rt, rp := kmsg.NewOffsetCommitResponseTopic(), kmsg.NewOffsetCommitResponseTopicPartition()
		rt.Topic, rp.ErrorCode = brokertest.Topic, answers[0]
		answers = append(answers[1:], answers[0])
		rt.Partitions = append(rt.Partitions, rp)
		resp.Topics = append(resp.Topics, rt)
		return resp, nil, true
	})
	if missing, err := a.CommitOffsets(ctx, "g", []TopicOffset{{brokertest.Topic, 0, 7, ""}}); err != nil || missing != 1 {
		t.Errorf("%d missing, %v", missing, err)
	}
}
