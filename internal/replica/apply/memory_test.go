package apply

import (
	"context"
	"sync"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/repair"
	"lockstep/internal/testkit/liveheap"
	"lockstep/kafkawire"
)

// sendOneEach commits one batch to each partition.
func (w *world) sendOneEach(size int) {
	for _, tp := range w.partitions() {
		w.commit(1, w.appendCmd(tp, 1, size))
	}
}

// A lane reads its broker's last batch whenever it connects: after a restart, and after a load of segment files.
func TestLanesDoNotKeepTheirLastBatch(t *testing.T) {
	const partitions, size = 40, 256 << 10
	w, turn := newWideWorld(t, partitions)
	turn.connects.Set(partitions)
	w.sendOneEach(size)
	w.settled()
	w.logs[1].SetCheckpoint(w.heads[1].Index, w.heads[1].Encode())

	held := liveheap.Of(func() any {
		w.restart()
		w.settled()
		return w
	})
	t.Logf("%d bytes for each partition", held/partitions)
	if held > partitions*size/8 {
		t.Errorf("%d partitions take %d bytes more after a restart", partitions, held)
	}
}

// oneSlot is a peer that copies one partition at a time, and notes the most memory that the lanes had after a copy.
type oneSlot struct {
	peerInTurn
	mu   sync.Mutex
	most int64
}

func (p *oneSlot) Fill(ctx context.Context, part repair.CopyTarget, from int64, last kafkawire.Batch, want *fsm.Partition, push func(int64, kafkawire.Batch) error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	err := p.peerInTurn.Fill(ctx, part, from, last, want, push)
	p.most = max(p.most, part.(repairLane).l.f.load.Memory())
	return err
}

// lateSession responds later than a peer does. It has one batch of each partition, so their order does not matter.
type lateSession struct{ Session }

func (s lateSession) Append(a broker.Append, done func(broker.Result)) {
	s.Session.Append(a, func(r broker.Result) { time.AfterFunc(20*time.Millisecond, func() { done(r) }) })
}

// The copy of a small partition ends before the broker has its batch. Each would leave that batch in memory.
func TestCopiesOfManyPartitionsStayWithinTheGroupsMemory(t *testing.T) {
	const partitions, size = 40, 16 << 10
	w, turn := newWideWorld(t, partitions)
	w.stop()
	w.sendOneEach(size)
	w.logs[1].SetCheckpoint(w.heads[1].Index, w.heads[1].Encode())

	peer := &oneSlot{peerInTurn: peerInTurn{&peerBroker{w: w}, turn}}
	w.peer = peer
	w.cfg.CopySession = func(ctx context.Context, _ int) (Session, error) {
		s, err := turn.Session(ctx)
		return lateSession{s}, err
	}
	turn.connects.Set(partitions)
	turn.copies.Set(partitions)
	w.start()
	w.settled()

	peer.mu.Lock()
	defer peer.mu.Unlock()
	if limit := w.cfg.GroupBytes + 2*size; peer.most > limit {
		t.Errorf("the lanes held %d bytes, want at most %d", peer.most, limit)
	}
}
