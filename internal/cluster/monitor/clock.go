package monitor

import (
	"sync"
	"sync/atomic"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/sys/finding"
)

// clocks holds the verdict on the local wall clock.
type clocks struct {
	mu     sync.Mutex
	judged atomic.Pointer[fitness.Clock] // never nil; written with mu held
}

// judgeClock compares the local wall clock with the clocks of the catalog's voters. Network delay is ignored, so a peer's time
// is underestimated rather than overestimated. Any goroutine.
func (m *Monitor) judgeClock() (judged fitness.Clock, wallMs int64) {
	voters := m.node.Catalog().Voters()
	m.clocks.mu.Lock()
	defer m.clocks.mu.Unlock()
	known := m.Known()
	wallMs = m.cfg.Clock().UnixMilli()
	now := time.Now()
	var readings []fitness.Reading
	for _, id := range voters {
		switch a := known[id]; {
		case id == m.cfg.Self:
			readings = append(readings, fitness.Reading{WallMs: wallMs})
		case a != nil && a.Clock.WallMs != 0:
			readings = append(readings, fitness.Reading{WallMs: a.Clock.WallMs + now.Sub(a.Receipt.At).Milliseconds(), Confirmed: a.Clock.Confirmed})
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
func (m *Monitor) addClock(a *announce.Announcement) {
	judged, wallMs := m.judgeClock()
	a.Clock = announce.ClockReport{WallMs: wallMs, OffsetSeconds: judged.Offset.Seconds(), Wrong: judged.Wrong(), Confirmed: judged.Confirmed}
	if !judged.Agreed && !judged.Confirmed && !judged.Wrong() && judged.Spread > fitness.MaxClockOff {
		a.Clock.OffsetSeconds = judged.Spread.Seconds() // it is unknown which clock is wrong
	}
	for g := range a.Groups { // leaders avoid a successor that backs off
		a.Groups[g].Pace.BackingOff = a.Groups[g].Pace.BackingOff || judged.Wrong()
	}
	a.Findings.All = append(a.Findings.All, clockFindings(judged)...)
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
	judged := m.clocks.judged.Load()
	wallMs := m.cfg.Clock().UnixMilli()
	// A process that has just started may lead before its next announcement.
	if _, known := judged.DeleteByMs(); !known || !judged.StillValid(wallMs, time.Now()) {
		again, wallMs := m.judgeClock()
		return again.TimestampMs(wallMs)
	}
	return judged.TimestampMs(wallMs)
}
