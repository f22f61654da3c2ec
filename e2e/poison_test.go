//go:build e2e

package e2e

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// poisonMarker makes the test build take a batch unchecked.
const poisonMarker = "lockstep.test.poison"

// record is one record as it is encoded in a batch.
func record(offsetDelta int32, value string) []byte {
	r := kmsg.NewRecord()
	r.OffsetDelta, r.Value = offsetDelta, []byte(value)
	r.Length = int32(len(r.AppendTo(nil)) - 1)
	return r.AppendTo(nil)
}

// poisons are batches that no broker may take, by what is wrong with them. Their
// headers are in order: that is what the state machine rests on.
var poisons = map[string]struct {
	records    []byte
	count      int32
	attributes int16
	code       int16 // Kafka 4.3's response
}{
	"garbage":                             {records: []byte(poisonMarker + " and no records"), count: 1, code: kerr.InvalidRecord.Code},
	"a record fewer than the header says": {records: append(record(0, poisonMarker), record(1, "b")...), count: 3, code: kerr.InvalidRecord.Code},
	"a record more than the header says":  {records: append(record(0, poisonMarker), record(1, "b")...), count: 1, code: kerr.InvalidRecord.Code},
	"gzip, a record fewer":                {records: append(harness.Gzipped(append(record(0, "a"), record(1, "b")...)), poisonMarker...), count: 3, attributes: 1, code: kerr.InvalidRecord.Code},
	"gzip that is none":                   {records: []byte(poisonMarker + " and no gzip"), count: 1, attributes: 1, code: kerr.UnknownServerError.Code},
	"snappy that is none":                 {records: []byte(poisonMarker + " and no snappy"), count: 1, attributes: 2, code: kerr.UnknownServerError.Code},
	"lz4 that is none":                    {records: []byte(poisonMarker + " and no lz4"), count: 1, attributes: 3, code: kerr.UnknownServerError.Code},
	"zstd that is none":                   {records: []byte(poisonMarker + " and no zstd"), count: 1, attributes: 4, code: kerr.UnknownServerError.Code},
	"an unknown codec":                    {records: []byte(poisonMarker + " and no codec"), count: 1, attributes: 5, code: kerr.UnknownServerError.Code},
}

// poisoned returns a batch of poisons, of no idempotent producer.
func poisoned(name string) []byte {
	p := poisons[name]
	b := kmsg.NewRecordBatch()
	b.Magic, b.PartitionLeaderEpoch, b.Attributes = 2, -1, p.attributes
	b.LastOffsetDelta, b.NumRecords = p.count-1, p.count
	b.FirstTimestamp = time.Now().UnixMilli()
	b.MaxTimestamp = b.FirstTimestamp
	b.ProducerID, b.ProducerEpoch, b.FirstSequence = -1, -1, -1
	b.Records = p.records
	raw := b.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[8:], uint32(len(raw)-12))
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], harness.Castagnoli))
	return raw
}

// TestKafkaRefusesPoison holds a real broker to how it refuses what it cannot
// read: with a code that says that the batch is at fault, or where it has no code
// for that, with UNKNOWN_SERVER_ERROR every time. None may be taken.
func TestKafkaRefusesPoison(t *testing.T) {
	b := harness.NewBroker(t, harness.RunDir(t)+"/kafka", 11)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	const topic = "facts"
	if err := harness.CreateLocalTopic(ctx, b.Addr(), topic, 1); err != nil {
		t.Fatal(err)
	}
	for name, p := range poisons {
		for range 2 {
			base, code, _, err := harness.RawProduceBytes(ctx, b.Addr(), topic, 0, poisoned(name), 5*time.Second)
			if err != nil || code != p.code {
				t.Errorf("%s: base offset %d, error %v, %v; want %v", name, base, kerr.ErrorForCode(code), err, kerr.ErrorForCode(p.code))
			}
		}
	}
	if end, err := harness.EndOffset(ctx, b.Addr(), topic, 0); err != nil || end != 0 {
		t.Errorf("the log ends at %d, %v: something was taken", end, err)
	}
}

// poisonRun is a cluster under load that is given poison. The partitions of the
// other topic have clients of their own: Kafka responds to a Produce request as a
// whole, and what shares one with the poisoned partition waits with it. Its
// methods are called from the test goroutine only.
type poisonRun struct {
	t      *testing.T
	ctx    context.Context
	c      *harness.Cluster
	w      *harness.Workload // of the poisoned topic's one partition
	others *harness.Workload
}

const (
	poisonTopic = "poisoned"
	otherTopic  = "others"
	otherParts  = 6
)

// settle returns when every partition goes on.
func (r *poisonRun) settle() {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, harness.SettleWithin)
	defer cancel()
	now := time.Now()
	if err := errors.Join(r.w.H.WaitAcks(ctx, 1, now, 10), r.others.H.WaitAcks(ctx, otherParts, now, 10)); err != nil {
		r.t.Fatal(err)
	}
}

// gaps are the longest pauses since begin, of the poisoned partition and of the
// other one that waited longest.
func (r *poisonRun) gaps(begin time.Time) (own, others time.Duration) {
	now := time.Now()
	return r.w.H.WorstGap([]int32{0}, begin, now), r.others.H.WorstGap([]int32{0, 1, 2, 3, 4, 5}, begin, now)
}

// leader returns the leader of the partition that gets the poison.
func (r *poisonRun) leader() (n *harness.Node) {
	r.t.Helper()
	harness.WaitFor(r.t, "a leader", 30*time.Second, func(ctx context.Context) error {
		led, err := harness.PartitionLeaders(ctx, r.c.Nodes[0], poisonTopic, 1)
		if err == nil {
			n = r.c.Node(led[0])
		}
		return err
	})
	return n
}

var refusedOffset = regexp.MustCompile(`permanently refuses a committed batch.* offset=(\d+) `)

// refused returns when a node, whose log had so many lines that say so before,
// says of another batch that its broker refuses it, and where.
func (r *poisonRun) refused(n *harness.Node, before int) (offset string) {
	r.t.Helper()
	harness.WaitFor(r.t, "a refusal", 30*time.Second, func(context.Context) error {
		lines := n.LogLines("permanently refuses a committed batch")
		if len(lines) <= before {
			return fmt.Errorf("node %d says nothing", n.ID)
		}
		m := refusedOffset.FindStringSubmatch(lines[len(lines)-1])
		if m == nil {
			r.t.Fatalf("no offset in %q", lines[len(lines)-1])
		}
		offset = m[1]
		return nil
	})
	return offset
}

// cutEverywhere returns when every node took the batch at an offset out.
func (r *poisonRun) cutEverywhere(offset string) {
	r.t.Helper()
	harness.WaitFor(r.t, "the cut at offset "+offset, 30*time.Second, func(context.Context) error {
		for _, n := range r.c.Serving() {
			if !slices.ContainsFunc(n.LogLines("at a batch that all brokers reject"), func(s string) bool {
				return strings.HasSuffix(s, " offset="+offset)
			}) {
				return fmt.Errorf("node %d did not", n.ID)
			}
		}
		return nil
	})
}

// TestPoisonedBatch: a batch that the checks let through and every broker refuses
// delays its own partition only, and is cut; its producer is told; nothing
// acknowledged is touched; a kill in between changes nothing. A batch that one
// broker alone refuses costs that broker its copy, until it is rebuilt.
func TestPoisonedBatch(t *testing.T) { poisonedBatch(t, false, (*poisonRun).killed) }

// poisonedBatch takes what is to be done with a node down.
func poisonedBatch(t *testing.T, witness bool, oneDown func(*poisonRun)) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Program: &harness.Sabotaged, Witness: witness})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	c.CreateTopic(c.Node(1), poisonTopic, 1)
	c.CreateTopic(c.Node(1), otherTopic, otherParts)
	r := &poisonRun{t: t, ctx: ctx, c: c}
	r.w = harness.StartWorkload(t, c.Bootstrap(), poisonTopic, 1, 50*time.Millisecond, "p1")
	r.others = harness.StartWorkload(t, c.Bootstrap(), otherTopic, otherParts, 50*time.Millisecond, "p2")
	r.settle()
	begin := time.Now()
	if err := r.others.H.WaitAcks(ctx, otherParts, begin, 200); err != nil {
		t.Fatal(err)
	}
	own, others := r.gaps(begin)
	t.Logf("longest gaps without poison: %s, others %s", harness.Ms(own), harness.Ms(others))

	for _, name := range []string{"garbage", "gzip that is none"} {
		r.poison(name)
	}
	oneDown(r)
	r.oneRefuses()

	flush, cancelFlush := context.WithTimeout(ctx, time.Minute)
	defer cancelFlush()
	for _, w := range []*harness.Workload{r.w, r.others} {
		if err := w.StopProducing(flush); err != nil {
			t.Errorf("wait for the last answers: %v", err)
		}
	}
	for topic, w := range map[string]*harness.Workload{poisonTopic: r.w, otherTopic: r.others} {
		parts := int32(len(w.H.Ends()))
		c.WaitBrokersHold(c.Serving(), topic, w.H.Ends())
		w.H.Check(c.ReadBrokers(c.Serving(), topic, parts), parts).Report(t)
	}
	c.Verify()
}

// poisonLimit is the longest pause that poison may give to other partitions. The
// poisoned one itself waits longer where the broker says UNKNOWN_SERVER_ERROR.
const poisonLimit = time.Second

// send repeats a poison as a producer would. If it meets other batches in the leader's queue, they cannot
// be merged, and all are to be sent again.
func (r *poisonRun) send(lead *harness.Node, name string) (code int16, msg string, err error) {
	for range 20 {
		_, code, msg, err = harness.RawProduceBytes(r.ctx, lead.KafkaAddr(), poisonTopic, 0, poisoned(name), 25*time.Second)
		if err != nil || code != kerr.NotLeaderForPartition.Code {
			break
		}
	}
	return code, msg, err
}

func (r *poisonRun) poison(name string) {
	t, want := r.t, poisons[name].code
	t.Helper()
	lead := r.leader()
	before := len(lead.LogLines("permanently refuses a committed batch"))
	counted := map[int]float64{}
	for _, n := range r.c.Serving() {
		counted[n.ID] = harness.Metric(t, n, `lockstep_recoveries_total{path="cut"}`)
	}
	begin := time.Now()
	code, msg, err := r.send(lead, name)
	if err != nil || code != want {
		t.Fatalf("%s: answered %v %q, %v; want %v", name, kerr.ErrorForCode(code), msg, err, kerr.ErrorForCode(want))
	}
	answered := time.Since(begin)
	offset := r.refused(lead, before)
	r.cutEverywhere(offset)
	r.settle()
	own, others := r.gaps(begin)
	if others > poisonLimit {
		t.Errorf("%s: another partition paused for %s, want at most %s", name, harness.Ms(others), poisonLimit)
	}
	for _, n := range r.c.Serving() {
		if now := harness.Metric(t, n, `lockstep_recoveries_total{path="cut"}`); now != counted[n.ID]+1 {
			t.Errorf("%s: node %d counts %v cuts, before it were %v", name, n.ID, now, counted[n.ID])
		}
	}
	t.Logf("%s at offset %s: producer told %v after %s; longest gap of its partition %s, of others %s",
		name, offset, kerr.ErrorForCode(code), harness.Ms(answered), harness.Ms(own), harness.Ms(others))
}

// killed kills the leader of the poisoned partition when it and another node
// refuse the batch. The third node is down until then: it must be asked too.
func (r *poisonRun) killed() {
	t := r.t
	t.Helper()
	lead := r.leader()
	two := r.c.Others(lead.ID)
	awake, away := two[0], two[1]
	before := map[int]int{}
	for _, n := range r.c.Serving() {
		before[n.ID] = len(n.LogLines("permanently refuses a committed batch"))
	}
	kill := func(n *harness.Node) {
		t.Helper()
		if err := n.Proc.Kill9(); err != nil {
			t.Fatal(err)
		}
	}
	kill(away)
	lead, other := r.leaderAmong(lead, awake)
	gone := make(chan error, 1)
	go func() {
		code, _, err := r.send(lead, "garbage")
		if err == nil {
			err = fmt.Errorf("answered %w", kerr.ErrorForCode(code))
		}
		gone <- err
	}()
	offset := r.refused(lead, before[lead.ID])
	if same := r.refused(other, before[other.ID]); same != offset {
		t.Fatalf("refused at offset %s on node %d, %s on node %d", offset, lead.ID, same, other.ID)
	}
	if slices.ContainsFunc(lead.LogLines("at a batch that all brokers reject"), func(s string) bool { return strings.HasSuffix(s, " offset="+offset) }) {
		t.Fatal("cut although one node could not be asked")
	}
	kill(lead)
	t.Logf("killed the leader after the refusal at offset %s: its producer got %v", offset, <-gone)
	begin := time.Now()
	lead.StartProxy(t)
	away.StartProxy(t)
	r.c.WaitHealthy()
	r.cutEverywhere(offset)
	r.settle()
	t.Logf("cut, healthy and going on %s after both were started", harness.Ms(time.Since(begin)))
}

// leaderAmong returns which of two nodes leads the partition, and the other.
func (r *poisonRun) leaderAmong(a, b *harness.Node) (lead, other *harness.Node) {
	r.t.Helper()
	harness.WaitFor(r.t, "a leader", 30*time.Second, func(ctx context.Context) error {
		led, err := harness.PartitionLeaders(ctx, a, poisonTopic, 1)
		if err != nil {
			return err
		}
		switch lead, other = a, b; led[0] {
		case a.ID:
			return nil
		case b.ID:
			lead, other = b, a
			return nil
		}
		return fmt.Errorf("node %d leads, which is down", led[0])
	})
	return lead, other
}

// oneRefuses changes a setting of the topic on a follower's broker,
// so that it alone refuses a batch. The batch is compressed, because a certain one gets another attempt, for which the node restores
// the setting.
func (r *poisonRun) oneRefuses() {
	t := r.t
	t.Helper()
	lead := r.leader()
	n := r.c.Others(lead.ID)[0]
	if err := setTopic(r.ctx, n.Broker.Addr(), poisonTopic, "max.message.bytes", "1500"); err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	b := harness.Batch{ProducerID: -1, Epoch: -1, Sequence: -1}
	for range 1000 {
		b.Values = append(b.Values, harness.Payload("large", r.w.H.Sent("large", 0), 0))
	}
	base, code, _, err := harness.RawProduceBytes(r.ctx, lead.KafkaAddr(), poisonTopic, 0, gzipBatch(b.Encode()), 5*time.Second)
	if err != nil || code != 0 {
		t.Fatalf("a batch that one broker refuses: answered %v, %v", kerr.ErrorForCode(code), err)
	}
	for i := range b.Values {
		r.w.H.Ack("large", i, base+int64(i), time.Now())
	}
	acked := time.Since(begin)
	harness.WaitFor(t, "a quarantine", 30*time.Second, func(context.Context) error {
		if len(n.LogLines("partition quarantined")) == 0 {
			return fmt.Errorf("node %d keeps its copy", n.ID)
		}
		return nil
	})
	noticed := time.Since(begin)
	if got := harness.Metric(t, n, `lockstep_quarantines_total{cause="refused"}`); got != 1 {
		t.Errorf("node %d counts %v quarantines because of a refusal, want 1: %v", n.ID, got, n.LogLines("partition quarantined"))
	}
	r.settle()
	r.c.WaitHealthy()
	t.Logf("refused by node %d alone: acknowledged after %s, out of service after %s, rebuilt and healthy after %s",
		n.ID, harness.Ms(acked), harness.Ms(noticed), harness.Ms(time.Since(begin)))
}

// gzipBatch compresses the records of a batch.
func gzipBatch(plain []byte) []byte {
	const headerLen, attributes = 61, 21
	raw := slices.Concat(plain[:headerLen], harness.Gzipped(plain[headerLen:]))
	binary.BigEndian.PutUint16(raw[attributes:], 1)
	binary.BigEndian.PutUint32(raw[8:], uint32(len(raw)-12))
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[attributes:], harness.Castagnoli))
	return raw
}

// setTopic changes one setting of a topic at one broker.
func setTopic(ctx context.Context, addr, topic, name, value string) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.SetVersion(1)
	res := kmsg.NewIncrementalAlterConfigsRequestResource()
	res.ResourceType, res.ResourceName = kmsg.ConfigResourceTypeTopic, topic
	c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	c.Name, c.Op, c.Value = name, kmsg.IncrementalAlterConfigOpSet, &value
	res.Configs = append(res.Configs, c)
	req.Resources = append(req.Resources, res)
	resp, err := harness.RawCall[*kmsg.IncrementalAlterConfigsResponse](ctx, addr, req)
	if err != nil {
		return err
	}
	if len(resp.Resources) != 1 || resp.Resources[0].ErrorCode != 0 {
		return fmt.Errorf("set %s of topic %s at %s: %+v", name, topic, addr, resp.Resources)
	}
	return nil
}
