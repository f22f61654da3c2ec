//go:build e2e

package chaos

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

// assigned starts a consumer with every partition assigned by hand from offset
// 0, that knows the cluster by one node.
func (l *load) assigned(name string, via *harness.Node) {
	l.t.Helper()
	starts := map[string]map[int32]kgo.Offset{}
	l.seen[name] = map[string]map[int32]int64{}
	for _, topic := range l.topics {
		starts[topic.name], l.seen[name][topic.name] = map[int32]kgo.Offset{}, map[int32]int64{}
		for p := range topic.partitions {
			starts[topic.name][p] = kgo.NewOffset().At(0)
			l.log.Add(check.Event{Kind: check.Assign, By: name, Topic: topic.name, Partition: p})
		}
	}
	cl, err := kgo.NewClient(append(harness.ClientOpts([]string{via.KafkaAddr()}), kgo.ClientID(name), kgo.ConsumePartitions(starts),
		// An offset that is out of range is a finding, never a reason to jump.
		kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.MetadataMaxAge(2*time.Second), kgo.FetchMaxWait(500*time.Millisecond))...)
	if err != nil {
		l.t.Fatal(err)
	}
	l.clients.readerClients = append(l.clients.readerClients, cl)
	l.clients.reading.Go(func() { l.read(cl, name, false) })
}

// group starts a member of a consumer group on all topics.
func (l *load) group(name, group string, via *harness.Node) {
	l.t.Helper()
	var names []string
	for _, topic := range l.topics {
		names = append(names, topic.name)
	}
	cl, err := kgo.NewClient(append(harness.ClientOpts([]string{via.KafkaAddr()}), kgo.ClientID(name), kgo.ConsumerGroup(group), kgo.ConsumeTopics(names...),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.BlockRebalanceOnPoll(), kgo.SessionTimeout(10*time.Second),
		kgo.MetadataMaxAge(2*time.Second), kgo.FetchMaxWait(500*time.Millisecond), kgo.DisableAutoCommit(),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, got map[string][]int32) {
			for topic, ps := range got {
				for _, p := range ps {
					l.log.Add(check.Event{Kind: check.Assign, By: name, Topic: topic, Partition: p, Offset: -1})
				}
			}
		}))...)
	if err != nil {
		l.t.Fatal(err)
	}
	l.clients.readerClients = append(l.clients.readerClients, cl)
	l.clients.reading.Go(func() { l.read(cl, name, true) })
}

func (l *load) read(cl *kgo.Client, name string, group bool) {
	for {
		fetches := cl.PollFetches(l.clients.readers)
		if l.clients.readers.Err() != nil {
			return
		}
		fetches.EachError(func(topic string, p int32, err error) {
			// A group's coordinator may be gone; an assigned reader has no excuse.
			if !group {
				l.fatal("consumer %s, %s/%d: %v", name, topic, p, err)
			}
		})
		fetches.EachRecord(func(r *kgo.Record) {
			e := check.Record(check.Poll, r.Topic, r.Partition, r.Offset, string(r.Value))
			e.By = name
			l.log.Add(e)
		})
		l.mu.Lock()
		if group {
			fetches.EachRecord(l.noteGroupRead)
		} else {
			fetches.EachRecord(func(r *kgo.Record) { l.seen[name][r.Topic][r.Partition] = r.Offset + 1 })
		}
		l.wakeLocked()
		l.mu.Unlock()
		pause := l.pollPause
		if group {
			l.commit(cl, fetches.Records())
			pause = max(pause, commitPause)
		}
		cl.AllowRebalance()
		select {
		case <-time.After(pause):
		case <-l.clients.stopProducers:
		}
	}
}

// askEnds asks one node for end offsets, over and over: whatever is returned
// must be up to date.
func (l *load) askEnds(n *harness.Node, every time.Duration) {
	by := endsReader(n)
	l.clients.reading.Go(func() {
		ticker := time.NewTicker(every)
		defer ticker.Stop()
		fetched := map[harness.TopicPartition]int64{}
		for i := 0; ; i++ {
			select {
			case <-l.clients.readers.Done():
				return
			case <-ticker.C:
			}
			topic := l.topics[i%len(l.topics)]
			p := int32(i/len(l.topics)) % topic.partitions
			// The Fetch comes first, because ListOffsets makes the node's broker catch up.
			at := harness.TopicPartition{Topic: topic.name, Partition: p}
			fetched[at] = l.fetchEnd(fmt.Sprintf("fetches-%d", n.ID), n, at, fetched[at])
			l.askEnd(by, n, topic.name, p)
		}
	})
}

// fetchEnd fetches from an offset without waiting, and returns the high watermark, or the offset after an error. The offset's age
// decides whether the node's memory or its broker responds.
func (l *load) fetchEnd(by string, n *harness.Node, at harness.TopicPartition, offset int64) int64 {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = at.Partition, offset, 256<<10
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.SessionEpoch = 11, -1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: at.Topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}

	l.log.Add(check.Event{Kind: check.Ask, By: by, Topic: at.Topic, Partition: at.Partition})
	ctx, cancel := context.WithTimeout(l.clients.readers, time.Second)
	defer cancel()
	resp, err := harness.RawCall[*kmsg.FetchResponse](ctx, n.KafkaAddr(), req)
	if err != nil || len(resp.Topics) == 0 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
		return offset
	}
	end := resp.Topics[0].Partitions[0].HighWatermark
	l.log.Add(check.Event{Kind: check.End, By: by, Topic: at.Topic, Partition: at.Partition, Offset: end})
	return end
}

// endsReader is who asks a node for end offsets.
func endsReader(n *harness.Node) string { return fmt.Sprintf("ends-%d", n.ID) }

// askEnd asks once and reports whether it got a response.
func (l *load) askEnd(by string, n *harness.Node, topic string, p int32) bool {
	l.log.Add(check.Event{Kind: check.Ask, By: by, Topic: topic, Partition: p})
	ctx, cancel := context.WithTimeout(l.clients.readers, time.Second)
	defer cancel()
	end, err := harness.EndOffset(ctx, n.KafkaAddr(), topic, p)
	if err == nil {
		l.log.Add(check.Event{Kind: check.End, By: by, Topic: topic, Partition: p, Offset: end})
		// A node shows ends only of partitions that it leads, and a leader
		// has all that was ever shown: no restart may take one back.
		l.log.Add(check.Event{Kind: check.Watch, By: by, Topic: topic, Partition: p, Offset: end})
	}
	return err == nil
}

// watchLeaders writes a row whenever a group has another leader or term.
func (l *load) watchLeaders(every time.Duration) {
	l.clients.reading.Go(func() {
		ticker := time.NewTicker(every)
		defer ticker.Stop()
		for {
			heard := make(chan *harness.Status, len(l.c.Nodes))
			for _, n := range l.c.Nodes {
				go func() {
					ctx, cancel := context.WithTimeout(l.clients.readers, time.Second)
					defer cancel()
					s, err := n.Status(ctx)
					if err != nil {
						s = nil
					}
					heard <- s
				}()
			}
			for range l.c.Nodes {
				l.noteLeaders(<-heard)
			}
			select {
			case <-l.clients.readers.Done():
				return
			case <-ticker.C:
			}
		}
	})
}

func (l *load) noteLeaders(s *harness.Status) {
	if s == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range s.Groups {
		if old := l.leaders[g.Group]; g.Leader > 0 && g.Term > old.term {
			l.leaders[g.Group] = groupLeader{g.Leader, g.Term}
			l.log.Add(check.Event{Kind: check.Leader, Node: g.Leader, Seq: g.Group, Text: fmt.Sprintf("term %d", g.Term)})
		}
	}
}
