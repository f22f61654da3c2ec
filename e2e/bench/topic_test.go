//go:build e2e

package bench

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// samplePatience bounds one sample.
const samplePatience = 10 * time.Minute

// topicLog is a topic of a side, and what its brokers hold of it.
type topicLog struct {
	side       *side
	name       string
	partitions int
	earlier    int64              // its offsets from before the current producers
	conns      []harness.KeptConn // to the brokers themselves
}

// on runs f with a new topic.
func (b *bench) on(s *side, partitions int, f func(ctx context.Context, l *topicLog)) {
	ctx, cancel := context.WithTimeout(b.t.Context(), samplePatience)
	defer cancel()
	l := b.newTopic(ctx, s, partitions)
	f(ctx, l)
	b.must(l.drop(ctx))
}

func (b *bench) newTopic(ctx context.Context, s *side, partitions int) *topicLog {
	b.spread(s)
	l := b.nameTopic(s, partitions)
	b.placeTopic(l)
	b.must(s.Topic(ctx, l.name, partitions))
	return l
}

// nameTopic returns a topic that does not exist yet.
func (b *bench) nameTopic(s *side, partitions int) *topicLog {
	b.topics++
	l := &topicLog{side: s, name: fmt.Sprintf("bench%d", b.topics), partitions: partitions}
	for _, broker := range s.brokers() {
		l.conns = append(l.conns, harness.KeptConn{Addr: broker.Addr()})
	}
	return l
}

// drop returns when the topic's files are gone, and their dirty pages with them.
func (l *topicLog) drop(ctx context.Context) error {
	l.close()
	if err := harness.DeleteTopic(ctx, l.side.Seeds[0], l.name); err != nil {
		return err
	}
	return l.side.awaitRemoval(ctx, l.name+"-")
}

// awaitRemoval returns when no broker has a partition's folder whose name begins with prefix.
func (s *side) awaitRemoval(ctx context.Context, prefix string) error {
	return harness.WaitUntil(ctx, 50*time.Millisecond, func(context.Context) error {
		for _, broker := range s.brokers() {
			if left, _ := filepath.Glob(filepath.Join(broker.DataDir(), prefix+"*")); len(left) > 0 {
				return fmt.Errorf("%s is not deleted", left[0])
			}
		}
		return nil
	})
}

func (l *topicLog) close() {
	for i, c := range l.conns {
		c.Close()
		l.conns[i] = harness.KeptConn{Addr: c.Addr}
	}
}

// endsAt returns the end offsets of the partitions that a broker leads, and 0 for the others.
// Behind a node it leads all.
func (l *topicLog) endsAt(ctx context.Context, id int) ([]int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID, req.Topics = 6, -1, []kmsg.ListOffsetsRequestTopic{{Topic: l.name}}
	for p := range int32(l.partitions) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: -1})
	}
	resp, err := l.conns[id-1].RoundTrip(ctx, req)
	if err != nil {
		l.close()
		return nil, err
	}
	ends := make([]int64, l.partitions)
	for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				ends[p.Partition] = p.Offset
			}
		}
	}
	return ends, nil
}

func (l *topicLog) recordsOn(ctx context.Context, id int) (int64, error) {
	ends, err := l.endsAt(ctx, id)
	return total(ends), err
}

// recordsAnywhere counts the records that some broker serves.
func (l *topicLog) recordsAnywhere(ctx context.Context) (int64, error) {
	furthest := make([]int64, l.partitions)
	for i := range l.conns {
		ends, err := l.endsAt(ctx, i+1)
		if err != nil {
			return 0, err
		}
		for p, end := range ends {
			furthest[p] = max(furthest[p], end)
		}
	}
	return total(furthest), nil
}

func total(counts []int64) (sum int64) {
	for _, n := range counts {
		sum += n
	}
	return sum
}

// held counts the records that every replica has. A native leader's end offset is what all
// replicas in sync have, and inSync says whether that is all of them.
func (l *topicLog) held(ctx context.Context) (int64, error) {
	var each []int64
	for i := range l.conns {
		n, err := l.recordsOn(ctx, i+1)
		if err != nil {
			return 0, err
		}
		each = append(each, n)
	}
	if l.side.Cluster != nil {
		return slices.Min(each), nil
	}
	return total(each), nil
}

// drained returns when every replica has so many records, and fails if they have more.
func (l *topicLog) drained(ctx context.Context, records int64) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	var held int64
	err := harness.WaitUntil(ctx, 10*time.Millisecond, func(ctx context.Context) (err error) {
		if held, err = l.held(ctx); err == nil && held < records {
			err = fmt.Errorf("the brokers hold %d of %d records", held, records)
		}
		return err
	})
	if err == nil && held > records {
		err = fmt.Errorf("the brokers hold %d records, and %d were acknowledged", held, records)
	}
	if err != nil {
		return fmt.Errorf("%s, %s: %w", l.side.What, l.name, err)
	}
	return nil
}

// inSync fails if a native cluster has dropped a follower, which would spare it that one's work.
func (l *topicLog) inSync(ctx context.Context) error {
	if l.side.Cluster != nil {
		return nil
	}
	for _, addr := range l.side.Seeds {
		// Of all topics: the coordinators' own must be ready for the next kill too.
		md, err := harness.RawCall[*kmsg.MetadataResponse](ctx, addr, &kmsg.MetadataRequest{Version: 9})
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(md.Topics, func(t kmsg.MetadataResponseTopic) bool { return *t.Topic == l.name }) {
			return fmt.Errorf("%s does not know %s", addr, l.name)
		}
		for _, t := range md.Topics {
			for _, p := range t.Partitions {
				if len(p.ISR) != int(l.side.Copies) {
					return fmt.Errorf("%s: partition %d of %s is in sync on %v only", l.side.What, p.Partition, *t.Topic, p.ISR)
				}
			}
		}
	}
	return nil
}

// firstLeader returns the leader of partition 0, and the partitions that it only follows.
func (l *topicLog) firstLeader(ctx context.Context) (id int, follows []int32, err error) {
	md, err := harness.Metadata(ctx, l.side.Seeds[0], l.name)
	if err != nil {
		return 0, nil, err
	}
	leaders := map[int32]int{}
	for _, p := range md.Topics[0].Partitions {
		leaders[p.Partition] = int(p.Leader)
	}
	for p := range int32(l.partitions) {
		if leaders[p] != leaders[0] {
			follows = append(follows, p)
		}
	}
	if leaders[0] < 1 || len(follows) == 0 {
		return 0, nil, fmt.Errorf("%s: the leaders of %s are %v, and the row needs several", l.side.What, l.name, leaders)
	}
	return leaders[0], follows, nil
}
