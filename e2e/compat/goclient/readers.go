//go:build e2e

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// readWait is how long a Fetch of the feature read waits for records.
const readWait = 100 * time.Millisecond

func franzReadLogs(ctx context.Context, o options, rs *readings) error {
	isolation := kgo.ReadUncommitted()
	if o.readCommitted() {
		isolation = kgo.ReadCommitted()
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(o.brokers()...), kgo.Dialer(rs.DialContext), kgo.FetchIsolationLevel(isolation),
		kgo.FetchMaxWait(readWait), kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.DisableClientMetrics())
	if err != nil {
		return err
	}
	defer cl.Close()

	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	starts := map[string]map[int32]kgo.Offset{}
	for _, t := range metadata.Topics {
		if t.TopicID != [16]byte{} {
			rs.names.Store(t.TopicID, *t.Topic)
		}
	}
	for topic, partitions := range rs.byTopic {
		starts[topic] = map[int32]kgo.Offset{}
		for _, r := range partitions {
			starts[topic][r.partition] = kgo.NewOffset().At(r.from)
		}
	}
	cl.AddConsumePartitions(starts)

	polling, stop := context.WithCancel(ctx)
	go func() {
		defer stop()
		for _, r := range rs.all {
			<-r.atEnd.Done()
		}
	}()
	for polling.Err() == nil {
		fetches := cl.PollFetches(polling)
		for _, e := range fetches.Errors() {
			if polling.Err() == nil || !errors.Is(e.Err, polling.Err()) {
				return fmt.Errorf("%s/%d: %w", e.Topic, e.Partition, e.Err)
			}
		}
		for m := range fetches.RecordsAll() {
			var headers []string
			for _, h := range m.Headers {
				headers = append(headers, h.Key, string(h.Value))
			}
			rs.byTopic[m.Topic][m.Partition].add(m.Offset, m.Timestamp, m.Key, m.Value, headers)
		}
	}
	return franzEndOffsets(context.WithoutCancel(ctx), cl, o, rs)
}

func franzEndOffsets(ctx context.Context, cl *kgo.Client, o options, rs *readings) error {
	req := kmsg.NewPtrListOffsetsRequest()
	if o.readCommitted() {
		req.IsolationLevel = 1
	}
	for topic, partitions := range rs.byTopic {
		t := kmsg.ListOffsetsRequestTopic{Topic: topic}
		for _, r := range partitions {
			t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: r.partition, CurrentLeaderEpoch: -1, Timestamp: -1})
		}
		req.Topics = append(req.Topics, t)
	}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
			rs.byTopic[t.Topic][p.Partition].endsAt(p.Offset)
		}
	}
	return err
}

func saramaReadLogs(_ context.Context, o options, rs *readings) error {
	c := saramaConfig()
	c.Net.Proxy.Enable, c.Net.Proxy.Dialer = true, rs
	c.Consumer.MaxWaitTime, c.Consumer.Return.Errors = readWait, true
	if o.readCommitted() {
		c.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	consumer, err := sarama.NewConsumer(o.brokers(), c)
	if err != nil {
		return err
	}

	err = rs.together(func(r *reading) error {
		pc, err := consumer.ConsumePartition(r.topic, r.partition, r.from)
		if err != nil {
			return err
		}
		context.AfterFunc(r.atEnd, pc.AsyncClose)
		for m := range pc.Messages() {
			var headers []string
			for _, h := range m.Headers {
				headers = append(headers, string(h.Key), string(h.Value))
			}
			r.add(m.Offset, m.Timestamp, m.Key, m.Value, headers)
		}
		r.endsAt(pc.HighWaterMarkOffset())
		if failure := <-pc.Errors(); failure != nil {
			return failure
		}
		return nil
	})
	return errors.Join(err, consumer.Close())
}

// runKafkaGo has only the feature read.
func runKafkaGo(ctx context.Context, feature string, o options) error {
	if feature != "read" {
		return fmt.Errorf("this program has no feature %s for kafka-go", feature)
	}
	return readLogs(ctx, o, kafkaGoReadLogs)
}

func kafkaGoReadLogs(ctx context.Context, o options, rs *readings) error {
	isolation := kafka.ReadUncommitted
	if o.readCommitted() {
		isolation = kafka.ReadCommitted
	}

	return rs.together(func(r *reading) error {
		// MaxWait keeps its default of ten seconds, because it is also the deadline of the connection.
		reader := kafka.NewReader(kafka.ReaderConfig{Brokers: o.brokers(), Topic: r.topic, Partition: int(r.partition),
			IsolationLevel: isolation, ReadLagInterval: -1, Dialer: &kafka.Dialer{DialFunc: rs.DialContext}})
		closeReader := func() { _ = reader.Close() } // everything wanted has been read
		defer func() { go closeReader() }()          // Close waits for the response to the last Fetch
		if err := reader.SetOffset(r.from); err != nil {
			return err
		}

		for until := r.atEnd; until == r.atEnd || reader.Stats().QueueLength > 0; {
			before := reader.Offset()
			m, err := reader.FetchMessage(until)
			if err != nil && until == r.atEnd && r.atEnd.Err() != nil {
				until = context.WithoutCancel(ctx) // for the records that wait in the reader's queue
				continue
			}
			if err != nil {
				return err
			}
			var headers []string
			for _, h := range m.Headers {
				headers = append(headers, h.Key, string(h.Value))
			}
			r.add(m.Offset, m.Time, m.Key, m.Value, headers)
			if m.Offset < before { // it has gone back, and would do so for ever
				break
			}
		}
		r.position, r.lag = reader.Offset(), reader.Lag()
		return nil
	})
}

var kcatAtEnd = regexp.MustCompile(`Reached end of topic \S+ \[(\d+)\] at offset (\d+)`)

// kcatReadLogs runs one kcat for each topic. kcat names the offset at which a partition ends, and no lag.
func kcatReadLogs(ctx context.Context, o options, rs *readings) error {
	return rs.together(func(first *reading) error {
		if first.partition > 0 {
			return nil
		}
		partitions, from := rs.byTopic[first.topic], "beginning"
		if first.from >= 0 {
			from = strconv.FormatInt(first.from, 10)
		}

		var stderr bytes.Buffer
		cmd := exec.CommandContext(ctx, "kcat", "-b", o["bootstrap"], "-C", "-t", first.topic, "-o", from, "-e", "-u", "-f", `%p %o %T %K %k %S %s %h\n`,
			"-X", "isolation.level="+o["isolation"], "-X", "auto.offset.reset=error", "-X", "check.crcs=true", "-X", fmt.Sprint("fetch.wait.max.ms=", readWait.Milliseconds()))
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("kcat: %w: %s", err, stderr.String())
		}

		for line := range strings.Lines(string(out)) {
			partition, record, _ := strings.Cut(strings.TrimSpace(line), " ")
			p, err := strconv.Atoi(partition)
			if err != nil {
				return fmt.Errorf("kcat printed %q", line)
			}
			partitions[p].records = append(partitions[p].records, record)
		}
		for _, m := range kcatAtEnd.FindAllStringSubmatch(stderr.String(), -1) {
			p, _ := strconv.Atoi(m[1]) // the expression matches only digits
			partitions[p].position, _ = strconv.ParseInt(m[2], 10, 64)
			partitions[p].fetchedAt(partitions[p].position)
		}
		return nil
	})
}
