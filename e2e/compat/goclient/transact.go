//go:build e2e

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"syscall"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (o options) readCommitted() bool { return o["isolation"] == "read_committed" }

func franzTransact(ctx context.Context, o options) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(o.brokers()...), kgo.TransactionalID(o["id"]), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer cl.Close()
	for n := range o.number("count") {
		if err := cl.BeginTransaction(); err != nil {
			return err
		}
		for _, i := range []int{2 * n, 2*n + 1} {
			r := &kgo.Record{Topic: o["topic"], Partition: int32(i % 2), Key: []byte(key(i)), Value: o.value(i)}
			if err := cl.ProduceSync(ctx, r).FirstErr(); err != nil {
				return err
			}
		}
		if o["group"] != "" {
			if err := franzSendOffset(ctx, cl, o, int64(n+1)); err != nil {
				return err
			}
		}
		if err := cl.EndTransaction(ctx, n%2 == 0); err != nil {
			return err
		}
	}
	return nil
}

// franzSendOffset uses requests, because the library has calls only for a member's own offsets.
func franzSendOffset(ctx context.Context, cl *kgo.Client, o options, offset int64) error {
	producer, epoch, err := cl.ProducerID(ctx)
	if err != nil {
		return err
	}
	add := kmsg.NewPtrAddOffsetsToTxnRequest()
	add.TransactionalID, add.ProducerID, add.ProducerEpoch, add.Group = o["id"], producer, epoch, o["group"]
	added, err := add.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	if err := failed(added.ErrorCode, nil); err != nil {
		return err
	}
	p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	p.Offset = offset
	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID, commit.ProducerID, commit.ProducerEpoch, commit.Group = o["id"], producer, epoch, o["group"]
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: o["topic"], Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{p}}}
	staged, err := commit.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	return failed(staged.Topics[0].Partitions[0].ErrorCode, nil)
}

func saramaTransact(o options) (err error) {
	c := saramaConfig()
	c.Producer.RequiredAcks, c.Producer.Idempotent, c.Net.MaxOpenRequests = sarama.WaitForAll, true, 1
	c.Producer.Return.Successes, c.Producer.Retry.Max = true, 100
	c.Producer.Transaction.ID, c.Producer.Partitioner = o["id"], sarama.NewManualPartitioner
	p, err := sarama.NewSyncProducer(o.brokers(), c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.Close()) }()
	for n := range o.number("count") {
		if err := p.BeginTxn(); err != nil {
			return err
		}
		for _, i := range []int{2 * n, 2*n + 1} {
			m := &sarama.ProducerMessage{Topic: o["topic"], Partition: int32(i % 2), Key: sarama.StringEncoder(key(i)), Value: sarama.ByteEncoder(o.value(i))}
			if _, _, err := p.SendMessage(m); err != nil {
				return err
			}
		}
		if o["group"] != "" {
			offsets := map[string][]*sarama.PartitionOffsetMetadata{o["topic"]: {{Offset: int64(n + 1), LeaderEpoch: -1}}}
			if err := p.AddOffsetsToTxn(offsets, o["group"]); err != nil {
				return err
			}
		}
		end := p.CommitTxn
		if n%2 == 1 {
			end = p.AbortTxn
		}
		if err := end(); err != nil {
			return err
		}
	}
	return nil
}

func kcatTransact(ctx context.Context, o options) error {
	if o["group"] != "" {
		return fmt.Errorf("%w: kcat puts no offsets into a transaction", errUnsupported)
	}
	for n := range o.number("count") {
		if err := kcatTransaction(ctx, o, n); err != nil {
			return err
		}
	}
	return nil
}

// kcatTransaction is one run of kcat, which commits at the end of its input and aborts at a
// signal. It chooses the partitions itself.
func kcatTransaction(ctx context.Context, o options, n int) error {
	cmd := exec.CommandContext(ctx, "kcat", "-b", o["bootstrap"], "-P", "-t", o["topic"], "-K", ":", "-X", "transactional.id="+o["id"])
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	// It reads whole blocks, and passes over empty lines.
	_, err = fmt.Fprintf(in, "%s:%s\n%s:%s\n%s", key(2*n), o.value(2*n), key(2*n+1), o.value(2*n+1), strings.Repeat("\n", 4096))
	want := "committed"
	if err == nil && n%2 == 1 {
		written := exec.CommandContext(ctx, "kcat", "-b", o["bootstrap"], "-C", "-t", o["topic"], "-o", "beginning",
			"-X", "isolation.level=read_uncommitted", "-c", strconv.Itoa(2*n+2))
		want, err = "Aborting", errors.Join(written.Run(), cmd.Process.Signal(syscall.SIGTERM))
	}
	in.Close()
	if err := errors.Join(err, cmd.Wait()); err != nil || !strings.Contains(stderr.String(), want) {
		return errors.Join(err, fmt.Errorf("kcat: %s", strings.TrimSpace(stderr.String())))
	}
	return nil
}
