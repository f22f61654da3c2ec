package foreigntopics

import (
	"context"
	"testing"

	"lockstep/internal/broker"
)

// restoredBroker has no groups, and no topic of a cluster.
type restoredBroker struct{ *memoryBroker }

func (restoredBroker) IsBound(broker.TopicInfo) bool { return false }
func (restoredBroker) HadTopic(string) bool          { return false }

func (restoredBroker) TopicOffsets(context.Context, string, int32) ([]broker.GroupOffset, error) {
	return nil, nil
}

func (restoredBroker) GroupConfigs(context.Context) (map[string]map[string]string, error) {
	return nil, nil
}

func TestScanOfRestoredLogs(t *testing.T) {
	const start, copyProducer = 1e12, 1<<61 + 1<<60

	for _, tc := range []struct {
		logs    RestoredLogs
		gap     int64
		read    int
		refused bool
	}{
		{RestoredLogs{}, 0, 6, false},
		{RestoredLogs{}, 1e11, 4, true},
		{RestoredLogs{Gaps: true}, 1e11, 6, false},
		{RestoredLogs{Loaded: true}, 0, 1, false},
		{RestoredLogs{Loaded: true, Gaps: true}, 1e11, 1, false},
	} {
		b := restoredBroker{&memoryBroker{t: t, uuid: 1, policy: "delete", start: start, end: start}}
		b.write(3, copyProducer, 0)
		b.end += tc.gap
		b.write(3, copyProducer, 0)

		got, err := New(1, b, b).ScanRestored(t.Context(), "t", 5, tc.logs)
		if err != nil {
			t.Fatal(err)
		}

		p := got.Partitions[0]
		if b.served != tc.read || (got.Problem != "") != tc.refused || !got.Transactions || p.Start != start || p.End != b.end {
			t.Errorf("%+v: read %d batches, and found %+v", tc, b.served, got)
		}
	}
}
