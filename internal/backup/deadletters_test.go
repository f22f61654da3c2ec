package backup

import (
	"context"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/format"
	"lockstep/internal/kafkaconfig/groupconfig"
)

// rejectingGroup is a share group that rejects a record of topic 1 right after each read of the end of its dead-letter topic 2.
type rejectingGroup struct {
	Cluster
	letters int64
}

func (r *rejectingGroup) Now() (time.Time, bool) { return time.Time{}, true }

func (r *rejectingGroup) Catalog(context.Context) (*Catalog, error) {
	return &Catalog{State: format.State{Topics: map[uint64]format.Topic{1: {Partitions: 1}},
		GroupConfigs: map[format.Bytes]map[string]string{"g": {groupconfig.DeadLetterTopic: "dlq.jobs"}}}}, nil
}

func (r *rejectingGroup) Logs(context.Context) (map[fsm.TP]Log, error) {
	r.letters++
	return map[fsm.TP]Log{
		{Topic: 1}: {ShareOffsets: []format.Entry[format.Bytes, int64]{{Key: "g", Value: r.letters}}},
		{Topic: 2}: {End: r.letters - 1},
	}, nil
}

func TestPointHasTheDeadLettersBelowItsStartOffsets(t *testing.T) {
	c, err := readClusterState(t.Context(), new(rejectingGroup))
	if err != nil {
		t.Fatal(err)
	}

	start := c.shareOffsets(nil)[format.GroupTP{Group: "g", Topic: 1}]
	if letters := c.logs[fsm.TP{Topic: 2}].End; start == 0 || letters < start {
		t.Errorf("the point has %d dead letters for %d rejected records", letters, start)
	}

	clear(c.shareLogs)
	if len(c.shareOffsets(nil)) != 1 {
		t.Error("a partition that missed the first read has no start offset")
	}
}
