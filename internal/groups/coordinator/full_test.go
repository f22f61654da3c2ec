package coordinator

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A full catalog refuses all four ways to create a group. Existing groups keep working.
func TestFullCatalogRefusesNewGroups(t *testing.T) {
	withFixture(t, func(w *fixture) {
		full, stage, tool := testSettings, w.stager(), w.consumer("")
		full.GroupLimitReached, tool.generation = true, -1
		w.settings.Store(&full)
		a := w.consumer("")
		a.join()
		if code := a.joined(); code != kerr.GroupMaxSizeReached.Code {
			t.Errorf("JoinGroup: code %d", code)
		}
		if r := (&modernClient{w: w, id: "b", topics: []string{"orders"}}).sendHeartbeat(true); r.ErrorCode != kerr.GroupMaxSizeReached.Code {
			t.Errorf("ConsumerGroupHeartbeat: code %d", r.ErrorCode)
		}
		if code := tool.commit(1); code != kerr.InvalidCommitOffsetSize.Code {
			t.Errorf("OffsetCommit: code %d", code)
		}
		stage("TxnOffsetCommit", Committer{Generation: -1}, 0, kerr.InvalidCommitOffsetSize, 0)

		w.settings.Store(&testSettings)
		if code := tool.commit(1); code != codeNone {
			t.Fatalf("with room: code %d", code)
		}
		w.settings.Store(&full)
		if code := tool.commit(2); code != codeNone {
			t.Errorf("a consumer group that has offsets: code %d", code)
		}
		w.settle(a)
	})
}

// When the catalog has reached its size limit, it accepts only commits that do not make it larger.
func TestCatalogAtItsLimitDoesNotGrow(t *testing.T) {
	withFixture(t, func(w *fixture) {
		full, stage, a, b := testSettings, w.stager(), w.consumer(""), w.consumer("")
		w.settle(a)
		full.CatalogFull = true
		w.settings.Store(&full)
		if code := a.commit(1); code != kerr.InvalidCommitOffsetSize.Code {
			t.Errorf("a new offset: code %d", code)
		}
		w.settings.Store(&testSettings)
		a.commit(1)
		w.settings.Store(&full)
		b.join()
		if b.joined() != kerr.GroupMaxSizeReached.Code || a.commit(2) != codeNone {
			t.Errorf("another member is told %+v, or an offset cannot be replaced", b.told)
		}
		stage("TxnOffsetCommit", Committer{Generation: -1}, 0, kerr.CoordinatorLoadInProgress, 0)
		w.settle(a) // it joins again
	})
}
