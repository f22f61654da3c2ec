package apply

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
	"lockstep/kafkawire"
)

// peerBroker copies from a peer whose broker holds everything.
type peerBroker struct {
	fetcher // nil: no other method is called
	w       *world
	mu      sync.Mutex
	gate    chan struct{} // each pushed batch takes a token; nil: no gate
	fail    int           // calls of Fill that fail after a batch
	got     []string      // requested ranges
}

func (p *peerBroker) BeginReplay(repair.CopyTarget, int64, *fsm.Partition) *repair.Replay { return nil }

func (p *peerBroker) CompareLog(context.Context, *repair.Scrubber, repair.ScrubTarget) error {
	return nil
}

func (p *peerBroker) ForgetLogStart(fsm.TP) {}

func (p *peerBroker) StartsAboveZero(fsm.TP) bool { return false }

// Its peer has everything, so nothing is salvaged.
func (p *peerBroker) Examine(context.Context, repair.ScrubTarget, repair.Cause) {}
func (p *peerBroker) FirstRecord(context.Context, repair.Partition, int64, int64) (int64, bool, error) {
	return 0, false, nil
}

func (p *peerBroker) Salvage(fsm.TP) *repair.Salvage { return nil }

func (p *peerBroker) RestoreLogStart(_ context.Context, _ repair.Partition, _, start, _ int64) (int64, error) {
	return start, nil
}

func (p *peerBroker) Fill(ctx context.Context, part repair.CopyTarget, from int64, last kafkawire.Batch, want *fsm.Partition, push func(int64, kafkawire.Batch) error) error {
	tp := part.TP()
	p.mu.Lock()
	p.got = append(p.got, fmt.Sprintf("%s [%d,%d)", tp, from, want.NextOffset))
	gate := p.gate
	fail := p.fail > 0
	p.fail--
	p.mu.Unlock()
	p.w.mu.Lock()
	all := slices.Clone(p.w.want[tp])
	p.w.mu.Unlock()
	for _, it := range all {
		if it.End() == from && last != nil {
			if diff := it.Compare(tp.Topic, last, false); diff != "" {
				return repair.Quarantinef("the broker's last batch %s", diff)
			}
		}
		if it.Base < from || it.End() > want.NextOffset {
			continue
		}
		if gate != nil {
			select {
			case <-gate:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		raw := kafkawire.Batch(it.WireBytes(tp.Topic))
		raw[7], raw[6] = byte(it.Base), byte(it.Base>>8) // the base offset, as a broker has it, below 65536
		if err := push(it.Base, raw); err != nil {
			return err
		}
		if fail {
			return errors.New("the peer went away")
		}
	}
	return nil
}

func (p *peerBroker) ranges() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.got)
}
