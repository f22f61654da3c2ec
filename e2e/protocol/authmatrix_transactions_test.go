//go:build e2e

package protocol

import (
	"fmt"
	"maps"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

func init() {
	maps.Copy(authScripts, map[int16]func(*authScript){
		int16(kmsg.AddPartitionsToTxn):   authAddPartitions,
		int16(kmsg.AddOffsetsToTxn):      authAddOffsets,
		int16(kmsg.TxnOffsetCommit):      authTxnOffsetCommit,
		int16(kmsg.EndTxn):               authEndTxn,
		int16(kmsg.DescribeProducers):    authDescribeProducers,
		int16(kmsg.DescribeTransactions): authDescribeTransactions,
		int16(kmsg.ListTransactions):     func(s *authScript) { s.add("all", kmsg.NewPtrListTransactionsRequest()) },
	})
}

// strangers have a producer id that nobody was given. Their requests pass the check of permissions, and change nothing.
var strangers = []*transactor{{id: harness.OwnName, producer: 1 << 30}, {id: harness.OtherName, producer: 1 << 30}}

// openTransactions gives the ids own-alter and other-alter a transaction with the topics own-grow and
// other-grow, to which nothing is written.
func (m *authMatrix) openTransactions(i int) error {
	for _, name := range []string{harness.OwnName, harness.OtherName} {
		p := &transactor{id: name + "-alter", producer: -1, epoch: -1}
		resp, err := adminCall[*kmsg.InitProducerIDResponse](m, i, 4, p.init())
		if err != nil || resp.ErrorCode != 0 {
			return fmt.Errorf("begin %s: %+v: %w", p.id, resp, err)
		}
		p.producer, p.epoch = resp.ProducerID, resp.ProducerEpoch
		add := p.add(harness.OwnName+"-grow", 0)
		add.Topics = append(add.Topics, p.add(harness.OtherName+"-grow", 0).Topics...)
		added, err := adminCall[*kmsg.AddPartitionsToTxnResponse](m, i, 3, add)
		if err != nil || firstCode(added) != 0 {
			return fmt.Errorf("add to %s: %+v: %w", p.id, added, err)
		}
	}
	return nil
}

func authProduceInTransactions(s *authScript) {
	for _, p := range strangers {
		req := p.produce(harness.OwnName, 0, 0)
		req.Topics = append(req.Topics, p.produce(harness.OtherName, 0, 0).Topics...)
		s.add("in a transaction of "+p.id, req)
	}
}

func authAddPartitions(s *authScript) {
	for _, p := range strangers {
		all := p.add(fourTopics[0], 0)
		for _, topic := range fourTopics[1:] {
			all.Topics = append(all.Topics, p.add(topic, 0).Topics...)
		}
		s.add("four topics of "+p.id, all)
		s.add("one topic of "+p.id, p.add(harness.OwnName, 0))
	}
}

func authAddOffsets(s *authScript) {
	for _, p := range strangers {
		for _, group := range []string{harness.OwnName, harness.OtherName} {
			s.add("the group "+group+" of "+p.id, p.addGroup(group))
		}
	}
}

func authTxnOffsetCommit(s *authScript) {
	for _, p := range strangers {
		for _, group := range []string{harness.OwnName, harness.OtherName} {
			all := p.stage(group, fourTopics[0], 0)
			for _, topic := range fourTopics[1:] {
				all.Topics = append(all.Topics, p.stage(group, topic, 0).Topics...)
			}
			s.add("four topics of the group "+group+" of "+p.id, all)
		}
	}
}

func authEndTxn(s *authScript) {
	for _, p := range strangers {
		s.add("of "+p.id, p.end(true))
	}
}

func authDescribeProducers(s *authScript) {
	all := describeProducers(fourTopics[0], 0)
	for _, topic := range fourTopics[1:] {
		all.Topics = append(all.Topics, describeProducers(topic, 0).Topics...)
	}
	s.add("four topics", all)
}

func authDescribeTransactions(s *authScript) {
	s.add("four ids", describeIDs(harness.OwnName+"-alter", harness.OtherName+"-alter", harness.OwnName+"-ghost", harness.OtherName+"-ghost"))
}
