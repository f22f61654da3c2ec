package foreigntopics

import (
	"context"
	"fmt"

	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// Rescan reads a topic that already belongs to the cluster, so that it can be adopted again under a new topic id. It belongs to one
// goroutine.
type Rescan struct {
	s     *Scanner
	name  string
	topic uint64
}

// Rescan prepares to read a topic under a reserved topic id.
func (s *Scanner) Rescan(name string, topic uint64) *Rescan {
	own := New(s.self, s.owner, s.b)
	own.prescan.topics[name] = &scannedTopic{ID: topic, Logs: make(map[int32]*scannedLog)}
	return &Rescan{s: own, name: name, topic: topic}
}

// Read returns the topic's logs, without the broker's committed offsets. Each call reads only what the last one has not.
func (r *Rescan) Read(ctx context.Context) (*Content, error) {
	info, err := r.s.b.Topic(ctx, r.name)
	if err != nil {
		return nil, fmt.Errorf("look the topic up: %w", err)
	}
	return r.s.readCopy(ctx, info, r.topic)
}

// Appended returns the batches of a range of offsets that the applier of an earlier topic id wrote outside transactions.
func (r *Rescan) Appended(ctx context.Context, earlier uint64, partition int32, from, to int64) (all []partlog.Header, err error) {
	err = r.s.b.Batches(ctx, r.name, partition, from, to, func(raw []byte) error {
		b, _, err := kafkawire.ParseBatch(raw)
		if err != nil {
			return err
		}
		if id, ours := partlog.TopicOf(b); ours && id == earlier {
			all = append(all, partlog.Of(b).Header)
		}
		return nil
	})
	return all, err
}
