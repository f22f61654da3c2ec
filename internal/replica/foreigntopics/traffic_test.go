package foreigntopics

import (
	"slices"
	"testing"

	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

func TestRateOfALogLeavesOutItsGap(t *testing.T) {
	var log traffic
	log.note(partlog.GapFiller(partlog.GapStep))
	for _, ms := range []int64{1_700_000_000_000, 1_700_001_000_000} {
		records := slices.Repeat([]kafkawire.Record{{TimestampMs: ms, Payload: []byte{1, 1, 0}}}, 1500)
		b, err := kafkawire.AppendBatch(nil, 0, records, -1, -1, -1)
		if err != nil {
			t.Fatal(err)
		}
		log.note(b)
	}
	if rate := log.rate(); rate != 3 {
		t.Errorf("3,000 records in 1,000 s have the rate %v", rate)
	}
}
