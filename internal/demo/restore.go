package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/admin"
	"lockstep/internal/ops/kafkaclient"
)

const (
	mistakeRecords = 1000
	mistakeTimeout = 2 * time.Minute
)

// RestoreFunc is lockstep restore --topic, at a node.
type RestoreFunc func(ctx context.Context, client *admin.Client, addr, topic string) error

// DeleteAndRestore deletes a topic and restores it from the backup. It uses the running demo, or starts one.
func DeleteAndRestore(ctx context.Context, demo *Config, restore RestoreFunc, out io.Writer) error {
	show := func(ctx context.Context) error {
		_, members, err := findDemo(ctx, demo.Dir)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, mistakeTimeout)
		defer cancel()
		for _, m := range withBrokers(members) {
			if !m.Dead {
				return showMistake(ctx, m, restore, out)
			}
		}
		return errors.New("every node with a broker is dead: start the demo again")
	}
	if _, _, err := findDemo(ctx, demo.Dir); !errors.Is(err, errNoDemo) {
		return show(ctx)
	}
	fmt.Fprintf(out, "no demo runs in %s: starting one\n", demo.Dir)
	return Run(ctx, *demo, out, show)
}

func showMistake(ctx context.Context, m demoMember, restore RestoreFunc, out io.Writer) error {
	topic := "orders-" + time.Now().Format("150405.000")
	client := admin.NewClient(nil) // each run has its own
	defer client.Close()
	cl, err := kgo.NewClient(kgo.SeedBrokers(m.Kafka), kgo.AllowAutoTopicCreation(), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer cl.Close()
	written := make([]*kgo.Record, mistakeRecords)
	for i := range written {
		written[i] = &kgo.Record{Topic: topic, Value: []byte("order " + strconv.Itoa(i))}
	}
	fmt.Fprintf(out, "writing %d records to topic %s\n$ lockstep backup now\n", len(written), topic)
	if err := cl.ProduceSync(ctx, written...).FirstErr(); err != nil {
		return fmt.Errorf("write to topic %s: %w", topic, err)
	}
	if _, err := client.BackupNow(ctx, m.Admin, false); err != nil {
		return err
	}
	fmt.Fprintf(out, "deleting topic %s on all brokers, as if by mistake\n$ lockstep restore --topic %[1]s --yes\n", topic)
	cl.PurgeTopicsFromClient(topic) // or it would create the topic again
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = 30_000
	req.TopicNames = []string{topic}
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(ctx, cl)
	for i := 0; err == nil && i < len(resp.Topics); i++ {
		err = kerr.ErrorForCode(resp.Topics[i].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("delete topic %s: %w", topic, err)
	}
	if err := restore(ctx, client, m.Admin, topic); err != nil {
		return err
	}
	return readBack(ctx, m.Kafka, written, out)
}

// readBack requires each record at its old offset. It uses another client than the one that wrote them.
func readBack(ctx context.Context, seed string, written []*kgo.Record, out io.Writer) error {
	missing := make(map[string]*kgo.Record)
	ends := make(map[int32]int64)
	for _, r := range written {
		missing[string(r.Value)] = r
		ends[r.Partition] = max(ends[r.Partition], r.Offset+1)
	}

	cl := kafkaclient.Client{ID: "lockstep-demo-restore", Addr: seed}
	err := cl.Read(ctx, written[0].Topic, ends, func(r kafkaclient.Record) error {
		was := missing[string(r.Value)]
		if was == nil || was.Partition != r.Partition || was.Offset != r.Offset {
			return ErrRecordsAtFault
		}
		delete(missing, string(r.Value))
		return nil
	})
	if err == nil && len(missing) > 0 {
		err = ErrRecordsAtFault
	}
	if err != nil {
		return fmt.Errorf("%d records were not read: %w", len(missing), err)
	}

	_, err = fmt.Fprintf(out, "\na consumer reads all %d records again, each at its old offset\n", len(written))
	return err
}
