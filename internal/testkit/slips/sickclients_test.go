package slips

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// sickTick is how often a record is sent to each partition, and the round looks at the cluster.
	sickTick = 500 * time.Millisecond
	// producerTimeout is request.timeout.ms of Kafka's producer.
	producerTimeout = 30 * time.Second
)

// producers send each record on a connection of its own. So a pause is the cluster's, and not that of a client which waits
// for a node that has gone.
type producers struct {
	busy   bool
	newest map[partition]time.Time // when the newest acknowledged record was sent

	mu    sync.Mutex // guards acked
	acked offsets    // not yet noted in the records
}

func (p *producers) servedSince(t time.Time) bool {
	return !slices.ContainsFunc(plain.all(), func(part partition) bool { return p.newest[part].Before(t) })
}

// wait reports whether a condition came true in time. Clients write meanwhile, and no node may end by itself.
func (r *sickRound) wait(limit time.Duration, done func() bool) bool {
	for end := time.Now().Add(limit); !done(); r.noteAcknowledged() {
		if !time.Now().Before(end) {
			return false
		}

		if r.producers.busy {
			for _, p := range plain.all() {
				r.send(p, false)
			}
		}
		<-time.After(min(sickTick, time.Until(end)))

		for _, m := range r.running() {
			if err := m.node.Err(); err != nil {
				r.fail("no exit", "node %s ends: %v", m, err)
			}
		}
	}
	return true
}

// namedLeader returns the leader of a partition as some node tells its clients, or nil.
func (r *sickRound) namedLeader(p partition) *machine {
	t := oneOf(r.rnd, r.responsive()...).node.Monitor().View().Topics.Named(p.topic)
	if t == nil || t.Partitions[p.number].Leader < 1 {
		return nil
	}
	return r.machines[t.Partitions[p.number].Leader-1]
}

// send sends a new record once, and does not wait for the response.
func (r *sickRound) send(p partition, compressed bool) {
	m := r.namedLeader(p)
	if !slices.Contains(r.responsive(), m) {
		return
	}

	rec := r.newRecord(p, 100)
	rec.compressed = compressed
	req := rec.request(producerTimeout)
	go func() {
		c, err := m.host.Dial(context.Background(), m.address(kafkaPort))
		if err != nil {
			return
		}
		defer c.Close()

		resp := req.ResponseKind().(*kmsg.ProduceResponse)
		body, err := roundTrip(c, req, producerTimeout)
		if err != nil || resp.ReadFrom(body) != nil || resp.Topics[0].Partitions[0].ErrorCode != 0 {
			return
		}

		offset := resp.Topics[0].Partitions[0].BaseOffset
		r.readers.acknowledged(m, p, placed{rec.number, offset})
		r.producers.mu.Lock()
		defer r.producers.mu.Unlock()
		r.producers.acked[rec] = offset
	}()
}

func (r *sickRound) noteAcknowledged() {
	r.checkReads()
	p := &r.producers
	p.mu.Lock()
	defer p.mu.Unlock()

	for rec, offset := range p.acked {
		rec.acknowledged, rec.offset = true, offset
		r.counts.Acknowledged++
		if rec.sent.After(p.newest[rec.partition]) {
			p.newest[rec.partition] = rec.sent
		}
	}
	clear(p.acked)
}
