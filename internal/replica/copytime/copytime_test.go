package copytime

import (
	"context"
	"math"
	"strings"
	"testing"
	"time"

	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

func TestOnlyProduceDependsOnAge(t *testing.T) {
	young := Work{Bytes: 1 << 30, Batches: 1000, Partitions: 6}
	for _, fillers := range []int64{1e12, math.MaxInt64} {
		old := young.Plus(Work{Fillers: fillers})
		if old.AsSegments() != young.AsSegments() || old.Time(true, 1<<20) != 1024*time.Second || old.ByProduce() < 24*time.Hour {
			t.Errorf("%d offsets: %s", fillers, old.BothWays(0))
		}
	}
}

func TestForecastNamesTheThrottle(t *testing.T) {
	w := Work{Bytes: 2 << 30}
	if got := w.BothWays(0); !strings.Contains(got, "(64 s if it is slowed") {
		t.Errorf("without a limit: %s", got)
	}
	if got := w.BothWays(1 << 20); strings.Contains(got, "slowed") {
		t.Errorf("with a limit below the throttle's minimum: %s", got)
	}
}

// oldBroker has a topic of two partitions, with 500 such batches between the offsets 10¹² and 1.1·10¹².
type oldBroker struct{ batch []byte }

func (oldBroker) Topics(context.Context) ([]broker.TopicInfo, error) {
	return []broker.TopicInfo{{Name: "t", Partitions: 2}, {Name: "__consumer_offsets", Partitions: 50, Internal: true}}, nil
}

func (b oldBroker) TopicSizes(context.Context) (map[string]int64, error) {
	return map[string]int64{"t": 500 * int64(len(b.batch)), "__consumer_offsets": 1 << 30}, nil
}

func (oldBroker) LogEnds(context.Context, string, int32) (starts, ends map[int32]int64, err error) {
	return map[int32]int64{0: 7, 1: 1e12}, map[int32]int64{0: 7, 1: 11e11}, nil
}

func (b oldBroker) Range(_ context.Context, _ string, partition int32, _, _ int64, _ int32) ([]byte, int64, error) {
	if partition == 0 {
		return nil, 7, broker.ErrNoBatch
	}
	return append(kafkawire.AppendFiller(nil, 900, 1<<61, 0, 0), b.batch...), 1e12, nil
}

func TestSurveyCountsOffsetsWithoutARecord(t *testing.T) {
	record := kafkawire.Record{TimestampMs: 5, Payload: []byte{1, 1, 0}}
	batch, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{record, record}, 1, 0, 0)
	if err != nil {
		t.Fatal(err)
	}

	got, err := Survey(t.Context(), oldBroker{batch})
	want := Work{Bytes: 500 * int64(len(batch)), Batches: 500, Fillers: 7 + 11e11 - 1000, Partitions: 2}
	if got != want || err != nil {
		t.Errorf("%+v, %v; want %+v", got, err, want)
	}
}
