package repair

import (
	"fmt"
	"maps"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/progress"
)

// abandonedAfter is how long after the last request the verification of a log counts as abandoned.
const abandonedAfter = 15 * time.Second

// VerifyProgress is the progress of the verification that rebuilds and exchanges wait for, on one node.
type VerifyProgress struct {
	Partitions     int     `json:"partitions"`       // partitions still to be verified
	Percent        float64 `json:"percent"`          // the progress of the verification
	BytesPerSecond float64 `json:"bytes_per_second"` // the current rate
	Seconds        float64 `json:"seconds_left"`     // the time left, or -1 if unknown
}

func (p *VerifyProgress) String() string {
	return fmt.Sprintf("%.0f%%, %d partitions to go, %.1fMiB/s, %s", p.Percent, p.Partitions, p.BytesPerSecond/(1<<20), progress.TimeLeft(p.Seconds))
}

// unread is the part of a log that a verification has yet to read.
type unread struct {
	offsets int64
	sample  sample // what was read of the log, or else its committed size
	asked   time.Time
}

func (sl *scrubbedLog) unreadBelow(end int64) (u unread) {
	var at int64
	if want := sl.p.Committed(); want != nil {
		at = want.LogStart
		u.sample = committedSample(want)
	}
	if r := sl.read; r != nil && r.size > 0 {
		at = max(at, r.Offset)
		u.sample = sample{offsets: r.Offset - r.from, bytes: r.size}
	}

	u.offsets = max(end-at, 0)
	return u
}

// verifyMeter adds up the requests since the node was last idle. Its owner serialises the calls.
type verifyMeter struct {
	pending     map[fsm.TP]unread
	began, last time.Time
	read        int64  // bytes
	seen        sample // for logs of unknown size, such as adopted ones
	progress    VerifyProgress
}

// note updates the progress with the results of a request.
func (m *verifyMeter) note(results []*verified, began time.Time) {
	if len(m.pending) == 0 || began.Sub(m.last) > abandonedAfter {
		*m = verifyMeter{pending: make(map[fsm.TP]unread), began: began}
	}
	m.last = time.Now()

	for _, r := range results {
		m.read += r.read
		if r.read > 0 {
			m.seen.add(r.rest.sample)
		}

		delete(m.pending, r.tp)
		if r.proof.Pending {
			r.rest.asked = m.last
			m.pending[r.tp] = r.rest
		}
	}
	maps.DeleteFunc(m.pending, func(_ fsm.TP, u unread) bool { return m.last.Sub(u.asked) > abandonedAfter })

	m.progress = VerifyProgress{Partitions: len(m.pending), Seconds: -1}
	took := m.last.Sub(m.began)
	read := float64(m.read)
	rest := m.bytesLeft()
	if left, known := progress.Left(took, read, rest); known {
		m.progress.Percent = 100 * read / (read + rest)
		m.progress.BytesPerSecond = read / took.Seconds()
		m.progress.Seconds = left.Seconds()
	}
}

func (m *verifyMeter) bytesLeft() (bytes float64) {
	for _, u := range m.pending {
		d, known := u.sample.density()
		if !known {
			d, _ = m.seen.density()
		}
		bytes += float64(u.offsets) * d.bytes
	}
	return bytes
}

// current returns nil if nobody waits.
func (m *verifyMeter) current() *VerifyProgress {
	if len(m.pending) == 0 || time.Since(m.last) > abandonedAfter {
		return nil
	}
	return new(m.progress)
}
