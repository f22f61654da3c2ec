package announce

import "time"

// ClockReport is a node's report on its wall clock.
type ClockReport struct {
	WallMs int64 `json:"wall_ms"`
	// OffsetSeconds is the node's estimate of how far its clock is ahead of the majority's. If the clocks have never agreed,
	// it is the spread between them.
	OffsetSeconds float64 `json:"offset_seconds,omitempty"`
	// Wrong is set if the offset exceeds fitness.MaxClockOff.
	Wrong bool `json:"wrong,omitempty"`
	// Confirmed: see fitness.Reading.Confirmed.
	Confirmed bool `json:"confirmed,omitempty"`
}

// Off returns the offset of a clock that is wrong, else 0.
func (r ClockReport) Off() time.Duration {
	if !r.Wrong {
		return 0
	}
	return seconds(r.OffsetSeconds)
}
