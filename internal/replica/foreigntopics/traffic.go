package foreigntopics

import (
	"cmp"
	"time"

	"lockstep/internal/replica/offsetgap"
	"lockstep/kafkawire"
)

// traffic measures how fast a log has grown, for a broker on which no node has noted that.
type traffic struct {
	offsets            int64
	oldestMs, newestMs int64
}

// note leaves out fillers, and batches without a timestamp.
func (t *traffic) note(b kafkawire.Batch) {
	ms := b.MaxTimestamp()
	if ms <= 0 || b.MayBeFiller() {
		return
	}
	t.offsets += int64(b.LastOffsetDelta()) + 1
	t.oldestMs = min(cmp.Or(t.oldestMs, ms), ms)
	t.newestMs = max(t.newestMs, ms)
}

// rate returns offsets per second.
func (t *traffic) rate() float64 {
	ms := max(t.newestMs-t.oldestMs, offsetgap.RatePeriod.Milliseconds())
	return float64(t.offsets) * float64(time.Second.Milliseconds()) / float64(ms)
}
