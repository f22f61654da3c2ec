package monitor

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// ClockReport is a node's report on its wall clock. Older builds do not send it.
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

const (
	// An older build reports its time only in the response to transport.MethodReach. That call makes it open connections, so
	// it is polled rarely, and this node extrapolates.
	askClockEvery = 5 * time.Minute
	askClockAgain = time.Second
)

// clocks holds the verdict on the local wall clock, and the polled clocks of older builds.
type clocks struct {
	judged atomic.Pointer[fitness.Clock] // never nil; written with mu held

	mu    sync.Mutex
	asked map[int32]askedClock
}

// askedClock is the time that an older build reported, and when the response arrived.
type askedClock struct {
	process string
	wallMs  int64
	at      time.Time
}

// judgeClock compares the local wall clock with the clocks of the catalog's voters. Network delay is ignored, so a peer's time
// is underestimated rather than overestimated. Any goroutine.
func (m *Monitor) judgeClock() (judged fitness.Clock, wallMs int64) {
	voters := m.node.Catalog().Voters()
	m.clocks.mu.Lock()
	defer m.clocks.mu.Unlock()
	known, wallMs, now := m.Known(), m.cfg.Clock().UnixMilli(), time.Now()
	var readings []fitness.Reading
	for _, id := range voters {
		switch a, asked := known[id], m.clocks.asked[id]; {
		case id == m.cfg.Self:
			readings = append(readings, fitness.Reading{WallMs: wallMs})
		case a == nil:
		case a.Clock.WallMs != 0:
			readings = append(readings, fitness.Reading{WallMs: a.Clock.WallMs + now.Sub(a.receivedAt).Milliseconds(), Confirmed: a.Clock.Confirmed})
		case asked.wallMs != 0 && asked.process == a.Process:
			readings = append(readings, fitness.Reading{WallMs: asked.wallMs + now.Sub(asked.at).Milliseconds()})
		}
	}
	before := m.clocks.judged.Load()
	judged = before.Next(wallMs, readings, len(voters), now)
	m.clocks.judged.Store(&judged)
	if judged.Wrong() && !before.Wrong() {
		m.log.Warn("this node's clock is off: it transfers its leaderships to other nodes", "clock", fitness.AheadOrBehind(judged.Offset), "next", "set the clock")
	} else if before.Wrong() && !judged.Wrong() {
		m.log.Info("this node's clock is right again")
	}
	return judged, wallMs
}

// addClock adds the clock report to this node's announcement.
func (m *Monitor) addClock(a *Announcement) {
	judged, wallMs := m.judgeClock()
	if a.FeatureLevel < fsm.MajorityLevel { // a test simulates an older build
		return
	}
	a.Clock = ClockReport{WallMs: wallMs, OffsetSeconds: judged.Offset.Seconds(), Wrong: judged.Wrong(), Confirmed: judged.Confirmed}
	if !judged.Agreed && !judged.Confirmed && !judged.Wrong() && judged.Spread > fitness.MaxClockOff {
		a.Clock.OffsetSeconds = judged.Spread.Seconds() // it is unknown which clock is wrong
	}
	for g := range a.Groups { // older builds ignore Clock, but do not transfer leadership to a node that backs off
		a.Groups[g].Pace.BackingOff = a.Groups[g].Pace.BackingOff || judged.Wrong()
	}
	a.Findings.add(clockFindings(judged))
}

func clockFindings(c fitness.Clock) []finding.Finding {
	var f finding.Finding
	switch {
	case c.Wrong() && c.Agreed:
		f = finding.New(finding.ClockWrong, "its clock is %s, compared with the majority's, so it leads only if no other node can", fitness.AheadOrBehind(c.Offset)).
			WithNext("set the clock")
	case c.Wrong():
		f = finding.New(finding.ClockWrong, "its clock is %s, and no majority confirms that time, so retention uses the earlier time", fitness.AheadOrBehind(c.Offset)).
			WithNext("set the clock, or restart the node if the clock is right")
	case !c.Agreed && c.Spread > fitness.MaxClockOff:
		f = finding.New(finding.ClockWrong, "no majority of the clocks agrees, and the latest is %s, so retention uses the earliest", fitness.AheadOrBehind(c.Spread))
	default:
		return nil
	}
	return []finding.Finding{f}
}

// DeleteByMs returns the current time for retention. It is unknown without a majority's clocks. Any goroutine.
func (m *Monitor) DeleteByMs() (ms int64, known bool) {
	judged, _ := m.judgeClock()
	return judged.DeleteByMs()
}

// ClusterTime returns the time that a majority has reached. If that is not known, it returns NowMs and false.
func (m *Monitor) ClusterTime() (time.Time, bool) {
	if ms, known := m.DeleteByMs(); known {
		return time.UnixMilli(ms), true
	}
	return time.UnixMilli(m.NowMs()), false
}

// NowMs implements proxy.Cluster.
func (m *Monitor) NowMs() int64 {
	judged, wallMs := m.clocks.judged.Load(), m.cfg.Clock().UnixMilli()
	// A process that has just started may lead before its next announcement.
	if _, known := judged.DeleteByMs(); !known || !judged.StillValid(wallMs, time.Now()) {
		again, wallMs := m.judgeClock()
		return again.TimestampMs(wallMs)
	}
	return judged.TimestampMs(wallMs)
}

// askClocks polls the clocks of older builds, which do not announce their time, until ctx ends.
func (m *Monitor) askClocks(ctx context.Context) {
	for watch.Pause(ctx, askClockAgain) {
		for id, a := range m.Announcements() {
			m.clocks.mu.Lock()
			last := m.clocks.asked[id]
			m.clocks.mu.Unlock()
			if id == m.cfg.Self || a.Clock.WallMs != 0 || last.process == a.Process && time.Since(last.at) < askClockEvery {
				continue
			}
			response, err := m.askReach(ctx, id)
			if err != nil {
				m.log.Debug("a node of an older version does not report its time", "node", id, "error", err)
				continue
			}
			m.clocks.mu.Lock()
			m.clocks.asked[id] = askedClock{a.Process, time.Unix(0, response.Sent).UnixMilli(), time.Now()}
			m.clocks.mu.Unlock()
		}
	}
}
