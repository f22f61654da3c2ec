package transactions

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
	"lockstep/internal/raft/raftnode"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// AppendInTransaction implements proxy.Transactions.
func (c *Transactions) AppendInTransaction(ctx context.Context, in proxy.ProduceTransaction, topic *proxy.Topic, partition int32, batch kafkawire.Part, deadline time.Time, done func(proxy.AppendResult)) {
	tp := fsm.TP{Topic: topic.ID, Partition: partition}
	g := c.view.GroupOf(tp.Topic, tp.Partition)
	client := batch.Batch.Sender()
	from := sender{txnids.ProducerEpoch{Producer: client.ID, Epoch: client.Epoch}, tp}
	sequence := client.Sequence
	var t partlog.Transaction
	var code int16
	switch {
	case g == nil:
		code = kerr.UnknownTopicOrPartition.Code
	case g.Leading.Get() == nil:
		code = kerr.NotLeaderForPartition.Code
	default:
		t, code = c.find(ctx, g, in, from, deadline)
	}
	message := refusals[code]
	if code == kerr.NotEnoughReplicas.Code {
		c.putOff.note(from, sequence)
	}
	if code == 0 && c.putOff.overtakes(from, sequence, func() bool { return knows(g, from) }) {
		code = kerr.NotEnoughReplicas.Code
		message = "an earlier batch of the producer must be sent again first"
	}
	if code != 0 {
		go done(proxy.AppendResult{Code: code, Message: message, BaseOffset: -1, LogStartOffset: -1})
		return
	}

	d := c.delayFor(g.ID, in.ID, tp, deadline)
	size := int64(len(batch.Batch))
	c.requests.AppendIn(t, topic, partition, batch, deadline, func(r proxy.AppendResult) {
		if r.Code == 0 {
			c.throttled.after(d, size, func() { done(r) })
			return
		}

		// Only the coordinator can say whether the producer is fenced, or in its next transaction.
		if r.Code == kerr.InvalidTxnState.Code && hasEnded(g, tp, t) {
			r.Code = kerr.NotEnoughReplicas.Code
			r.Message = "the transaction ended while the batch was under way"
		}
		if r.Code == kerr.NotEnoughReplicas.Code {
			c.putOff.note(from, sequence)
		}
		done(r)
	})
}

func knows(g *raftnode.Group, s sender) (known bool) {
	g.Read(func(state *fsm.Group) {
		known = state.Partitions[s.tp] != nil && state.Partitions[s.tp].KnowsProducer(s.Producer)
	})
	return known
}

var refusals = map[int16]string{
	kerr.InvalidProducerEpoch.Code:     "the transaction has timed out, or another producer has this transactional id now",
	kerr.InvalidProducerIDMapping.Code: "the transactional id is unknown, or has another producer id",
	kerr.InvalidTxnState.Code:          "the producer has no open transaction with this partition",
	kerr.NotEnoughReplicas.Code:        "the transaction coordinator could not be asked about the batch",
}

func hasEnded(g *raftnode.Group, tp fsm.TP, t partlog.Transaction) (ended bool) {
	g.Read(func(s *fsm.Group) { ended = s.Partitions[tp] != nil && s.Partitions[tp].HasEnded(t) })
	return ended
}
