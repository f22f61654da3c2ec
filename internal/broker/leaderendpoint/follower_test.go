package leaderendpoint

import (
	"encoding/binary"
	"io"
	"math"
	"net"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

const brokerID = 7

var orders = broker.Partition{TopicID: [16]byte{1}, Topic: "orders"}

// follower plays a replica fetcher thread. Like Kafka's, it names a partition only if that has changed.
type follower struct {
	t     *testing.T
	conn  net.Conn
	epoch int32 // of the fetch session
	logs  map[partitionKey]*followerLog
	told  map[partitionKey]followerPosition

	responses chan *kmsg.FetchResponse // closed with the connection
}

type followerPosition struct {
	leaderEpoch int32
	start, end  int64
}

type followerLog struct {
	followerPosition
	highWatermark int64
	bases         []int64
	ignores       bool // it drops the batches of responses
}

// newTestServer must be called in a synctest bubble.
func newTestServer(t *testing.T) *Endpoint {
	e := New(Config{})
	e.server.brokerID.Store(brokerID)
	e.server.acceptSessions()
	e.state.Set(broker.Following{Active: true})
	t.Cleanup(e.stop)
	return e
}

func connect(t *testing.T, e *Endpoint) *follower {
	near, far := net.Pipe()
	go e.server.serve(t.Context(), far)
	f := &follower{t: t, conn: near, logs: make(map[partitionKey]*followerLog), told: make(map[partitionKey]followerPosition),
		responses: make(chan *kmsg.FetchResponse, 1)}
	go f.read()
	return f
}

func (f *follower) read() {
	defer close(f.responses)
	for {
		size, err := kafkawire.ReadFrameSize(f.conn, kafkawire.MaxFrameSize)
		if err != nil {
			return
		}
		frame := make([]byte, size)
		resp := &kmsg.FetchResponse{Version: 17}
		if _, err = io.ReadFull(f.conn, frame); err != nil {
			return // the endpoint has stopped in the middle of a response
		}
		_, frame, err = kafkawire.ParseResponseHeader(resp.Key(), resp.Version, frame)
		if err == nil {
			err = resp.ReadFrom(frame)
		}
		if err != nil {
			f.t.Errorf("read a response: %v", err)
			return
		}
		f.responses <- resp
	}
}

func (f *follower) add(p broker.Partition, end int64) *followerLog {
	log := &followerLog{followerPosition: followerPosition{leaderEpoch: 3, end: end}}
	f.logs[partitionKey{p.TopicID, p.Index}] = log
	return log
}

func (f *follower) request() *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxWaitMillis, req.SessionEpoch = 17, 500, f.epoch
	req.ReplicaState.ID = brokerID
	f.epoch++
	for key := range f.told {
		if f.logs[key] == nil {
			delete(f.told, key)
			req.ForgottenTopics = append(req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{TopicID: key.topic, Partitions: []int32{key.index}})
		}
	}
	for key, log := range f.logs {
		if told, known := f.told[key]; !known || told != log.followerPosition {
			f.told[key] = log.followerPosition
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition, p.CurrentLeaderEpoch, p.LogStartOffset, p.FetchOffset = key.index, log.leaderEpoch, log.start, log.end
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{TopicID: key.topic, Partitions: []kmsg.FetchRequestTopicPartition{p}})
		}
	}
	return req
}

// ask sends a request, and returns when the endpoint has handled it.
func (f *follower) ask(req kmsg.Request) {
	f.t.Helper()
	if _, err := f.conn.Write(kafkawire.AppendRequest(nil, kafkawire.RequestHeader{}, req)); err != nil {
		f.t.Fatal(err)
	}
	synctest.Wait()
}

// next handles a response as Kafka does, sends the next request, and returns the number of bytes in batches.
func (f *follower) next() (bytes int) {
	f.t.Helper()
	resp := <-f.responses
	if resp == nil || resp.ErrorCode != 0 || resp.SessionID == 0 {
		f.t.Fatalf("the response is %+v", resp)
	}
	for _, topic := range resp.Topics {
		for i := range topic.Partitions {
			bytes += len(topic.Partitions[i].RecordBatches)
			if log := f.logs[partitionKey{topic.TopicID, topic.Partitions[i].Partition}]; log != nil && !log.ignores {
				f.store(log, &topic.Partitions[i])
			}
		}
	}
	f.ask(f.request())
	return bytes
}

// store fails the test for whatever would make Kafka truncate the log, lower its high watermark, or stop fetching.
func (f *follower) store(log *followerLog, p *kmsg.FetchResponseTopicPartition) {
	f.t.Helper()
	first := int64(-1)
	for b, err := range kafkawire.Batches(p.RecordBatches) {
		epoch := int32(binary.BigEndian.Uint32(b[12:]))
		if err != nil || !b.ChecksumOK() || b.BaseOffset() < log.end || epoch != log.leaderEpoch {
			f.t.Fatalf("a log that ends at %d gets the batch %x: %v", log.end, b[:kafkawire.BatchHeaderLen], err)
		}
		if first < 0 {
			first = b.BaseOffset()
		}
		log.end = b.Offsets().End
		log.bases = append(log.bases, b.BaseOffset())
	}
	overflows := first >= 0 && log.end-1-first > math.MaxInt32
	if p.ErrorCode != 0 || p.DivergingEpoch.Epoch != -1 || p.HighWatermark != log.end || p.LogStartOffset > log.end || overflows {
		p.RecordBatches = nil
		f.t.Fatalf("a log that ends at %d gets %+v", log.end, p)
	}
	log.highWatermark = p.HighWatermark
	log.start = max(log.start, p.LogStartOffset)
}

// batchAt returns a batch with one record of about that size.
func batchAt(t testing.TB, offset int64, size int) Batch {
	record := kafkawire.Record{Payload: kafkawire.KeyValuePayload(nil, make([]byte, size))}
	raw, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{record}, -1, -1, -1)
	if err != nil {
		t.Fatal(err)
	}
	return Batch{Base: offset, End: offset + 1, Head: [kafkawire.BatchHeaderLen]byte(raw), Body: raw[kafkawire.BatchHeaderLen:]}
}
