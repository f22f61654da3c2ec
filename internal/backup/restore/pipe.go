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
	// pipeBytes limits the bytes in flight to the broker. Each batch counts as at least itemBytes.
	pipeBytes = 8 << 20
	itemBytes = 1 << 10
	// A broker works on one request of a connection at a time, so the partitions are spread over several.
	connections = 4
)

// pipe pipelines appends to the broker. The broker checks producer sequences, so after a failure no later batch is appended, and
// the restore resumes from the log ends.
type pipe struct {
	appenders []*broker.Appender
	sessions  []*broker.Session // a partition keeps to one
	gate      *throttle.Gate
	room      *semaphore.Weighted

	mu  sync.Mutex
	err error // the first
}

func newPipe(gate *throttle.Gate) *pipe {
	return &pipe{gate: gate, room: semaphore.NewWeighted(pipeBytes)}
}

func (p *pipe) connect(ctx context.Context, b Broker) error {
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

func (p *pipe) close() {
	for _, a := range p.appenders {
		_ = a.Close() // drain has reported every append
	}
}

func (p *pipe) append(ctx context.Context, session *broker.Session, topic string, partition int32, it partlog.Item) error {
	if err := p.gate.Take(ctx, throttle.Cost(it.Length, int64(it.Count))); err != nil {
		return err
	}
	// A broker reads every record, so an offset counts as a byte.
	size := min(int64(max(it.Length, int(it.Count), itemBytes)), pipeBytes)
	if !session.Fences() {
		size = pipeBytes
	}
	if err := p.wait(ctx, size); err != nil {
		return err
	}
	a := broker.Append{Topic: topic, Partition: partition}
	a.Head, a.Body = it.Wire(noTopic)
	session.Append(a, func(r broker.Result) {
		defer p.room.Release(size)
		switch {
		case r.Err != nil:
		case r.Code != 0:
			r.Err = fmt.Errorf("%w %s", kerr.ErrorForCode(r.Code), r.Message)
		case r.BaseOffset != it.Base:
			r.Err = fmt.Errorf("%w: it put the batch at offset %d", errWrittenTo, r.BaseOffset)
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

// wait reserves size bytes of the pipe, unless an append has failed.
func (p *pipe) wait(ctx context.Context, size int64) error {
	if err := p.room.Acquire(ctx, size); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// drain returns when the broker has everything. Nothing is appended after it.
func (p *pipe) drain(ctx context.Context) error { return p.wait(ctx, pipeBytes) }
