package restore

import (
	"context"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/semaphore"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/throttle"
)

const (
	// maxInFlightBytes limits the unacknowledged bytes. Each batch counts as at least minBatchBytes.
	maxInFlightBytes = 8 << 20
	minBatchBytes    = 1 << 10
	// A broker works on one request of a connection at a time, so the partitions are spread over several.
	connections = 4
)

// pipeline sends appends to the broker without waiting for each. The broker checks producer sequences, so after a failure no
// later batch is appended, and the restore resumes from the log ends.
type pipeline struct {
	appenders []*broker.Appender
	sessions  []*broker.Session // each partition always uses the same session
	gate      *throttle.Gate
	inFlight  *semaphore.Weighted

	mu  sync.Mutex
	err error // the first failed append
}

func newPipeline(gate *throttle.Gate) *pipeline {
	return &pipeline{gate: gate, inFlight: semaphore.NewWeighted(maxInFlightBytes)}
}

func (p *pipeline) connect(ctx context.Context, b Broker) error {
	for i := range connections {
		p.appenders = append(p.appenders, b.NewAppender())
		s, err := p.appenders[i].Session(ctx)
		if err != nil {
			return err
		}
		p.sessions = append(p.sessions, s)
	}
	return nil
}

func (p *pipeline) close() {
	for _, a := range p.appenders {
		_ = a.Close() // drain reports the errors of appends
	}
}

func (p *pipeline) append(ctx context.Context, session *broker.Session, topic string, partition int32, it partlog.Item) error {
	if err := p.gate.Take(ctx, throttle.Cost(it.Length, int64(it.Count))); err != nil {
		return err
	}
	// The broker parses every record, so each offset counts as at least one byte.
	size := min(int64(max(it.Length, int(it.Count), minBatchBytes)), maxInFlightBytes)
	if !session.Fences() { // this broker would accept a batch after a failed one, so send one at a time
		size = maxInFlightBytes
	}
	if err := p.reserve(ctx, size); err != nil {
		return err
	}
	a := broker.Append{Topic: topic, Partition: partition}
	a.Head, a.Body = it.Wire(noTopic)
	session.Append(a, func(r broker.Result) {
		defer p.inFlight.Release(size)
		switch {
		case r.Err != nil:
		case r.Code != 0:
			r.Err = fmt.Errorf("%w %s", kerr.ErrorForCode(r.Code), r.Message)
		case r.BaseOffset != it.Base:
			r.Err = fmt.Errorf("%w: it put the batch at offset %d", errForeignWrite, r.BaseOffset)
		default:
			return
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.err == nil {
			p.err = fmt.Errorf("write offset %d of %s/%d to the broker: %w", it.Base, topic, partition, r.Err)
		}
	})
	return nil
}

// reserve waits until size more bytes may be in flight. It returns an error if an earlier append has failed.
func (p *pipeline) reserve(ctx context.Context, size int64) error {
	if err := p.inFlight.Acquire(ctx, size); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// drain waits until the broker has acknowledged every append. The pipeline cannot be used afterwards.
func (p *pipeline) drain(ctx context.Context) error { return p.reserve(ctx, maxInFlightBytes) }
