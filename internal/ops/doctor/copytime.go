package doctor

import (
	"lockstep/internal/replica/copytime"
	"lockstep/internal/sys/progress"
)

// work returns what a copy of the topics has to write. It is nil if one of them was not read to its end.
func (m *Move) work() (all *copytime.Work, unread string) {
	all = new(copytime.Work)
	for _, t := range m.Topics {
		if t.Err != nil || t.Problem != "" { // its own finding says what to do
			return nil, t.Name
		}
		*all = all.Plus(copytime.Work{Bytes: t.Bytes, Batches: t.Batches, Fillers: t.Fillers, Partitions: int64(t.Partitions)})
	}
	return all, ""
}

// copyTime estimates how long a joining node takes to copy the topics to its broker.
func (m *Move) copyTime() []Finding {
	w, unread := m.work()
	if w == nil {
		return ok("it is not known, because topic %s was not read to its end", unread)
	}

	assumed := "on a small machine"
	if w.Time(true, m.CopyRate) > w.AsSegments() {
		assumed = "at " + progress.Bytes(m.CopyRate) + " a second, which is recovery.copy_bytes_per_second"
	}
	return ok("each broker that joins copies %s in %d batches, with %d offsets without a record: %s, %s; the brokers that lockstep init sets up get segment files; "+
		"clients are served meanwhile, and it takes longer if it slows them", progress.Bytes(w.Bytes), w.Batches, w.Fillers, w.BothWays(m.CopyRate), assumed)
}

// segments says what segment files would save if this broker had to be refilled. The move itself copies nothing to it.
func (m *Move) segments() []Finding {
	w, _ := m.work()
	return segmentFacts{allowed: m.WriteSegments, copyRate: m.CopyRate, work: w}.findings()
}
