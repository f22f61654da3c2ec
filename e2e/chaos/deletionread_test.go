//go:build e2e

package chaos

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

// copyReader reads one node's copy of topics from its start, again and again. It names the
// node's rack, so a follower serves it too. One goroutine uses it.
type copyReader struct {
	d      *deletion
	node   *harness.Node
	name   string
	direct bool // from the broker
	conn   harness.KeptConn
	lost   int                  // connections: the next one may be to another process
	seen   map[check.Event]bool // Seen rows that are written
}

// view is what one pass gave.
type view struct {
	leads   bool
	starts  []check.Event // in the order in which they were told, before any record
	from    int64
	end     int64
	records []*kgo.Record
	merged  int // batches with several records
}

// readersOf returns a reader through a node and, if direct, one of its broker.
func (d *deletion) readersOf(n *harness.Node, when string, direct bool) []*copyReader {
	all := []*copyReader{{d: d, node: n, name: fmt.Sprintf("%s-node-%d", when, n.ID), conn: harness.KeptConn{Addr: n.KafkaAddr()}}}
	if direct {
		all = append(all, &copyReader{d: d, node: n, name: fmt.Sprintf("%s-broker-%d", when, n.ID), direct: true, conn: harness.KeptConn{Addr: n.Broker.Addr()}})
	}
	for _, r := range all {
		r.seen = map[check.Event]bool{}
	}
	return all
}

func (d *deletion) keepReading(n *harness.Node) {
	r := d.readersOf(n, "scan", false)[0]
	defer r.conn.Close()
	// A Fetch may be expensive for the broker. But records leave within seconds, and some must be seen.
	round := max(600*time.Millisecond, d.l.pollPause/10)
	for i := 0; harness.Pause(d.reading, round/time.Duration(len(d.topics))); i++ {
		_ = r.scan(d.reading, d.topics[i%len(d.topics)]) // a node may be down, or not serve
	}
}

func (r *copyReader) row(topic *agingTopic, e check.Event) {
	e.By, e.Node, e.Topic = fmt.Sprintf("%s.%d", r.name, r.lost), r.node.ID, topic.name
	r.d.l.log.Add(e)
}

// scan reads a topic once, and writes the rows.
func (r *copyReader) scan(ctx context.Context, topic *agingTopic) error {
	r.row(topic, check.Event{Kind: check.Look})
	v, err := r.look(ctx, topic)
	if err == nil {
		r.note(topic, v, v.leads, false)
	}
	return err
}

// readLast reads each topic when the copy has caught up, or as it is if it does not.
func (d *deletion) readLast(ctx context.Context, n *harness.Node, within time.Duration, direct bool) {
	patience, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for _, r := range d.readersOf(n, "last", direct) {
		for _, topic := range d.topics {
			// Twice, for the checker takes a deleted key's value for a finding when it is given again.
			for range 2 {
				if err := r.scanLast(ctx, patience, topic); err != nil {
					d.l.fatal("%s cannot read %s: %v", r.name, topic.name, err)
					break
				}
			}
		}
		r.conn.Close()
	}
}

func (r *copyReader) scanLast(ctx, patience context.Context, topic *agingTopic) error {
	for {
		start, _ := r.d.starts(topic)
		r.row(topic, check.Event{Kind: check.Look})
		v, err := r.look(ctx, topic)
		// A broker's log may start earlier, with fillers.
		behind := v.end < r.d.ends[topic.name].Load() || !r.direct && v.from < start || len(v.records) > 0 && v.records[0].Offset < start
		if now, _ := r.d.starts(topic); (err != nil || behind || now != start) && harness.Pause(patience, 100*time.Millisecond) {
			continue
		}
		if err == nil {
			r.note(topic, v, true, true)
		}
		return err
	}
}

// note writes the rows of a view.
func (r *copyReader) note(topic *agingTopic, v view, current, final bool) {
	reading := &check.Reading{End: v.end, Merged: v.merged, Direct: r.direct, Final: final}
	for _, rec := range v.records {
		payload := rec.Value
		if payload == nil && len(rec.Headers) == 1 {
			payload = rec.Headers[0].Value
		}
		e := check.Record(check.Seen, topic.name, 0, rec.Offset, string(payload))
		if e.Key, e.Tombstone = string(rec.Key), rec.Value == nil; !r.seen[e] {
			r.seen[e] = true
			r.row(topic, e)
		}
		reading.Add(rec.Offset)
	}
	if r.direct { // its start is no client's business, but what is below it is missing
		v.starts, v.from = nil, 0
	}
	for _, e := range v.starts {
		e.Kind, e.Current = check.Start, current
		r.row(topic, e)
	}
	r.row(topic, check.Event{Kind: check.Scan, Offset: v.from, Current: current, Reading: reading})
}

// look reads from just below the log start, where there must be nothing, up to the end.
func (r *copyReader) look(ctx context.Context, topic *agingTopic) (v view, err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	if err := r.findStart(ctx, topic, &v); err != nil {
		return v, err
	}
	below := max(v.from-1, 0)
	got, err := r.fetch(ctx, topic, below)
	if errors.Is(err, kerr.OffsetOutOfRange) {
		got, err = r.fetch(ctx, topic, v.from)
	} else {
		v.from = below
	}
	if err != nil {
		return v, err
	}
	// Retention may pass the records while the response is made.
	if got.LogStartOffset <= v.from {
		v.starts = append(v.starts, check.Event{Offset: got.LogStartOffset, Text: "Fetch"})
	}
	v.end = v.from
	for high := got.HighWatermark; err == nil; got, err = r.fetch(ctx, topic, v.end) {
		part, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: v.end, Topic: topic.name}, got, kgo.DefaultDecompressor(),
			func(m kgo.FetchBatchMetrics) { v.merged += harness.BoolInt(m.NumRecords > 1) })
		if part.Err != nil {
			return v, part.Err
		}
		for _, rec := range part.Records {
			if !r.direct || string(rec.Key) != "lockstep.filler" {
				v.records = append(v.records, rec)
			}
		}
		stuck := next <= v.end
		if v.end = max(v.end, next); stuck || v.end >= high {
			return v, nil
		}
	}
	return v, err
}

// findStart asks for the log start: a leader tells it, and a follower when it refuses a Fetch.
func (r *copyReader) findStart(ctx context.Context, topic *agingTopic, v *view) error {
	answer, err := r.ask(ctx, &kmsg.ListOffsetsRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: topic.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -2}}}}})
	if err != nil {
		return err
	}
	listed := answer.(*kmsg.ListOffsetsResponse).Topics
	if len(listed) == 1 && len(listed[0].Partitions) == 1 && listed[0].Partitions[0].ErrorCode == 0 {
		v.leads, v.from = !r.direct, listed[0].Partitions[0].Offset
		v.starts = append(v.starts, check.Event{Offset: v.from, Text: "ListOffsets", Leading: true})
		return nil
	}
	got, err := r.fetch(ctx, topic, 0)
	if errors.Is(err, kerr.OffsetOutOfRange) && got.LogStartOffset > 0 {
		v.from = got.LogStartOffset
		v.starts = append(v.starts, check.Event{Offset: v.from, Text: "a refused Fetch"})
		return nil
	}
	return err
}

func (r *copyReader) fetch(ctx context.Context, topic *agingTopic, offset int64) (*kmsg.FetchResponseTopicPartition, error) {
	const most = 16 << 20
	req := kmsg.NewPtrFetchRequest()
	req.SetVersion(11)
	req.ReplicaID, req.MaxBytes, req.Rack = -1, most, r.node.Rack()
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = offset, most
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic.name, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	answer, err := r.ask(ctx, req)
	if err != nil {
		return nil, err
	}
	got := answer.(*kmsg.FetchResponse).Topics
	if len(got) != 1 || len(got[0].Partitions) != 1 {
		return nil, errors.New("fetch answer does not name the one partition asked for")
	}
	return &got[0].Partitions[0], kerr.ErrorForCode(got[0].Partitions[0].ErrorCode)
}

func (r *copyReader) ask(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	resp, err := r.conn.RoundTrip(ctx, req)
	if err != nil {
		r.conn.Close()
		r.lost++
	}
	return resp, err
}
