package raftnode

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// gap is a range of entries that this node's log never held, because a leader's snapshot took
// their place. This node never acknowledged or applied them. A gap is saved before the old log
// is deleted.
type gap struct{ after, upTo uint64 }

// maxGaps is how many gaps are remembered. Older entries are not asked for.
const maxGaps = 64

var errGaps = errors.New("the list of gaps in the raft log is damaged")

func (m *logMarks) loadGaps() error {
	raw, err := m.stable.Get([]byte(logGapsKey))
	if err != nil { // not found: there is no gap
		raw = nil
	}
	gaps, err := decodeGaps(raw)
	if err != nil {
		return err
	}
	m.gaps.Store(&gaps)
	return nil
}

func decodeGaps(raw []byte) ([]gap, error) {
	if len(raw)%16 != 0 {
		return nil, fmt.Errorf("%d bytes: %w", len(raw), errGaps)
	}
	var out []gap
	for ; len(raw) > 0; raw = raw[16:] {
		g := gap{binary.BigEndian.Uint64(raw), binary.BigEndian.Uint64(raw[8:])}
		if g.after >= g.upTo || len(out) > 0 && g.after <= out[len(out)-1].upTo {
			return nil, fmt.Errorf("entries after %d up to %d: %w", g.after, g.upTo, errGaps)
		}
		out = append(out, g)
	}
	return out, nil
}

// addGap saves the newest gap. If it touches the last known gap, the two are merged. Called
// with m.mu held.
func (m *logMarks) addGap(g gap) error {
	gaps := slices.Clone(m.knownGaps())
	if n := len(gaps); n > 0 && g.after <= gaps[n-1].upTo {
		g.after = gaps[n-1].after
		g.upTo = max(g.upTo, gaps[n-1].upTo)
		gaps = gaps[:n-1]
	}
	if g.after >= g.upTo {
		return nil
	}
	gaps = append(gaps, g)
	gaps = gaps[max(0, len(gaps)-maxGaps):]
	var raw []byte
	for _, g := range gaps {
		raw = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(raw, g.after), g.upTo)
	}
	if err := m.stable.Set([]byte(logGapsKey), raw); err != nil {
		return fmt.Errorf("save the gaps in the raft log: %w", err)
	}
	m.gaps.Store(&gaps)
	return nil
}

func (m *logMarks) knownGaps() []gap {
	if p := m.gaps.Load(); p != nil {
		return *p
	}
	return nil
}

// recordGap saves that a leader's snapshot at upTo replaced the entries after an index, while
// the log was empty.
func (s *guardedLog) recordGap(after, upTo uint64) error {
	return s.guard.Write("save the gaps in the raft log", func() error { return s.marks.noteReplaced(upTo, after) })
}
