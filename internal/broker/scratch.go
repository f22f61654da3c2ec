package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
	"lockstep/kafkawire"
)

// ScratchTopic is the topic on which Lockstep tests a broker's behaviour (package examine).
const ScratchTopic = kafkawire.ScratchTopic

// ScratchRecord returns a record without a key and headers, and with the value "lockstep".
func ScratchRecord() []byte { return append(append([]byte{1, 16}, "lockstep"...), 0) }

// OpenScratch creates a topic for an examination, or waits until it has the needed partitions.
func (a *Admin) OpenScratch(ctx context.Context, name string, partitions, needed int32) error {
	_, err := a.Topic(ctx, name)
	if errors.Is(err, ErrNoTopic) {
		_, err = a.CreateTopic(ctx, name, partitions, map[string]string{kafkaconfig.RetentionMs: "-1", kafkaconfig.CleanupPolicy: "delete"})
	} else if err == nil {
		_, err = a.awaitWritable(ctx, name, needed)
	}
	return err
}

// DropScratch asks the broker to delete a scratch topic, and does not wait until it is gone.
func (a *Admin) DropScratch(ctx context.Context, name string) error {
	return a.change(ctx, topicChange{kind: changeDelete, name: name})
}

// AwaitRecords sends one Fetch that waits at the ends of a topic's first partitions.
func (r *Reader) AwaitRecords(ctx context.Context, topic string, ends []int64, wait time.Duration) error {
	wants := make([]scanRange, len(ends))
	for i, end := range ends {
		wants[i] = scanRange{topic: topic, partition: int32(i), from: end, maxBytes: smallFetch}
	}
	req := fetchRequest(wants...)
	req.MaxWaitMillis = int32(wait.Milliseconds())
	_, err := req.RequestWith(ctx, r.caller)
	return err
}

// FetchCommitted reads partition 0 of a topic as a consumer with read_committed does.
func (r *Reader) FetchCommitted(ctx context.Context, topic string, from int64) (*kmsg.FetchResponseTopicPartition, error) {
	req := fetchRequest(scanRange{topic: topic, from: from, maxBytes: smallFetch})
	req.IsolationLevel = 1
	resp, err := req.RequestWith(ctx, r.caller)
	if err != nil {
		return nil, err
	}
	if err := codeError(resp.ErrorCode, nil); err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, fmt.Errorf("%w: Fetch without the partition", ErrMalformed)
	}
	p := &resp.Topics[0].Partitions[0]
	return p, codeError(p.ErrorCode, nil)
}
