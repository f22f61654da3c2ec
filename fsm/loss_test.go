package fsm

import (
	"bytes"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestCatalogKeepsALossUntilItEnds(t *testing.T) {
	c := withWitness(t)
	topic := c.applyOne(Control(KindCreateTopic, CreateTopic{Name: "t", Partitions: 2, Groups: 1})).Topic
	c.do("", KindTopicOpened, TopicOpened{Topic: topic, Partitions: 2})
	loss := Loss{TP: TP{Topic: topic, Partition: 1}, Node: 1, From: 5, To: 9}
	c.do("feature level 9", KindAcceptLoss, loss)
	c.do("", KindRaiseFeatureLevel, RaiseFeatureLevel{Level: MajorityLevel, Seed: seedA})
	before := mustJSON(c.Catalog.Topics[topic])
	c.do("no such partition", KindAcceptLoss, Loss{TP: TP{Topic: topic, Partition: 2}, Node: 1})
	c.do("no broker", KindAcceptLoss, Loss{TP: loss.TP, Node: 3})
	c.do("not a valid range", KindAcceptLoss, Loss{TP: loss.TP, Node: 1, From: 2, To: 1})
	c.do("", KindAcceptLoss, loss)
	larger := loss
	larger.To++
	c.do("", KindAcceptLoss, larger)
	c.do("", KindEndLoss, loss)
	restored, err := DecodeGroup(c.Encode())
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := restored.Catalog.Loss(loss.TP); got != larger {
		t.Errorf("after a late end and a restart the loss is %+v, want %+v", got, larger)
	}
	c.do("", KindEndLoss, larger)
	if after := mustJSON(c.Catalog.Topics[topic]); !bytes.Equal(after, before) {
		t.Errorf("the topic is %s, want %s", after, before)
	}
}

// The repeat of a lost batch is no duplicate, and gets new offsets.
func TestLostBatchIsWrittenAgain(t *testing.T) {
	m := openMachine(t)
	kept, lost := batchSpec{pid: 100, count: 2}, batchSpec{pid: 100, seq: 2, count: 3}
	m.send(kept)
	m.send(lost)
	m.expectRejected("below the log end", Control(KindForgetLostBatches, Loss{TP: testTP, From: 2, To: 4}), kerr.InvalidRequest.Code)
	m.applyOne(Control(KindForgetLostBatches, Loss{TP: testTP, From: 2, To: 5}))
	if r := m.send(kept); r.Verdict != Duplicate || r.BaseOffset != 0 {
		t.Errorf("a batch that is kept: %+v", r)
	}
	if r := m.send(lost); r.Verdict != Appended || r.BaseOffset != 5 {
		t.Errorf("a lost batch: %+v", r)
	}
}
