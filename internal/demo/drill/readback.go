package drill

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"time"

	"lockstep/internal/ops/kafkaclient"
)

// askEndsEvery is how often a broker that lacks records is asked.
const askEndsEvery = 100 * time.Millisecond

// readBack reads the topic directly from each broker and counts the records. It uses another client than the writer.
func (d *drill) readBack(ctx context.Context) error {
	for _, n := range d.cfg.Nodes {
		c, err := d.countBroker(ctx, n)
		if err != nil {
			return fmt.Errorf("read what the broker of node %d holds: %w", n.ID, err)
		}
		d.result.Brokers = append(d.result.Brokers, c)
		d.result.Lost = max(d.result.Lost, c.Lost)
		d.result.Duplicated = max(d.result.Duplicated, c.Duplicated)
		d.result.OutOfOrder = max(d.result.OutOfOrder, c.OutOfOrder)
	}
	return nil
}

func (d *drill) countBroker(ctx context.Context, n Node) (BrokerCount, error) {
	cl := kafkaclient.Client{ID: clientID, Addr: n.Broker}
	ends, err := d.awaitEnds(ctx, n, cl)
	if err != nil {
		return BrokerCount{}, err
	}

	var seen tally
	err = d.within(ctx, "the log is read to its end", func(ctx context.Context) error {
		seen, err = d.readBroker(ctx, cl, ends)
		return err
	})
	c := seen.count(d.w.records)
	c.Node = n.ID
	return c, err
}

// readBroker reads one broker's copy of the topic from its start to ends.
func (d *drill) readBroker(ctx context.Context, cl kafkaclient.Client, ends map[int32]int64) (tally, error) {
	seen := tally{copies: make([]uint8, len(d.w.records))}
	err := cl.Read(ctx, d.cfg.Topic, ends, func(r kafkaclient.Record) error {
		if !bytes.Equal(r.Key, d.w.key) {
			return nil // the record of an earlier run
		}

		number, err := strconv.Atoi(string(r.Value))
		if err != nil || number < 0 || number >= len(seen.copies) || r.Partition >= partitions {
			return fmt.Errorf("partition %d holds a record at offset %d that was never written: %q", r.Partition, r.Offset, r.Value)
		}

		seen.add(r.Partition, number)
		return nil
	})
	return seen, err
}

// awaitEnds returns the ends of the broker's logs once they include the last acknowledged
// record. After the drill's timeout it returns the ends as they are: then the missing
// records count as lost on that broker.
func (d *drill) awaitEnds(ctx context.Context, n Node, cl kafkaclient.Client) (map[int32]int64, error) {
	var want [partitions]int64
	for _, r := range d.w.records {
		if r.acked {
			want[r.partition] = max(want[r.partition], r.offset+1)
		}
	}

	tick := time.Tick(askEndsEvery)
	timeout := time.After(d.cfg.Timeout)
	for {
		ends, err := d.ends(ctx, cl)
		if err != nil {
			return nil, err
		}

		short := int32(-1)
		for p := range int32(partitions) {
			if ends[p] < want[p] {
				short = p
			}
		}
		if short < 0 {
			return ends, nil
		}

		select {
		case <-tick:
		case <-timeout:
			d.cfg.Say("on the broker of node %d partition %d still ends at %d after %s, and what is acknowledged at %d",
				n.ID, short, ends[short], d.cfg.Timeout, want[short])
			return ends, nil
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// ends returns the ends of the broker's logs.
func (d *drill) ends(ctx context.Context, cl kafkaclient.Client) (ends map[int32]int64, err error) {
	err = d.within(ctx, "the broker tells the ends of its logs", func(ctx context.Context) error {
		ends, err = cl.Ends(ctx, d.cfg.Topic)
		return err
	})
	return ends, err
}

// tally counts the records that were read from one broker.
type tally struct {
	copies     []uint8 // of each record, at most 255
	last       [partitions]int
	outOfOrder int
}

func (t *tally) add(partition int32, number int) {
	if t.copies[number] < 255 {
		t.copies[number]++
	}
	if number < t.last[partition] {
		t.outOfOrder++
	}
	t.last[partition] = max(t.last[partition], number)
}

// count compares the tally with what was acknowledged.
func (t *tally) count(written []record) BrokerCount {
	c := BrokerCount{OutOfOrder: t.outOfOrder}
	for n, copies := range t.copies {
		switch {
		case copies == 0 && written[n].acked:
			c.Lost++
		case copies > 0:
			c.Records++
			if copies > 1 {
				c.Duplicated++
			}
		}
	}
	return c
}
