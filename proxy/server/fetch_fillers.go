package server

import (
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
)

// Clients never see a filler (kafkawire/withoutfillers.go). A broker responds from one segment and up to a size, so its response
// for a partition may have nothing else. The client then gets no records, and asks for the same offset again. The node notes where
// those fillers ended, and the next Fetch for that offset continues there, on whichever connection it arrives.
//
// A Fetch thus costs one read at the broker, and no filler is read twice, so neither a quota nor a short timeout stops a consumer.
// An empty batch would let the client keep this progress itself, but several clients cannot read one.

// lastFetchOfKafkaGo is the newest version that the Reader of segmentio/kafka-go sends. It names no software, and after an empty
// batch it reads the whole log again.
const lastFetchOfKafkaGo = 10

func (r *request) readsNoEmptyBatch() bool { return r.Version <= lastFetchOfKafkaGo && !r.Java }

// mayHaveFillers reports whether the local broker's log of a partition may have fillers: batches that only use up
// offsets. Copies of compacted logs do, and copies of logs that were adopted with transactions. Other logs have them only
// below their log start offset, or in a committed gap.
//
// The settings may lag behind the state machine, and a gap may arrive during a long poll. Reserved offsets therefore count by themselves.
func (r *request) mayHaveFillers(p *fetchPart) bool {
	return p.reserved.End > 0 || p.topic != nil && r.Settings.MayHaveFillers(p.topic)
}

// mayHaveFillers skips the lookup if no topic of the request had fillers when it arrived. p may be nil.
func (f *fetchState) mayHaveFillers(p *fetchPart) bool {
	return f.compacted && p != nil && f.r.mayHaveFillers(p)
}

// hideFillers removes the fillers from the broker's response, and notes the gap of each partition that is left without records.
func (f *fetchState) hideFillers(resp *kmsg.FetchResponse) {
	if !f.compacted {
		return
	}

	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			asked := f.find(t.Topic, p.Partition)
			if !f.mayHaveFillers(asked) {
				continue
			}
			if asked.awaitsGap() {
				asked.showAsEnd(p)
				continue
			}
			next := f.removeFillers(p)
			if len(p.RecordBatches) == 0 && next > asked.offset {
				f.r.c.srv.slots.gaps.extend(f.r.gapStartOf(f.req.ReadCommitted, asked), next)
			}
		}
	}
}

// removeFillers applies kafkawire.WithoutFillers to a partition.
func (f *fetchState) removeFillers(p *kmsg.FetchResponseTopicPartition) (next int64) {
	e := ends{p.LastStableOffset, p.HighWatermark}
	end := kafkawire.LogEnd{Offset: e.readable(f.req.ReadCommitted), NoEmptyBatch: f.r.readsNoEmptyBatch()}
	_, library := f.r.Producer.Get()
	end.NeedsMarker = library == client.Librdkafka
	if end.Offset < 0 { // a broker without transactions may name no stable offset
		end.Offset = p.HighWatermark
	}
	p.RecordBatches, next = kafkawire.WithoutFillers(p.RecordBatches, end)
	return next
}

// skipKnownGaps moves the partitions' offsets past the fillers that earlier requests have read.
func skipKnownGaps(r *request, readCommitted bool, parts fetchParts) {
	for i := range parts {
		p := &parts[i]
		if p.served() && r.mayHaveFillers(p) {
			p.moveTo(r.c.srv.slots.gaps.endOf(r.gapStartOf(readCommitted, p)))
		}
	}
}

// gapStart is an offset that clients ask for.
type gapStart struct {
	topic     string
	partition proxy.TopicPartition
	offset    int64

	// The last filler of a log is shown to some clients, and must not be skipped for them. These fields decide which filler that
	// is, and whether it is shown.
	readCommitted, noEmptyBatch bool
}

func (r *request) gapStartOf(readCommitted bool, p *fetchPart) gapStart {
	return gapStart{
		topic:         p.topic.Name,
		partition:     p.topic.At(p.partition),
		offset:        p.offset - p.skipped,
		readCommitted: readCommitted,
		noEmptyBatch:  r.readsNoEmptyBatch(),
	}
}

// knownGaps are ranges of offsets in which the local broker has nothing to show. Forgetting one only costs reading it again.
type knownGaps struct {
	mu   sync.RWMutex
	ends map[gapStart]int64
}

// maxKnownGaps limits their memory to about 2 MiB.
const maxKnownGaps = 16384

// endOf returns the offset at which to read: the end of the gap, or its start if none is known.
func (k *knownGaps) endOf(start gapStart) int64 {
	k.mu.RLock()
	defer k.mu.RUnlock()
	if end, known := k.ends[start]; known {
		return end
	}
	return start.offset
}

// extend notes that a gap reaches at least to end. It makes room by dropping an arbitrary gap, which is seldom one in use.
func (k *knownGaps) extend(start gapStart, end int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ends == nil {
		k.ends = make(map[gapStart]int64)
	}
	k.ends[start] = max(k.ends[start], end)

	for other := range k.ends {
		if len(k.ends) <= maxKnownGaps {
			break
		}
		if other != start {
			delete(k.ends, other)
		}
	}
}

// forgetUntrusted drops the gaps of deleted topics, and of local replicas that are not in sync. Such a replica may be quarantined,
// and its rebuild may put records into a gap.
func (k *knownGaps) forgetUntrusted(v *proxy.View) {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.ends, func(g gapStart, _ int64) bool {
		t := v.Topics.Named(g.topic)
		n := g.partition.Partition
		if !t.Has(n) || t.ID != g.partition.Topic {
			return true
		}
		return !v.Leads(t, n) && !slices.Contains(t.Partitions[n].ISR, v.Self)
	})
}
