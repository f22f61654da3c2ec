package offsetgap

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/copytime"
)

// Recovery is what decides the gaps of a recovery from a lost quorum.
type Recovery struct {
	Partitions []fsm.SurvivingPartition
	// Until ends the lost time. A survivor cannot tell whether the other nodes have failed, or have gone on without it.
	Until time.Time
	// BackupEnds are the log end offsets at the backup's newest restore points, if there are any.
	BackupEnds map[fsm.TP]int64
}

// Gaps returns how many offsets each partition must skip. No source knows that an end is final, so the gap is the distance to the
// highest known end, plus a Bound for the rest.
func (r Recovery) Gaps() map[fsm.TP]int64 {
	rates := make([]float64, len(r.Partitions))
	topicRates := make(map[uint64]float64)
	topicSizes := make(map[uint64]float64)
	for i, p := range r.Partitions {
		rates[i] = PeakRate(p.Growth)
		topicRates[p.TP.Topic] += rates[i]
		topicSizes[p.TP.Topic]++
	}

	gaps := make(map[fsm.TP]int64, len(r.Partitions))
	for i, p := range r.Partitions {
		// Producers move between the partitions of a topic, so one that was idle may have had its share since.
		average := topicRates[p.TP.Topic] / topicSizes[p.TP.Topic]
		gaps[p.TP] = min(r.knownLoss(p)+Bound(max(rates[i], average), r.lostTime(p)), fsm.MaxReservedOffsets)
	}
	return gaps
}

// SameGaps returns a gap of the given length for each partition.
func (r Recovery) SameGaps(offsets int64) map[fsm.TP]int64 {
	gaps := make(map[fsm.TP]int64, len(r.Partitions))
	for _, p := range r.Partitions {
		gaps[p.TP] = offsets
	}
	return gaps
}

// LostSince returns the earliest time from which a partition's records may be lost.
func (r Recovery) LostSince() time.Time {
	var longest time.Duration
	for _, p := range r.Partitions {
		longest = max(longest, r.lostTime(p))
	}
	return r.Until.Add(-longest)
}

func (r Recovery) lostTime(p fsm.SurvivingPartition) time.Duration {
	if p.LastEntryMs == 0 {
		return UnknownLoss
	}
	return max(r.Until.Sub(time.UnixMilli(p.LastEntryMs)), 0)
}

// knownLoss returns how far the lost log is known to have reached beyond the surviving one.
func (r Recovery) knownLoss(p fsm.SurvivingPartition) int64 {
	known := r.BackupEnds[p.TP]
	if !p.HasGap { // a repeated recovery must not add its gap to itself
		known = max(known, p.ReservedEnd)
	}
	return min(Reached(max(known, p.End), p.Committed)-p.End, fsm.MaxReservedOffsets)
}

// PeakRate returns the most offsets per second that a log has gained in a RatePeriod. If the samples cover less time, it is their
// average.
func PeakRate(growth []fsm.Growth) (peak float64) {
	if len(growth) == 0 {
		return 0
	}
	coveredMs := growth[len(growth)-1].ClockMs - growth[0].ClockMs
	shortestMs := max(min(RatePeriod.Milliseconds(), coveredMs), time.Second.Milliseconds())

	for i, from := range growth {
		for _, to := range growth[i+1:] {
			seconds := float64(max(to.ClockMs-from.ClockMs, shortestMs)) / 1000
			peak = max(peak, float64(to.Offsets-from.Offsets)/seconds)
		}
	}
	return peak
}

// Plan describes the gaps of a recovery to an operator.
type Plan struct {
	Topics []Topic `json:"topics"` // sorted by name
	// LostSeconds is the longest time for which a partition's records may be lost.
	LostSeconds int64 `json:"lost_seconds"`
	// WriteSeconds is about how long a broker needs to write all gaps. It writes each with the partition's next batch.
	WriteSeconds int64 `json:"write_seconds"`
}

// Topic has the gaps of one topic.
type Topic struct {
	Name string  `json:"name"`
	Ends []int64 `json:"ends"` // by partition: the log end offset before the gap
	Gaps []int64 `json:"gaps"` // by partition: the number of skipped offsets
	// FirstNewOffsets are the offsets of the partitions' next records.
	FirstNewOffsets []int64 `json:"first_new_offsets"`
}

// Describe returns the plan for the given gaps.
func (r Recovery) Describe(gaps map[fsm.TP]int64) Plan {
	var plan Plan
	var work copytime.Work
	topics := make(map[uint64]Topic)
	for _, p := range r.Partitions {
		gap := max(gaps[p.TP], p.ReservedEnd-p.End) // a reservation is never lowered
		t := topics[p.TP.Topic]
		topics[p.TP.Topic] = Topic{Name: p.Topic, Ends: append(t.Ends, p.End), Gaps: append(t.Gaps, gap),
			FirstNewOffsets: append(t.FirstNewOffsets, p.End+gap)}
		work.Fillers += gap
		plan.LostSeconds = max(plan.LostSeconds, int64(math.Ceil(r.lostTime(p).Seconds())))
	}

	plan.Topics = slices.SortedFunc(maps.Values(topics), func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) })
	plan.WriteSeconds = int64(math.Ceil(work.ByProduce().Seconds()))
	return plan
}
