package server

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
)

// Clients never see a filler (kafkawire/withoutfillers.go). A broker responds from one segment and up to a size, so its response
// for a partition may have nothing else. The client would ask for the same offset for ever, so the node reads on behind the fillers.

// gapTimeout bounds how long one Fetch reads through fillers. It ends before clients' timeouts.
const gapTimeout = 5 * time.Second

// lastFetchOfKafkaGo is the newest version that the Reader of segmentio/kafka-go sends. It names no software, and after an empty
// batch it reads the whole log again.
const lastFetchOfKafkaGo = 10

// gap is a partition for which the broker has returned only fillers so far.
type gap struct {
	asked *fetchPart
	shown *kmsg.FetchResponseTopicPartition // its entry in the client's response
	next  int64                             // the offset after those fillers
}

// hideFillers removes the fillers from the broker's response, and returns the partitions that are left without records.
func (f *fetchState) hideFillers(resp *kmsg.FetchResponse) (gaps []*gap) {
	if !f.compacted {
		return nil
	}

	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			asked := f.find(t.Topic, p.Partition)
			if !f.mayHaveFillers(asked) {
				continue
			}
			if next := f.removeFillers(p); len(p.RecordBatches) == 0 && next > asked.offset {
				gaps = append(gaps, &gap{asked, p, next})
			}
		}
	}
	return gaps
}

// removeFillers applies kafkawire.WithoutFillers to a partition.
func (f *fetchState) removeFillers(p *kmsg.FetchResponseTopicPartition) (next int64) {
	end := kafkawire.LogEnd{Offset: f.readable(ends{p.LastStableOffset, p.HighWatermark})}
	if end.Offset < 0 { // a broker without transactions may name no stable offset
		end.Offset = p.HighWatermark
	}
	end.NoEmptyBatch = f.r.Version <= lastFetchOfKafkaGo && !f.r.Java
	p.RecordBatches, next = kafkawire.WithoutFillers(p.RecordBatches, end)
	return next
}

// readBehind gives each partition the first batches after its gap, until the response is full. If the broker fails or the time is
// up, the rest stay without records.
func (f *fetchState) readBehind(gaps []*gap, resp *kmsg.FetchResponse) {
	if len(gaps) == 0 {
		return
	}
	f.r.Memory.Release() // the next responses may need this memory
	ctx, cancel := context.WithTimeout(f.r.Context, gapTimeout)
	defer cancel()

	known := &f.r.c.clientState.fetches.gaps
	known.recall(gaps)
	room := max(int(f.req.MaxBytes), 1) - recordBytes(resp)
	for moved := true; moved && len(gaps) > 0 && room > 0; {
		behind, err := client.AskInternal[*kmsg.FetchResponse](ctx, &f.r.Request, f.requestBehind(gaps, room))
		if err != nil || f.lostSince() {
			break
		}
		var taken int
		taken, moved = f.takeBehind(gaps, behind)
		room -= taken
		gaps = slices.DeleteFunc(gaps, func(g *gap) bool { return len(g.shown.RecordBatches) > 0 })
	}
	known.keep(gaps)
}

// requestBehind returns a Fetch that does not wait, with the client's limits and isolation level.
func (f *fetchState) requestBehind(gaps []*gap, room int) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.MaxBytes = f.version, -1, int32(room)
	if f.req.ReadCommitted {
		req.IsolationLevel = kafkawire.ReadCommitted
	}

	for _, g := range gaps {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != g.asked.name {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: g.asked.name})
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = g.asked.partition, g.next, g.asked.maxBytes
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	return req
}

// takeBehind moves each gap on by the broker's response. It returns the bytes that it has added to the client's response, and
// whether any gap has moved or ended.
func (f *fetchState) takeBehind(gaps []*gap, behind *kmsg.FetchResponse) (taken int, moved bool) {
	open := make(map[partitionKey]*gap, len(gaps))
	for _, g := range gaps {
		open[partitionKey{g.asked.name, g.asked.partition}] = g
	}

	for _, t := range behind.Topics {
		for _, p := range t.Partitions {
			g := open[partitionKey{t.Topic, p.Partition}]
			if g == nil || p.ErrorCode != 0 { // the client meets a lasting error with its next request
				continue
			}
			if next := f.removeFillers(&p); next > g.next {
				g.next, moved = next, true
			}
			if _, _, err := kafkawire.ParseBatch(p.RecordBatches); err == nil {
				// The whole entry is replaced, because its aborted transactions and its ends belong to these records.
				p.RecordBatches = bytes.Clone(p.RecordBatches)
				*g.shown = p
				taken, moved = taken+len(p.RecordBatches), true
			}
		}
	}
	return taken, moved
}

func recordBytes(resp *kmsg.FetchResponse) (n int) {
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			n += len(t.Partitions[i].RecordBatches)
		}
	}
	return n
}

// knownGaps remembers how far a connection's requests have got in gaps whose end they did not reach, so that the next request
// continues there. A gap of any length is then passed in the end.
type knownGaps struct {
	mu      sync.Mutex
	offsets map[proxy.TopicPartition]kafkawire.Offsets
}

// maxKnownGaps bounds the partitions that a connection remembers.
const maxKnownGaps = 4096

func (k *knownGaps) recall(gaps []*gap) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, g := range gaps {
		at := g.asked.topic.At(g.asked.partition)
		if known, ok := k.offsets[at]; ok && known.First == g.asked.offset {
			g.next = max(g.next, known.End)
		}
		delete(k.offsets, at)
	}
}

func (k *knownGaps) keep(gaps []*gap) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, g := range gaps {
		if k.offsets == nil || len(k.offsets) >= maxKnownGaps {
			k.offsets = make(map[proxy.TopicPartition]kafkawire.Offsets)
		}
		k.offsets[g.asked.topic.At(g.asked.partition)] = kafkawire.Offsets{First: g.asked.offset, End: g.next}
	}
}
