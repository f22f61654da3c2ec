package slips

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/proxy/rights"
)

// The oracles of reads: a record that was acknowledged or delivered keeps its offset, and every read that begins later sees it.
// Consumers follow the plain topic on every node, also on one that is cut off from the others, and most acknowledgements are
// followed at once by another read.

const (
	// pollWait is fetch.max.wait.ms of Kafka's consumer.
	pollWait = 500 * time.Millisecond
	// refusedPause is how long a consumer waits after an error.
	refusedPause = 230 * time.Millisecond
	// leaderOnlyFetch is the newest version of Fetch that a follower never serves. A follower's log end may be stale.
	leaderOnlyFetch = 10

	// Timestamps of ListOffsets.
	latest, earliest = -1, -2
)

// placed is a record, by its number, at an offset.
type placed struct {
	number int
	offset int64
}

// readers are the consumers of a round. Their goroutines do not use the round's records.
type readers struct {
	ctx  context.Context
	stop context.CancelFunc

	mu        sync.Mutex          // guards what follows
	ends      map[partition]int64 // the offset after the newest record that a client has seen
	numbers   map[partition]map[int64]int
	offsets   map[int]int64 // by number
	delivered []placed      // not yet noted in the records
	paths     paths

	check, violation string // the first one
}

// paths counts the responses that were ahead of the responding node's broker.
type paths struct{ EarlyAcks, MemoryReads int }

// startReaders starts the consumers of a healthy cluster, and gives them a first record in each partition.
func (r *round) startReaders() {
	rs := &readers{ends: make(map[partition]int64), numbers: make(map[partition]map[int64]int), offsets: make(map[int]int64)}
	rs.ctx, rs.stop = context.WithCancel(context.Background())
	for _, p := range plain.all() {
		rs.numbers[p] = make(map[int64]int)
	}

	r.readers = rs
	for _, m := range r.machines[:r.plan.brokers()] {
		for _, p := range plain.all() {
			go rs.follow(m, p)
		}
	}

	r.pass(settleTime) // every node has heard that the others' brokers are Apache Kafka
	if r.plan.Authorizer {
		r.pass(rights.Lifetime) // a node serves nothing from memory while a cached permission may be older than its ACLs
	}
	r.writeAheadOfBrokers()
}

// writeAheadOfBrokers writes while each append takes a moment. An append otherwise takes no simulated time, so the scheduler decides
// whether countIfAhead reaches the broker first. A round with few records could then use both paths and count neither.
func (r *round) writeAheadOfBrokers() {
	for _, m := range r.machines {
		m.faults.delay.Set(10 * time.Millisecond)
	}
	for _, p := range plain.all() {
		r.mustWrite(p)
	}
	r.pass(tick)
	for _, m := range r.machines {
		m.faults.delay.Set(0)
	}
	r.checkPaths()
}

func (rs *readers) close() {
	if rs != nil {
		rs.stop()
	}
}

// reader is a connection to a machine's node or broker, for one partition.
type reader struct {
	*readers
	conn net.Conn
	m    *machine
	p    partition
}

// connect calls use, unless the port is closed.
func (rs *readers) connect(m *machine, port int, p partition, use func(reader)) {
	if c, err := m.host.Dial(rs.ctx, m.address(port)); err == nil {
		defer c.Close()
		use(reader{rs, c, m, p})
	}
}

// follow consumes a partition whenever a node serves it, and keeps asking that node when it does not.
func (rs *readers) follow(m *machine, p partition) {
	var next int64
	for watch.Pause(rs.ctx, refusedPause) {
		rs.connect(m, kafkaPort, p, func(c reader) {
			for rs.ctx.Err() == nil {
				var err error
				next, err = c.fetch(next, pollWait, 1<<20)
				if _, refused := errors.AsType[*kerr.Error](err); err != nil && (!refused || !watch.Pause(rs.ctx, refusedPause)) {
					return
				}
			}
		})
	}
}

// acknowledged notes a node's acknowledgement, and begins a read there. Some records get none, because a read ends their lingering.
func (rs *readers) acknowledged(m *machine, p partition, rec placed) {
	if rs == nil || p.topic != plain.name {
		return
	}

	rs.mu.Lock()
	rs.place(m, p, rec)
	rs.mu.Unlock()
	go func() {
		rs.countIfAhead(m, p, rec.offset+1, &rs.paths.EarlyAcks)
		rs.connect(m, kafkaPort, p, func(c reader) {
			switch rec.number % 5 {
			case 0:
				c.checkLatest()
			case 1:
				_, _ = c.fetch(rec.offset, 0, 1<<20)
			case 2:
				_, _ = c.fetch(rec.offset, 0, 1) // only the broker serves a batch above the limit
			}
		})
	}()
}

// countIfAhead counts a response if the node's broker still has not reached its end.
func (rs *readers) countIfAhead(m *machine, p partition, end int64, count *int) {
	rs.connect(m, brokerPort, p, func(c reader) {
		if stored, err := c.listOffset(latest); err == nil && stored < end {
			rs.mu.Lock()
			defer rs.mu.Unlock()
			*count++
		}
	})
}

// place notes that a client has seen a record at an offset. rs.mu is held.
func (rs *readers) place(m *machine, p partition, rec placed) {
	if other, known := rs.numbers[p][rec.offset]; known && other != rec.number {
		rs.report("kept records", "node %s shows record %d at offset %d of %v, where a client has seen record %d", m, rec.number, rec.offset, p, other)
	}
	if other, known := rs.offsets[rec.number]; known && other != rec.offset {
		rs.report("kept records", "node %s shows record %d at offset %d of %v, and a client has seen it at %d", m, rec.number, rec.offset, p, other)
	}
	rs.numbers[p][rec.offset], rs.offsets[rec.number] = rec.number, rec.offset
	rs.ends[p] = max(rs.ends[p], rec.offset+1)
}

// report keeps the first violation. rs.mu is held.
func (rs *readers) report(check, format string, args ...any) {
	if rs.violation == "" && rs.ctx.Err() == nil {
		rs.check, rs.violation = check, time.Now().Format("at 04:05.000 ")+fmt.Sprintf(format, args...)
	}
}

func (c reader) seenEnd() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ends[c.p]
}

func (c reader) reportStale(seen int64, format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.report("fresh reads", "a client had seen %v up to offset %d, and then node %s %s", c.p, seen, c.m, fmt.Sprintf(format, args...))
}

func (c reader) exchange(req kmsg.Request, resp kmsg.Response) error {
	resp.SetVersion(req.GetVersion())
	body, err := roundTrip(c.conn, req, producerTimeout)
	if err != nil {
		return err
	}
	return resp.ReadFrom(body)
}

func (c reader) listOffset(timestamp int64) (int64, error) {
	var resp kmsg.ListOffsetsResponse
	err := c.exchange(&kmsg.ListOffsetsRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: c.p.topic,
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: c.p.number, CurrentLeaderEpoch: -1, Timestamp: timestamp}}}}}, &resp)
	if err != nil {
		return 0, err
	}
	result := resp.Topics[0].Partitions[0]
	return result.Offset, kerr.ErrorForCode(result.ErrorCode)
}

func (c reader) checkLatest() {
	seen := c.seenEnd()
	if end, err := c.listOffset(latest); err == nil && end < seen {
		c.reportStale(seen, "responds to ListOffsets with %d", end)
	}
}

// fetch sends one Fetch, and checks the response. It returns the offset at which a consumer continues.
func (c reader) fetch(from int64, wait time.Duration, maxBytes int32) (next int64, err error) {
	seen := c.seenEnd()
	var resp kmsg.FetchResponse
	err = c.exchange(&kmsg.FetchRequest{Version: leaderOnlyFetch, ReplicaID: -1, MaxWaitMillis: int32(wait.Milliseconds()), MinBytes: 1,
		MaxBytes: maxBytes, SessionEpoch: -1, Topics: []kmsg.FetchRequestTopic{{Topic: c.p.topic, Partitions: []kmsg.FetchRequestTopicPartition{{
			Partition: c.p.number, CurrentLeaderEpoch: -1, FetchOffset: from, LogStartOffset: -1, PartitionMaxBytes: maxBytes}}}}}, &resp)
	if err != nil {
		return from, err
	}
	if len(resp.Topics) == 0 {
		return from, errors.New("the response has no topic")
	}

	result := resp.Topics[0].Partitions[0]
	if result.ErrorCode == kerr.OffsetOutOfRange.Code {
		return c.reset(from, seen), kerr.OffsetOutOfRange
	}
	if result.ErrorCode != 0 {
		return from, kerr.ErrorForCode(result.ErrorCode)
	}

	next = c.deliver(result.RecordBatches, from)
	if result.HighWatermark < seen {
		c.reportStale(seen, "responds to a Fetch at %d with the high watermark %d", from, result.HighWatermark)
	}
	if next > from {
		c.countIfAhead(c.m, c.p, next, &c.paths.MemoryReads)
	}
	return next, nil
}

// reset returns the log start after OFFSET_OUT_OF_RANGE. Consumers ask only for offsets that exist or come next, so that error is
// right only below the log start.
func (c reader) reset(from, seen int64) int64 {
	start, err := c.listOffset(earliest)
	if err != nil {
		return from
	}
	if start <= from {
		c.reportStale(seen, "responds to a Fetch at %d with OFFSET_OUT_OF_RANGE, although the log starts at %d", from, start)
	}
	return max(from, start)
}

// deliver notes the records of a response, and returns the offset after them.
func (c reader) deliver(batches []byte, next int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		raw, rest, err := kafkawire.ParseBatch(batches)
		if err != nil {
			return next
		}
		batches, next = rest, raw.BaseOffset()+int64(raw.LastOffsetDelta())+1

		records, err := placedIn(raw)
		if err != nil {
			c.report("kept records", "node %s serves a damaged batch at offset %d of %v: %v", c.m, raw.BaseOffset(), c.p, err)
		}
		for _, rec := range records {
			c.place(c.m, c.p, rec)
		}
		c.delivered = append(c.delivered, records...)
	}
}

func placedIn(raw kafkawire.Batch) (all []placed, err error) {
	var b kmsg.RecordBatch
	if err := b.ReadFrom(raw); err != nil || !raw.ChecksumOK() {
		return nil, errors.Join(kerr.CorruptMessage, err)
	}

	records, err := kfake.BatchRecords(b)
	for _, one := range slices.DeleteFunc(records, func(one kmsg.Record) bool { return len(one.Headers) == 0 }) { // fillers have none
		number, err := strconv.Atoi(string(one.Headers[0].Value))
		if err != nil {
			return nil, err
		}
		all = append(all, placed{number, raw.BaseOffset() + int64(one.OffsetDelta)})
	}
	return all, err
}

// checkReads fails the round if the readers have seen a violation. From now on, the other oracles treat each delivered record as an
// acknowledged one.
func (r *round) checkReads() {
	rs := r.readers
	if rs == nil {
		return
	}

	rs.mu.Lock()
	delivered, check, violation := rs.delivered, rs.check, rs.violation
	rs.delivered, r.counts.paths = nil, rs.paths
	rs.mu.Unlock()
	if violation != "" {
		r.fail(check, "%s", violation)
	}
	for _, d := range delivered {
		r.records[d.number].acknowledged, r.records[d.number].offset = true, d.offset
	}
}

// checkPaths fails a round whose cluster does not acknowledge at the commit, or does not read from memory. A single broker gets no
// early acknowledgements.
func (r *round) checkPaths() {
	r.checkReads()
	if used := r.counts.paths; r.plan.brokers() > 1 && (used.EarlyAcks == 0 || used.MemoryReads == 0) {
		r.fail("coverage", "too few responses were ahead of the broker: %+v", used)
	}
}
