package apply

import (
	"slices"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// After compaction ends, the broker accepts keyless records again. None is replaced by a
// filler, neither after many fillers nor before the broker has the new settings.
func TestKeylessRecordsAfterCompactionEnds(t *testing.T) {
	w := newTrustingWorld(t, 1, nil)
	w.openWith(map[string]string{"cleanup.policy": "compact"})
	w.local.setOutcome(func(a broker.Append) outcome {
		b, _, err := kafkawire.ParseBatch(slices.Concat(a.Head[:], a.Body))
		if err != nil {
			t.Error(err)
		}
		config, err := w.local.TopicConfig(t.Context(), "a")
		if err != nil || !b.IsFiller() && broker.NamesCompact(config) {
			return invalid
		}
		return pass
	})
	keyless := func() {
		t.Helper()
		_, p := payload("")
		raw, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: time.Now().UnixMilli(), Payload: p}}, -1, -1, -1)
		if err != nil {
			t.Fatal(err)
		}
		w.commit(1, fsm.AppendCommand(tpA, raw))
		if err := w.visible(tpA, w.end(tpA)); err != nil {
			t.Fatal(err)
		}
	}
	for range 3 {
		keyless()
	}
	from := w.end(tpA)
	w.setConfig(1, 1, map[string]string{"cleanup.policy": "delete"}, 1)
	for range 3 {
		keyless()
	}
	for _, b := range w.local.brokerLog(t, "a", 0) {
		if b.BaseOffset() >= from && b.IsFiller() {
			t.Errorf("the record at offset %d is gone", b.BaseOffset())
		}
	}
}
