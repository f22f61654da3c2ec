//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// lossStreams is Kafka Streams' word count and join in two instances, which may process a
// record again only if their group is disturbed.
type lossStreams struct {
	k        *harness.Contestant
	apps     []*runningApp
	words    int
	wrong    int // words that were not counted right
	low      int // of these, counted too low so far
	pairs    int
	repeated int // pairs that came out again
	missing  int
}

const (
	lossApp     = "loss-streams"
	lossAppName = "Kafka Streams"
)

func (s *lossStreams) String() string {
	return fmt.Sprintf(lossAppName+": %d of %d words counted wrong, %d of %d pairs joined again, %d missing", s.wrong, s.words, s.repeated, s.pairs, s.missing)
}

func startLossStreams(ctx context.Context, t *testing.T, k *harness.Contestant) *lossStreams {
	t.Helper()
	d, err := harness.AppJars()
	if err != nil {
		t.Fatal(err)
	}
	for _, topic := range []string{"lines", "left", "right", "counts", "joined"} {
		if err := k.Topic(ctx, lossApp+"-"+topic, streamsPartitions); err != nil {
			t.Fatal(err)
		}
	}
	s := &lossStreams{k: k}
	dir := harness.RunDir(t)
	for i := range 2 {
		a := &runningApp{name: lossAppName + " " + strconv.Itoa(i), said: harness.NewLines()}
		a.proc, err = d.StartJava(dir, "compat/apps/StreamsApp.java", a.said, a.said,
			strings.Join(k.Seeds, ","), lossApp, "at_least_once", filepath.Join(dir, "state"+strconv.Itoa(i)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := a.proc.Kill9(); err != nil {
				t.Error(err)
			}
		})
		s.apps = append(s.apps, a)
	}
	return s
}

// streamsInput is what the application gets with the record of a number.
func streamsInput(app string, i int) []*kgo.Record {
	id := strconv.Itoa(i)
	p := int32(i % streamsPartitions)
	line := streamsLines(i, i+1)[0]
	return []*kgo.Record{
		{Topic: app + "-lines", Partition: p, Key: []byte(line[0]), Value: []byte(line[1])},
		{Topic: app + "-left", Partition: p, Key: []byte(id), Value: []byte("l" + id)},
		{Topic: app + "-right", Partition: p, Key: []byte(id), Value: []byte("r" + id)},
	}
}

// finish waits until the application has processed everything, and counts.
func (s *lossStreams) finish(ctx context.Context, t *testing.T, sent int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, lossCatchUp)
	defer cancel()
	err := harness.WaitUntil(ctx, time.Second, func(ctx context.Context) error {
		for _, a := range s.apps {
			if a.proc.Exited() {
				return fmt.Errorf("%s ended by itself: %s", a.name, firstProblem(strings.Join(a.said.Snapshot(), "\n")))
			}
		}
		if err := s.count(ctx, sent); err != nil {
			return err
		}
		if s.missing > 0 || s.low > 0 {
			return errors.New("not everything is processed")
		}
		return nil
	})
	if err != nil {
		t.Errorf("%s: %v: %s", s.k.Name, err, s)
	}
}

// read reads a topic of the application from the partitions' leaders.
func (s *lossStreams) read(ctx context.Context, topic string) ([]fullRecord, error) {
	cl, err := kgo.NewClient(harness.ClientOpts(s.k.Seeds)...)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	req := kmsg.NewPtrListOffsetsRequest()
	t := kmsg.NewListOffsetsRequestTopic()
	t.Topic = lossApp + "-" + topic
	for i := range int32(streamsPartitions) {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = i, -1
		t.Partitions = append(t.Partitions, p)
	}
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return nil, err
	}
	ends := map[int32]int64{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, err
			}
			ends[p.Partition] = p.Offset
		}
	}
	return readUpTo(ctx, s.k.Seeds[0], t.Topic, ends)
}

// count holds what came out to what went in.
func (s *lossStreams) count(ctx context.Context, sent int) error {
	counts, err := s.read(ctx, "counts")
	if err != nil {
		return err
	}
	joined, err := s.read(ctx, "joined")
	if err != nil {
		return err
	}
	last, want := map[string]int{}, map[string]int{}
	for _, r := range counts {
		if last[r.key], err = strconv.Atoi(r.id); err != nil {
			return err
		}
	}
	for i := range sent {
		for word := range strings.FieldsSeq(streamsLines(i, i+1)[0][1]) {
			want[word]++
		}
	}
	s.words, s.wrong, s.low = len(want), 0, 0
	for word, n := range want {
		if last[word] != n {
			s.wrong++
		}
		if last[word] < n {
			s.low++
		}
	}
	pairs := map[string]bool{}
	for _, r := range joined {
		pairs[r.key] = true
	}
	s.pairs, s.repeated, s.missing = sent, len(joined)-len(pairs), sent-len(pairs)
	return nil
}
