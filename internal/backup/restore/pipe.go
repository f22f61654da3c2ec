package restore

import (
	"context"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/semaphore"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
)

const (
	// pipeBytes may be on their way to the broker. Each item counts for at least itemBytes.
	pipeBytes = 8 << 20
	itemBytes = 1 << 10
)

// pipe appends to the broker without waiting for each answer. A broker takes the copier's batches only in
// their order, so after a failure the restore goes on from the log ends.
type pipe struct {
	session *broker.Session
	room    *semaphore.Weighted

	mu  sync.Mutex
	err error // the first
}

func newPipe(s *broker.Session) *pipe {
	return &pipe{session: s, room: semaphore.NewWeighted(pipeBytes)}
}

func (p *pipe) append(ctx context.Context, topic string, partition int32, it partlog.Item) error {
	// A broker reads every record, so an offset counts as a byte.
	size := min(int64(max(it.Length, int(it.Count), itemBytes)), pipeBytes)
	if !p.session.Fences() {
		size = pipeBytes
	}
	if err := p.wait(ctx, size); err != nil {
		return err
	}
	a := broker.Append{Topic: topic, Partition: partition}
	a.Head, a.Body = it.Wire(noTopic)
	p.session.Append(a, func(r broker.Result) {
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

// wait takes room, unless an append has failed.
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
