package apply

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// inTurn is a broker and a peer that serve only the partitions below a number.
type inTurn struct {
	Broker
	connects, copies watch.Index
	topic            atomic.Pointer[broker.TopicInfo]
}

// CreateTopic spares kfake a thousand directories: the played broker has the logs.
func (b *inTurn) CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (broker.TopicInfo, error) {
	info, err := b.Broker.CreateTopic(ctx, name, 1, config)
	if err == nil {
		info.Partitions = partitions
		b.topic.Store(&info)
	}
	return info, err
}

func (b *inTurn) Topic(ctx context.Context, name string) (broker.TopicInfo, error) {
	if info := b.topic.Load(); info != nil {
		return *info, nil
	}
	return b.Broker.Topic(ctx, name)
}

func (b *inTurn) LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error) {
	if _, err := b.connects.Wait(ctx, uint64(partition)+1); err != nil {
		return 0, 0, err
	}
	return b.Broker.LogEnd(ctx, topic, partition)
}

type peerInTurn struct {
	*peerBroker
	turn *inTurn
}

func (p peerInTurn) Fill(ctx context.Context, part repair.CopyTarget, from int64, last kafkawire.Batch, want *fsm.Partition, push func(int64, kafkawire.Batch) error) error {
	if _, err := p.turn.copies.Wait(ctx, uint64(part.TP().Partition)+1); err != nil {
		return err
	}
	return p.peerBroker.Fill(ctx, part, from, last, want, push)
}

// newWideWorld has one topic, little memory, and a broker that serves no partition yet.
func newWideWorld(t *testing.T, partitions int) (*world, *inTurn) {
	turn := new(inTurn)
	w := newPlayedWorld(t, func(w *world, c *Config) {
		turn.Broker, w.peer = c.Broker, peerInTurn{&peerBroker{w: w}, turn}
		c.Broker, c.GroupBytes, c.Logger = turn, 64<<10, hclog.NewNullLogger()
	})

	numbers := make([]int32, partitions)
	for i := range numbers {
		numbers[i] = int32(i)
	}
	w.open(1, 1, "a", numbers...)
	w.await("the topic is created", func() bool { return turn.topic.Load() != nil })
	return w, turn
}

// sendToAll commits 3,000 batches, thirty in each entry, and returns their size.
func (w *world) sendToAll() (bytes int64) {
	for first := 0; first < 3000; first += 30 {
		var cmds []fsm.Command
		for i := first; i < first+30; i++ {
			batch := makeBatch(1, 400, byte(i))
			cmds = append(cmds, fsm.AppendCommand(fsm.TP{Topic: 1, Partition: int32(i % len(w.groups))}, batch))
			bytes += int64(len(batch))
		}
		w.commit(1, cmds...)
	}
	w.dealt(1)
	return bytes
}

// Each lane begins only when the one before it has ended. So all the later ones are stuck meanwhile.
func TestCatchUpReadsWhatWasMissed(t *testing.T) {
	for _, partitions := range []int{3, 1000} {
		for _, after := range []string{"reconnecting", "a restart", "copies"} {
			t.Run(fmt.Sprintf("%d partitions after %s", partitions, after), func(t *testing.T) {
				w, turn := newWideWorld(t, partitions)
				next, most := &turn.connects, 1.0
				if after == "copies" {
					w.sendToAll()
					w.logs[1].SetCheckpoint(w.heads[1].Index, w.heads[1].Encode())
					w.restart()
					turn.connects.Set(uint64(partitions))
					next = &turn.copies
				}

				missed := w.sendToAll()
				if queued := w.applier.Status(1).QueuedBytes; queued > 2*w.cfg.GroupBytes {
					t.Errorf("the lanes hold %d bytes, and the limit is %d", queued, w.cfg.GroupBytes)
				}

				w.logs[1].read.Store(0)
				if after == "a restart" {
					w.restart()
					most = 2.1 // the feeder reads the entries too
				}
				for n := range partitions {
					next.Set(uint64(n) + 1)
					tp := fsm.TP{Topic: 1, Partition: int32(n)}
					if err := w.visible(tp, w.end(tp)); err != nil {
						t.Fatal(err)
					}
				}
				w.settled()

				ratio := float64(w.logs[1].read.Load()) / float64(missed)
				t.Logf("bytes read over bytes missed: %.2f", ratio)
				if ratio > most {
					t.Errorf("want at most %.1f", most)
				}
			})
		}
	}
}

func TestStuckLaneHoldsUpNoOtherCatchUp(t *testing.T) {
	w, turn := newWideWorld(t, 3)
	w.played.do(func() {
		w.played.judge = func(a broker.Append) (outcome, int16) {
			if a.Partition == tpA.Partition {
				return pass, kerr.NotLeaderForPartition.Code
			}
			return pass, 0
		}
	})
	w.sendToAll()
	turn.connects.Set(3)

	for _, tp := range []fsm.TP{tpB, tpC} {
		if err := w.visible(tp, w.end(tp)); err != nil {
			t.Fatal(err)
		}
	}
	w.await("only the stuck lane lags", func() bool { return w.applier.Status(1).LagSum == 100 })
	if got := w.applier.Status(1).BrokerApplied; got > 1 {
		t.Errorf("the broker counts as having entry %d", got)
	}

	w.played.do(func() { w.played.judge = nil })
	w.settled()
}
