package repair

import (
	"cmp"
	"slices"
	"time"

	"lockstep/internal/replica/copytime"
)

// PartitionCopy is one partition that is being copied from a peer.
type PartitionCopy struct {
	Topic     string    `json:"topic"`            // the topic's name
	TopicID   uint64    `json:"topic_id"`         // Lockstep's topic number, not Kafka's UUID
	Partition int32     `json:"partition"`        // the partition's number
	Peer      int32     `json:"peer"`             // the source node, or -1 while the copy waits
	From      int64     `json:"from"`             // the first offset of the copy
	At        int64     `json:"at"`               // the offset that the copy has reached
	To        int64     `json:"to"`               // the offset at which the copy ends
	Bytes     int64     `json:"bytes"`            // bytes received so far
	Started   time.Time `json:"started"`          // when the copy began
	Reason    string    `json:"reason,omitempty"` // why the copy waits
}

// CopyProgress is the progress of all copies to this node's broker.
type CopyProgress struct {
	Partitions     []PartitionCopy `json:"partitions,omitempty"` // ordered by topic and partition
	Percent        float64         `json:"percent"`              // of all offsets to copy since the fetcher was last idle
	BytesPerSecond float64         `json:"bytes_per_second"`     // over the last 10 s
	Left           time.Duration   `json:"left"`                 // with the comparisons of keys; -1 if unknown
	TotalBytes     int64           `json:"total_bytes"`          // received since the start of the process
	Work           copytime.Work   `json:"-"`                    // remaining; offsets without a record count as fillers for both destinations
}

// Progress reports on the copies to this node's broker. Any goroutine may call it.
func (f *Fetcher) Progress() CopyProgress { return f.progress(time.Now()) }

func (f *Fetcher) progress(now time.Time) CopyProgress {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := CopyProgress{Percent: 100, BytesPerSecond: f.byteRate.PerSecond(now), TotalBytes: f.total}
	done := f.ended
	all := f.ended
	for tp, r := range f.runs {
		p.Partitions = append(p.Partitions, r.shown)
		done += r.offsetsBelow(r.shown.At)
		p.Work = p.Work.Plus(r.work(f.logStarts[tp]))
		all += r.offsetsBelow(r.shown.To)
	}
	for tp, c := range f.comparing.copies.running {
		if f.runs[tp] == nil {
			p.Partitions = append(p.Partitions, c.shown)
		}
	}
	slices.SortFunc(p.Partitions, func(a, b PartitionCopy) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	if all > 0 {
		p.Percent = 100 * float64(done) / float64(all)
	}
	if done < all {
		p.Left = f.timeLeft(now)
	}
	if len(p.Partitions) > 0 && p.Left >= 0 {
		p.Left += f.comparisonTimeLeft(now) // it is -1 only if no copy runs
	}
	return p
}

// offsetsBelow counts the offsets that the copy writes below the given offset. The caller holds mu.
func (r *copyRun) offsetsBelow(offset int64) int64 {
	if r.files != nil {
		return max(offset-max(r.shown.From, r.logStart), 0)
	}
	return offset - r.shown.From
}

// Only the goroutine of a copyRun calls the methods below. Other goroutines read shown.

func (r *copyRun) register(from int64) {
	compacted := !r.local && r.p.Gaps().Anywhere

	r.fetcher.mu.Lock()
	defer r.fetcher.mu.Unlock()
	r.shown = PartitionCopy{Topic: r.p.Topic(), TopicID: r.p.TP().Topic, Partition: r.p.TP().Partition, Peer: -1,
		From: from, At: from, To: r.want.NextOffset, Started: time.Now()}
	r.logStart = r.want.LogStart
	r.committed = committedSample(r.want)
	r.compacted = compacted
	r.fetcher.runs[r.p.TP()] = r
}

func (r *copyRun) unregister() {
	r.fetcher.mu.Lock()
	defer r.fetcher.mu.Unlock()
	if r.fetcher.runs[r.p.TP()] == r {
		delete(r.fetcher.runs, r.p.TP())
		r.fetcher.ended += r.offsetsBelow(r.shown.At)
		if r.compacted && r.files != nil {
			r.fetcher.comparing.copies.staged[r.p.TP()] = r.comparedSize(r.fetcher.logStarts[r.p.TP()])
		}
	}
	if len(r.fetcher.runs) == 0 {
		r.fetcher.ended = 0
		r.fetcher.read = sample{}
		clear(r.fetcher.comparing.copies.staged)
	}
}

func (r *copyRun) showPeer(node int32, reason string) {
	r.fetcher.mu.Lock()
	defer r.fetcher.mu.Unlock()
	r.shown.Peer = node
	r.shown.Reason = reason
}

func (r *copyRun) showBytes(n int) {
	r.fetcher.mu.Lock()
	defer r.fetcher.mu.Unlock()
	r.shown.Bytes += int64(n)
	r.fetcher.total += int64(n)
	r.fetcher.byteRate.Add(time.Now(), int64(n))
}

func (r *copyRun) showSample(s sample) {
	r.fetcher.mu.Lock()
	defer r.fetcher.mu.Unlock()
	r.read.add(s)
	if !r.compacted || r.files == nil {
		r.fetcher.read.add(s)
	}
}

func (r *copyRun) showAt(offset, cost int64) {
	r.fetcher.mu.Lock()
	defer r.fetcher.mu.Unlock()
	r.fetcher.costRate.Add(time.Now(), cost)
	r.shown.At = offset
}
