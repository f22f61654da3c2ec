package decisions

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
)

var input = broker.TopicInfo{Name: "input", Partitions: 1}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) table() Table {
	rows, err := r.admin.ReadTable(r.t.Context(), Topic)
	r.must(err)
	table, _, err := Decode(rows)
	r.must(err)
	return table
}

func (r *rig) writeCluster(stamp Stamp) {
	r.must(r.admin.WriteRows(r.t.Context(), Topic, []broker.Row{{Key: ClusterKey, Value: encode(&stamp)}}))
}

func (r *rig) writeOffset(group string) {
	row := broker.Row{Key: offsetKey{group, input.Name, 0}.String(), Value: encode(&offset{Offset: 5})}
	r.must(r.admin.WriteRows(r.t.Context(), Topic, []broker.Row{row}))
}

// The node has returned to release 1.5.0, which has copied newer offsets. A new cluster then begins on its broker.
func TestOffsetsThatAnOlderReleaseHasPassedAreDropped(t *testing.T) {
	inRig(t, func(r *rig) {
		r.writeCluster(Stamp{KeepsDecisions: true})
		r.writeOffset("billing")
		if got := r.table().OffsetsIn(input); len(got) != 1 {
			r.t.Fatalf("the stored offsets are %v", got)
		}

		r.writeCluster(Stamp{})
		if got := r.table().OffsetsIn(input); len(got) != 0 {
			r.t.Errorf("a reader would apply %v", got)
		}

		r.must(r.writer.Store(r.t.Context()))
		r.writeCluster(Stamp{KeepsDecisions: true})
		if got := r.table().OffsetsIn(input); len(got) != 0 {
			r.t.Errorf("the new stamp has brought back %v", got)
		}
	})
}

func TestOneGroupDoesNotKeepTheOthersFromTheirOffsets(t *testing.T) {
	for _, refusal := range []*kerr.Error{kerr.GroupAuthorizationFailed, kerr.CoordinatorNotAvailable} {
		t.Run(refusal.Message, func(t *testing.T) {
			inRig(t, func(r *rig) {
				_, err := r.admin.CreateTopic(r.t.Context(), input.Name, 1, nil)
				r.must(err)
				r.writeOffset("a")
				r.writeOffset("b")
				r.fake.ControlKey(int16(kmsg.OffsetCommit), func(req kmsg.Request) (kmsg.Response, error, bool) {
					r.fake.KeepControl()
					resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
					resp.Topics = []kmsg.OffsetCommitResponseTopic{{Topic: input.Name, Partitions: []kmsg.OffsetCommitResponseTopicPartition{{ErrorCode: refusal.Code}}}}
					return resp, nil, req.(*kmsg.OffsetCommitRequest).Group == "a"
				})

				refused, err := r.table().CommitOffsets(r.t.Context(), r.admin)
				if err != nil || len(refused) != 1 || refused[0].Group != "a" || refused[0].Offsets[0].Offset != 5 {
					r.t.Errorf("refused: %+v, %v", refused, err)
				}
				if has, err := r.admin.GroupOffsets(r.t.Context(), "b", ""); err != nil || len(has[input.Name]) != 1 {
					r.t.Errorf("the other group has %v, %v", has, err)
				}
			})
		})
	}
}

func TestTransactionKnownOnlyFromAMarkerMayBePartial(t *testing.T) {
	inRig(t, func(r *rig) {
		r.passes(partlog.NewWriter(1), time.Minute)
		for hadOneNode, want := range map[bool]int{false: 1, true: 0} {
			if partial, err := r.table().FindPartial(r.t.Context(), r.admin, hadOneNode); err != nil || len(partial) != want {
				r.t.Errorf("with one node: %t; got %+v, %v", hadOneNode, partial, err)
			}
		}
	})
}
