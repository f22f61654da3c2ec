package monitor

import "time"

// ClockReport is a node's report on its wall clock. Older builds do not send it.
type ClockReport struct {
	WallMs int64 `json:"wall_ms"`
	// OffsetSeconds is how far the clock is ahead of the cluster's time, as the node itself finds.
	OffsetSeconds float64 `json:"offset_seconds,omitempty"`
	// Wrong: that is more than fitness.MaxClockOff.
	Wrong bool `json:"wrong,omitempty"`
}

// Off returns the offset of a clock that is wrong, else 0.
func (r ClockReport) Off() time.Duration {
	if !r.Wrong {
		return 0
	}
	return seconds(r.OffsetSeconds)
}
