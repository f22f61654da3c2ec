package retention

import (
	"testing"
	"time"
)

func TestRetentionIsTakenBackOnlyByAClusterInUse(t *testing.T) {
	left := time.Now()
	h := &handBack{since: left, offsets: 7}
	for _, step := range []struct {
		after time.Duration
		sum   int64
		ends  bool
	}{{time.Minute, 8, false}, {takeBackAfter, 7, false}, {takeBackAfter + time.Second, 8, false},
		{takeBackAfter + compareEndsEvery, 8, true}, {24 * time.Hour, 9, false}} {
		if got := h.end(left.Add(step.after), func() int64 { return step.sum }); got != step.ends {
			t.Errorf("%+v: %t", step, got)
		}
	}
}
