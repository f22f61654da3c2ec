//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const (
	memoryFetches    = "lockstep_memory_fetches_total"
	memoryFetchBytes = "lockstep_memory_fetch_bytes_total"

	migratedTopic   = "migrated"
	migratedRecords = 3
	mergedTopic     = "merged"
	zstdTopic       = "zstd"
	tailPartitions  = 2

	firstFetchWithSessions = 7
	firstFetchWithZstd     = 10
)

// tailTopics are the topics that both paths of Fetch serve, with their settings.
var tailTopics = map[string][]string{
	migratedTopic:  nil,
	mergedTopic:    nil,
	zstdTopic:      nil,
	"new":          nil,
	"compressed":   nil,
	"compacted":    {"cleanup.policy", "compact"},
	"append-time":  {"message.timestamp.type", "LogAppendTime"},
	"recompressed": {"compression.type", "lz4"},
}

func seedMigratedTopic(t *testing.T, b *harness.Broker) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	noError(t, harness.CreateLocalTopic(ctx, b.Addr(), migratedTopic, tailPartitions))
	for p := range int32(tailPartitions) {
		_, code, err := harness.RawProduce(ctx, b.Addr(), migratedTopic, p, harness.FixedBatch(make([]string, migratedRecords)...))
		noError(t, errors.Join(err, kerr.ErrorForCode(code)))
	}
}

func topicIDAt(t *testing.T, n *harness.Node, topic string) [16]byte {
	t.Helper()
	req := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	resp, err := harness.RawCall[*kmsg.MetadataResponse](t.Context(), n.KafkaAddr(), req)
	noError(t, err)
	return resp.Topics[0].TopicID
}

func fetchPartition(partition int32, offset int64) kmsg.FetchRequestTopicPartition {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, offset, 1<<20
	return p
}

// fetchPaths compares the responses from a node's memory with those from its broker. In each round it writes to all
// partitions, sends random requests at once, and repeats them when the batches have left the memory.
type fetchPaths struct {
	t        *testing.T
	lead     *harness.Node
	rnd      *rand.Rand
	ids      map[string][16]byte
	logs     map[harness.TopicPartition]*roundOffsets
	versions []int16
	missing  map[fetchCase]bool // not yet compared
	compared int
}

// roundOffsets are the offsets that a partition got in the current round.
type roundOffsets struct{ from, end int64 }

// fetchCase is what at least one response from memory must cover: records of a topic, in a version.
type fetchCase struct {
	version int16
	topic   string
	session bool
}

// fetchExchange is one Fetch with its response. A session has several in a row, on one connection.
type fetchExchange struct {
	req        *kmsg.FetchRequest
	frame      []byte
	resp       *kmsg.FetchResponse
	fromMemory bool
}

func (r *earlyRun) sameBytes(t *testing.T) {
	seed := harness.EnvInt(t, "E2E_SEED", 1)
	t.Logf("E2E_SEED=%d", seed)
	f := &fetchPaths{t: t, rnd: rand.New(rand.NewPCG(uint64(seed), 0)), ids: map[string][16]byte{}, logs: map[harness.TopicPartition]*roundOffsets{}}
	if outcomes, err := adopt(t.Context(), t, r.c.Node(1), migratedTopic); err != nil {
		t.Fatalf("adopt: %+v, %v", outcomes, err)
	}
	for topic, settings := range tailTopics {
		if topic != migratedTopic {
			f.lead = r.create(t, topic, tailPartitions, settings...)
		}
	}
	r.c.WaitBrokersHold(r.c.Nodes, migratedTopic, map[int32]int64{0: migratedRecords, 1: migratedRecords})
	r.c.WaitHealthy()
	f.prepare()
	f.compareAllCases()

	// The node patches a later leader epoch and the log start offset into the broker's responses.
	f.deleteOldRecords()
	next := r.c.Others(f.lead.ID)[0]
	f.lead.Must(t, "transfer", "--group", "0", "--to", strconv.Itoa(next.ID))
	f.lead = next
	r.c.WaitHealthy()
	f.compareAllCases()
}

func (f *fetchPaths) prepare() {
	for topic := range tailTopics {
		f.ids[topic] = topicIDAt(f.t, f.lead, topic)
		for p := range int32(tailPartitions) {
			end, err := harness.EndOffset(f.t.Context(), f.lead.KafkaAddr(), topic, p)
			noError(f.t, err)
			f.logs[harness.TopicPartition{Topic: topic, Partition: p}] = &roundOffsets{end, end}
		}
	}

	resp, err := harness.RawCall[*kmsg.ApiVersionsResponse](f.t.Context(), f.lead.KafkaAddr(), harness.APIVersionsRequest(3))
	noError(f.t, err)
	for _, api := range resp.ApiKeys {
		for v := api.MinVersion; api.ApiKey == kmsg.Fetch.Int16() && v <= api.MaxVersion; v++ {
			f.versions = append(f.versions, v)
		}
	}
}

func (f *fetchPaths) deleteOldRecords() {
	req := &kmsg.DeleteRecordsRequest{Version: 2, TimeoutMillis: 5000}
	for _, topic := range []string{migratedTopic, mergedTopic, "append-time"} {
		req.Topics = append(req.Topics, kmsg.DeleteRecordsRequestTopic{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 2}}})
	}
	resp, err := harness.RawCall[*kmsg.DeleteRecordsResponse](f.t.Context(), f.lead.KafkaAddr(), req)
	noError(f.t, err)
	for _, topic := range resp.Topics {
		noError(f.t, kerr.ErrorForCode(topic.Partitions[0].ErrorCode))
	}
}

func (f *fetchPaths) compareAllCases() {
	f.missing, f.compared = map[fetchCase]bool{}, 0
	for _, v := range f.versions {
		for topic := range tailTopics {
			if topic != zstdTopic || v >= firstFetchWithZstd {
				f.missing[fetchCase{v, topic, false}] = true
				f.missing[fetchCase{v, topic, v >= firstFetchWithSessions}] = true
			}
		}
	}

	rounds := 0
	for ; len(f.missing) > 0 && !f.t.Failed(); rounds++ {
		if rounds == 30 {
			f.t.Fatalf("these cases were never served from memory: %v", slices.Collect(maps.Keys(f.missing)))
		}
		f.round()
	}
	merges, err := f.lead.Merges(f.t.Context())
	if err != nil || merges.Batches == 0 {
		f.t.Errorf("no batch was merged: %v", err)
	}
	f.t.Logf("node %d: compared %d responses from memory with the broker's, in %d rounds and the versions %v", f.lead.ID, f.compared, rounds, f.versions)
}

func (f *fetchPaths) round() {
	// A node keeps batches only while consumers ask.
	f.once(f.request(12, f.topics(), func(o *roundOffsets) int64 { return o.end }))
	for _, topic := range f.topics() {
		for p := range int32(tailPartitions) {
			f.write(harness.TopicPartition{Topic: topic, Partition: p})
		}
	}

	var sessions [][]fetchExchange
	for begin := time.Now(); time.Since(begin) < time.Second; {
		sessions = append(sessions, f.exchange(f.randomSession()))
	}
	for _, topic := range f.topics() {
		for p := range tailPartitions {
			req := f.request(12, []string{topic}, func(o *roundOffsets) int64 { return o.end - 1 })
			req.Topics[0].Partitions = req.Topics[0].Partitions[p : p+1]
			harness.WaitFor(f.t, "the batches to leave the memory", 10*time.Second, func(context.Context) error {
				if f.once(req).fromMemory {
					return errors.New("the Fetch is still served from memory")
				}
				return nil
			})
		}
	}
	for _, session := range sessions {
		f.compare(session)
	}
}

func (f *fetchPaths) topics() []string { return slices.Sorted(maps.Keys(tailTopics)) }

// randomBatch encodes records with random keys, values and times. The codec is given by its number in a batch's attributes.
func (f *fetchPaths) randomBatch(records, codec int) []byte {
	var encoded []byte
	var latest int64
	for i := range int32(records) {
		r := kmsg.Record{OffsetDelta: i, TimestampDelta64: f.rnd.Int64N(1000), Key: []byte{'a' + byte(f.rnd.IntN(26))}}
		r.Value = bytes.Repeat([]byte{'a' + byte(f.rnd.IntN(26))}, f.rnd.IntN(200))
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		encoded = r.AppendTo(encoded)
		latest = max(latest, r.TimestampDelta64)
	}

	if codec != 0 {
		codecs := []kgo.CompressionCodec{1: kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}
		compressor, err := kgo.DefaultCompressor(codecs[codec])
		noError(f.t, err)
		encoded, _ = compressor.Compress(new(bytes.Buffer), encoded)
	}

	return harness.FixedBatch(make([]string, records)...).Fixed(func(b *kmsg.RecordBatch) {
		b.Attributes = int16(codec)
		b.Records = encoded
		b.FirstTimestamp = time.Now().UnixMilli() - 1000
		b.MaxTimestamp = b.FirstTimestamp + latest
	})
}

// write appends a few batches. Those of mergedTopic arrive at once, so that the leader merges them.
func (f *fetchPaths) write(to harness.TopicPartition) {
	o := f.logs[to]
	o.from = o.end
	var batches [][]byte
	for range 3 + f.rnd.IntN(3) {
		codec := map[string]int{"compressed": 1 + f.rnd.IntN(3), zstdTopic: 4, mergedTopic: int(to.Partition) * 2}[to.Topic]
		records := 1 + f.rnd.IntN(4)
		batches, o.end = append(batches, f.randomBatch(records, codec)), o.end+int64(records)
	}

	ctx, cancel := context.WithTimeout(f.t.Context(), 10*time.Second)
	defer cancel()
	conn := harness.KeptConn{Addr: f.lead.KafkaAddr()}
	defer conn.Close()
	atOnce := 2
	if to.Topic == mergedTopic {
		atOnce = len(batches)
	}
	for some := range slices.Chunk(batches, atOnce) {
		responses, err := conn.Burst(ctx, to, 5*time.Second, some...)
		noError(f.t, err)
		for _, p := range responses {
			noError(f.t, kerr.ErrorForCode(p.ErrorCode))
		}
	}
}

// request asks for all partitions of some topics, without a session, a wait or a limit that matters.
func (f *fetchPaths) request(version int16, topics []string, offset func(*roundOffsets) int64) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.SessionEpoch, req.MaxBytes = version, -1, 1<<20
	for _, topic := range topics {
		asked := kmsg.FetchRequestTopic{Topic: topic, TopicID: f.ids[topic]}
		for _, p := range f.rnd.Perm(tailPartitions) {
			asked.Partitions = append(asked.Partitions, fetchPartition(int32(p), offset(f.logs[harness.TopicPartition{Topic: topic, Partition: int32(p)}])))
		}
		req.Topics = append(req.Topics, asked)
	}
	return req
}

// randomSession returns one request without a session, or the first three of a session. It prefers the cases that are missing.
func (f *fetchPaths) randomSession() []*kmsg.FetchRequest {
	topics := f.topics()
	f.rnd.Shuffle(len(topics), func(i, j int) { topics[i], topics[j] = topics[j], topics[i] })
	var c fetchCase
	for range 100 {
		c = fetchCase{version: f.versions[f.rnd.IntN(len(f.versions))], topic: topics[0]}
		c.session = c.version >= firstFetchWithSessions && f.rnd.IntN(2) == 0
		if f.missing[c] {
			break
		}
	}

	topics = topics[:1+f.rnd.IntN(len(topics))]
	first := f.randomRequest(c.version, topics)
	if !c.session {
		return []*kmsg.FetchRequest{first}
	}
	first.SessionEpoch = 0
	all := []*kmsg.FetchRequest{first}
	for epoch := range int32(2) {
		req := f.randomRequest(c.version, topics[:1+f.rnd.IntN(len(topics))])
		req.SessionEpoch = epoch + 1
		all = append(all, req)
	}
	return all
}

// randomRequest has records in its first partition, because only then can the broker be made to serve it.
func (f *fetchPaths) randomRequest(version int16, topics []string) *kmsg.FetchRequest {
	atEnd := int64(0)
	req := f.request(version, topics, func(o *roundOffsets) int64 {
		offset := min(o.from+f.rnd.Int64N(o.end-o.from+atEnd), o.end)
		atEnd = 4
		return offset
	})
	req.IsolationLevel = int8(f.rnd.IntN(2))
	if f.rnd.IntN(2) == 0 {
		f.limitNearTheSize(req)
	}
	req.MinBytes, req.MaxWaitMillis = []int32{0, 1, 1, f.rnd.Int32N(4000), 1 << 20}[f.rnd.IntN(5)], f.rnd.Int32N(4)
	return req
}

// limitNearTheSize sets limits that the records just fit, or in some requests just exceed.
func (f *fetchPaths) limitNearTheSize(req *kmsg.FetchRequest) {
	lowest := []int32{0, 0, -1, -300}[f.rnd.IntN(4)]
	near := func(size int) int32 { return max(int32(size)+lowest+f.rnd.Int32N(2-lowest), 0) }
	total := 0
	for i, topic := range f.once(req).resp.Topics {
		for j, p := range topic.Partitions {
			total += len(p.RecordBatches)
			if f.rnd.IntN(2) == 0 {
				req.Topics[i].Partitions[j].PartitionMaxBytes = near(len(p.RecordBatches))
			}
		}
	}
	if f.rnd.IntN(2) == 0 {
		req.MaxBytes = near(total)
	}
}

func (f *fetchPaths) once(req *kmsg.FetchRequest) fetchExchange {
	return f.exchange([]*kmsg.FetchRequest{req})[0]
}

// exchange sends requests on a new connection. The node chooses a session's id at random, so the frames have it zeroed.
func (f *fetchPaths) exchange(requests []*kmsg.FetchRequest) (all []fetchExchange) {
	conn, err := net.Dial("tcp", f.lead.KafkaAddr())
	noError(f.t, err)
	defer conn.Close()
	noError(f.t, conn.SetDeadline(time.Now().Add(20*time.Second)))

	session, served := int32(0), harness.Metric(f.t, f.lead, memoryFetches)
	for _, req := range requests {
		req.SessionID = session
		_, err := conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("e2e")).AppendRequest(nil, req, 1))
		noError(f.t, err)
		frame, err := harness.ReadResponse(conn)
		noError(f.t, err)
		response, err := harness.DecodeResponse(req, frame[4:])
		noError(f.t, err)
		resp := response.(*kmsg.FetchResponse)
		noError(f.t, kerr.ErrorForCode(resp.ErrorCode))

		if session = resp.SessionID; session != 0 {
			at := 4 + harness.BoolInt(resp.IsFlexible()) + 4 + 2 // correlation id, tags, throttle time and error code
			clear(frame[at : at+4])
		} else if req.SessionEpoch >= 0 {
			f.t.Fatalf("Fetch %d got no session", req.Version)
		}
		before := served
		served = harness.Metric(f.t, f.lead, memoryFetches)
		all = append(all, fetchExchange{req, frame, resp, served > before})
	}
	return all
}

// compare repeats a session now that only the broker has its records.
func (f *fetchPaths) compare(session []fetchExchange) {
	var requests []*kmsg.FetchRequest
	for _, x := range session {
		requests = append(requests, x.req)
	}
	for i, later := range f.exchange(requests) {
		x := session[i]
		switch {
		case later.fromMemory:
			f.t.Fatalf("a Fetch of batches that have left the memory was served from it: %+v", x.req)
		case !sameResponse(x, later):
			f.t.Errorf("the responses differ\nrequest: %+v\nfirst (from memory: %t): %s\nfrom the broker: %s", x.req, x.fromMemory, showFetched(x.resp), showFetched(later.resp))
			return
		case x.fromMemory:
			f.compared++
			f.noteCovered(x)
		}
	}
}

// sameResponse allows one difference. If the node streams the broker's incremental response, it cannot leave out the partitions
// that have nothing new.
func sameResponse(first, later fetchExchange) bool {
	if same := bytes.Equal(first.frame, later.frame); same || first.req.SessionEpoch <= 0 {
		return same
	}
	if !first.fromMemory {
		dropUnchanged(first.resp, later.resp)
	}
	dropUnchanged(later.resp, first.resp)
	later.resp.SessionID = first.resp.SessionID
	return bytes.Equal(first.resp.AppendTo(nil), later.resp.AppendTo(nil))
}

// dropUnchanged removes the partitions that have neither records nor an error, and that another response has left out.
func dropUnchanged(resp, other *kmsg.FetchResponse) {
	for i, topic := range resp.Topics {
		resp.Topics[i].Partitions = slices.DeleteFunc(topic.Partitions, func(p kmsg.FetchResponseTopicPartition) bool {
			return len(p.RecordBatches) == 0 && p.ErrorCode == 0 && !slices.ContainsFunc(other.Topics, func(t kmsg.FetchResponseTopic) bool {
				return t.Topic == topic.Topic && t.TopicID == topic.TopicID &&
					slices.ContainsFunc(t.Partitions, func(o kmsg.FetchResponseTopicPartition) bool { return o.Partition == p.Partition })
			})
		})
	}
	resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.FetchResponseTopic) bool { return len(t.Partitions) == 0 })
}

func (f *fetchPaths) noteCovered(x fetchExchange) {
	if x.req.SessionEpoch == 0 { // only later responses of a session are incremental
		return
	}
	for _, topic := range x.resp.Topics {
		hasRecords := slices.ContainsFunc(topic.Partitions, func(p kmsg.FetchResponseTopicPartition) bool { return len(p.RecordBatches) > 0 })
		for name, id := range f.ids {
			if hasRecords && (name == topic.Topic || id == topic.TopicID) {
				delete(f.missing, fetchCase{x.req.Version, name, x.req.SessionEpoch > 0})
			}
		}
	}
}

func showFetched(resp *kmsg.FetchResponse) (text string) {
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			records := p.RecordBatches
			p.RecordBatches = nil
			text += fmt.Sprintf("\n\t%s %x: %+v, %d bytes that begin with %.61x", topic.Topic, topic.TopicID, p, len(records), records)
		}
	}
	return text
}
