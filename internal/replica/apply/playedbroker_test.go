package apply

import (
	"context"
	"slices"
	"sync"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
)

// playedBroker keeps its logs in memory, by Kafka's rules for transactions, which kfake does not
// follow. Only its topics are kfake's. It executes an append at once, unless the test decides otherwise.
type playedBroker struct {
	*local

	mu      sync.Mutex // guards what follows, and is held while the test's functions run
	logs    map[playedPartition]*playedLog
	session *playedSession
	sent    []broker.Append // all that were queued
	zombies []broker.Append // what lost connections hold
	asked   int             // calls of StableOffset

	// judge returns pass, lostBefore, lostAfter, zombie or failed (ErrNotSent), or a code to return
	// with. nil passes all.
	judge func(a broker.Append) (outcome, int16)
	// before is called before each append and read, with the name of the method.
	before func(method string)
}

type playedPartition struct {
	topic     string
	partition int32
}

// newPlayedWorld has one group, and a played broker.
func newPlayedWorld(t *testing.T, edit func(*world, *Config)) *world {
	w := &world{}
	w.setUp(t, 1, func(c *Config) {
		w.played = &playedBroker{local: w.local, logs: make(map[playedPartition]*playedLog)}
		if c.Broker = w.played; edit != nil {
			edit(w, c)
		}
	})
	return w
}

// do runs f while nothing else happens on the broker.
func (b *playedBroker) do(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// log returns a partition's log. b.mu is held.
func (b *playedBroker) log(topic string, partition int32) *playedLog {
	key := playedPartition{topic, partition}
	if b.logs[key] == nil {
		b.logs[key] = new(playedLog)
	}
	return b.logs[key]
}

// enter begins a request. The caller unlocks b.mu.
func (b *playedBroker) enter(method, topic string, partition int32) *playedLog {
	b.mu.Lock()
	if b.before != nil {
		b.before(method)
	}
	return b.log(topic, partition)
}

// land executes a request of a lost connection. b.mu is held.
func (b *playedBroker) land(i int) {
	a := b.zombies[i]
	b.zombies = slices.Delete(b.zombies, i, i+1)
	b.log(a.Topic, a.Partition).execute(a)
}

func (b *playedBroker) landAll() {
	for len(b.zombies) > 0 {
		b.land(0)
	}
}

// cut ends the connection. b.mu is held.
func (b *playedBroker) cut() {
	if b.session != nil {
		close(b.session.done)
		b.session = nil
	}
}

// crash restarts the broker without the last n batches of each log. b.mu is held.
func (b *playedBroker) crash(n int) {
	b.cut()
	b.zombies = nil
	for _, l := range b.logs {
		l.lose(n)
	}
}

func (b *playedBroker) batches(topic string, partition int32) (all []kafkawire.Batch) {
	b.do(func() { all = slices.Clone(b.log(topic, partition).batches) })
	return all
}

// attempts returns those of the markers that were queued, in their order.
func (b *playedBroker) attempts() (all []int) {
	b.do(func() {
		for _, a := range b.sent {
			if a.Marker != nil {
				all = append(all, int(a.Marker.CoordinatorEpoch%8))
			}
		}
	})
	return all
}

// markersMeet gives the next markers these outcomes.
func (b *playedBroker) markersMeet(outcomes ...outcome) {
	b.do(func() {
		b.judge = func(a broker.Append) (f outcome, code int16) {
			if a.Marker != nil && len(outcomes) > 0 {
				f, outcomes = outcomes[0], outcomes[1:]
			}
			return f, 0
		}
	})
}

func (b *playedBroker) LogEnd(_ context.Context, topic string, partition int32) (start, end int64, err error) {
	l := b.enter("LogEnd", topic, partition)
	defer b.mu.Unlock()
	return l.start, l.end, nil
}

func (b *playedBroker) LogEnds(ctx context.Context, topic string, partitions int32) (starts, ends map[int32]int64, err error) {
	starts, ends = make(map[int32]int64), make(map[int32]int64)
	for n := range partitions {
		starts[n], ends[n], _ = b.LogEnd(ctx, topic, n)
	}
	return starts, ends, nil
}

func (b *playedBroker) StableOffset(_ context.Context, topic string, partition int32) (int64, error) {
	l := b.enter("StableOffset", topic, partition)
	defer b.mu.Unlock()
	b.asked++
	return l.stable(), nil
}

func (b *playedBroker) LastBatch(_ context.Context, topic string, partition int32, end int64) ([]byte, error) {
	l := b.enter("LastBatch", topic, partition)
	defer b.mu.Unlock()
	if raw := l.read(end-1, end); raw != nil {
		return raw, nil
	}
	return nil, broker.ErrNoBatch
}

func (b *playedBroker) Range(_ context.Context, topic string, partition int32, from, to int64, _ int32) ([]byte, int64, error) {
	l := b.enter("Range", topic, partition)
	defer b.mu.Unlock()
	if from < l.start {
		return nil, l.start, broker.ErrNoBatch
	}
	return l.read(from, to), l.start, nil
}

func (b *playedBroker) DeleteRecords(_ context.Context, topic string, partition int32, offset int64) (int64, error) {
	l := b.enter("DeleteRecords", topic, partition)
	defer b.mu.Unlock()
	l.start = max(l.start, min(offset, l.end))
	return l.start, nil
}

func (b *playedBroker) DeleteTopic(ctx context.Context, name string) error {
	b.do(func() {
		for key := range b.logs {
			if key.topic == name {
				delete(b.logs, key)
			}
		}
	})
	return b.local.DeleteTopic(ctx, name)
}

func (b *playedBroker) Session(context.Context) (Session, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.session == nil {
		b.session = &playedSession{b: b, done: make(chan struct{})}
	}
	return b.session, nil
}

type playedSession struct {
	b         *playedBroker
	done      chan struct{}
	lingering []func() // guarded by b.mu
}

func (s *playedSession) Fences() bool          { return true }
func (s *playedSession) Done() <-chan struct{} { return s.done }

func (s *playedSession) Hurry() { s.b.do(s.sendLingering) }

func (s *playedSession) sendLingering() {
	for _, send := range s.lingering {
		send()
	}
	s.lingering = nil
}

// Append responds before it returns, which a lane bears.
func (s *playedSession) Append(a broker.Append, done func(broker.Result)) {
	b := s.b
	b.enter("Append", a.Topic, a.Partition)
	defer b.mu.Unlock()
	b.sent = append(b.sent, a)
	if s.lingering = append(s.lingering, func() { s.execute(a, done) }); !a.MayWait {
		s.sendLingering()
	}
}

func (s *playedSession) execute(a broker.Append, done func(broker.Result)) {
	b, f, code := s.b, pass, int16(0)
	if watch.Closed(s.done) {
		done(broker.Result{Err: broker.ErrNotSent})
		return
	}
	if b.judge != nil {
		f, code = b.judge(a)
	}
	lost := broker.ErrConnLost
	switch l := b.log(a.Topic, a.Partition); {
	case code != 0:
		done(broker.Result{BaseOffset: -1, Code: code})
		return
	case f == pass:
		done(l.execute(a))
		return
	case f == lostAfter:
		l.execute(a)
	case f == zombie:
		b.zombies = append(b.zombies, a)
	case f == failed:
		lost = broker.ErrNotSent
	}
	done(broker.Result{Err: lost})
	b.cut()
}

// inTransaction returns the command for a batch of a transaction whose client has sent so many records.
func inTransaction(tp fsm.TP, t partlog.Transaction, before int32, b kafkawire.Batch) fsm.Command {
	b = wiretest.WithProducer(b, fsm.ClientProducerBase+int64(t.Number), 0, before)
	kafkawire.MarkTransactional(b)
	return fsm.AppendInTransactionCommand(tp, t, b)
}
