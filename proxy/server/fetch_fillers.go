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

func (f *fetchState) readsNoEmptyBatch() bool { return f.r.Version <= lastFetchOfKafkaGo && !f.r.Java }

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
			if next := f.removeFillers(p); len(p.RecordBatches) == 0 && next > asked.offset {
				f.r.c.srv.slots.gaps.extend(f.gapStartOf(asked), next)
			}
		}
	}
}

// removeFillers applies kafkawire.WithoutFillers to a partition.
func (f *fetchState) removeFillers(p *kmsg.FetchResponseTopicPartition) (next int64) {
	end := kafkawire.LogEnd{Offset: f.readable(ends{p.LastStableOffset, p.HighWatermark}), NoEmptyBatch: f.readsNoEmptyBatch()}
	_, library := f.r.Producer.Get()
	end.NeedsMarker = library == client.Librdkafka
	if end.Offset < 0 { // a broker without transactions may name no stable offset
		end.Offset = p.HighWatermark
	}
	p.RecordBatches, next = kafkawire.WithoutFillers(p.RecordBatches, end)
	return next
}

// skipKnownGaps moves the partitions' offsets past the fillers that earlier requests have read.
func (f *fetchState) skipKnownGaps() {
	for i := range f.parts {
		if p := &f.parts[i]; p.served() && f.mayHaveFillers(p) {
			end := f.r.c.srv.slots.gaps.endOf(f.gapStartOf(p))
			p.offset, p.skipped = end, end-p.offset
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

func (f *fetchState) gapStartOf(p *fetchPart) gapStart {
	return gapStart{p.topic.Name, p.topic.At(p.partition), p.offset - p.skipped, f.req.ReadCommitted, f.readsNoEmptyBatch()}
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
		t, n := v.Topics[g.topic], g.partition.Partition
		return !t.Has(n) || t.ID != g.partition.Topic || !v.Leads(t, n) && !slices.Contains(t.Partitions[n].ISR, v.Self)
	})
}
