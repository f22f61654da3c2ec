//go:build e2e

package following

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// leader is the least that a broker needs to follow: it serves Fetch from logs in memory. It never sends an error or a diverging
// epoch, because those make a follower truncate its log or pause for a second.
type leader struct {
	listener net.Listener
	login    string // what SASL/PLAIN must send; empty without SASL
	serving  sync.WaitGroup

	mu    sync.Mutex
	logs  map[partitionID]*leaderLog
	conns []net.Conn
}

type partitionID struct {
	topic  [16]byte
	number int32
}

type leaderLog struct {
	start   int64
	batches []kmsg.RecordBatch
	// lowestFetch is the lowest offset that the follower has asked for since takeLowestFetch.
	lowestFetch int64
}

func newLeader() *leader { return &leader{logs: make(map[partitionID]*leaderLog)} }

// listen serves until stop. The logs outlive that.
func (l *leader) listen(addr string, secure *tls.Config) error {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	if secure != nil {
		listener = tls.NewListener(listener, secure)
	}
	l.listener = listener

	l.serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			l.mu.Lock()
			l.conns = append(l.conns, conn)
			l.mu.Unlock()
			go l.serve(conn)
		}
	})
	return nil
}

func (l *leader) stop() {
	if l.listener == nil {
		return
	}
	l.listener.Close()
	l.serving.Wait()
	l.listener = nil

	l.mu.Lock()
	defer l.mu.Unlock()
	for _, conn := range l.conns {
		conn.Close()
	}
	l.conns = nil
}

// change calls edit with a partition's log.
func (l *leader) change(id partitionID, edit func(*leaderLog)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.logs[id] == nil {
		l.logs[id] = &leaderLog{lowestFetch: math.MaxInt64}
	}
	edit(l.logs[id])
}

func (l *leader) takeLowestFetch(id partitionID) (offset int64) {
	l.change(id, func(log *leaderLog) { offset, log.lowestFetch = log.lowestFetch, math.MaxInt64 })
	return offset
}

func (l *leader) serve(conn net.Conn) {
	defer conn.Close()
	admitted := l.login == ""
	for {
		correlation, req, err := readRequest(conn)
		if err != nil {
			return
		}

		resp := req.ResponseKind()
		switch req := req.(type) {
		case *kmsg.ApiVersionsRequest: // only before SASL
			resp.(*kmsg.ApiVersionsResponse).ApiKeys = []kmsg.ApiVersionsResponseApiKey{
				{ApiKey: int16(kmsg.SASLHandshake), MaxVersion: 1}, {ApiKey: int16(kmsg.SASLAuthenticate), MaxVersion: 1}}
		case *kmsg.SASLHandshakeRequest:
			resp.(*kmsg.SASLHandshakeResponse).SupportedMechanisms = []string{"PLAIN"}
		case *kmsg.SASLAuthenticateRequest:
			admitted = string(req.SASLAuthBytes) == l.login
			if !admitted {
				resp.(*kmsg.SASLAuthenticateResponse).ErrorCode = kerr.SaslAuthenticationFailed.Code
			}
		case *kmsg.FetchRequest:
			if !admitted {
				return
			}
			l.fetch(req, resp.(*kmsg.FetchResponse))
		default:
			return
		}
		if err := writeResponse(conn, correlation, resp); err != nil {
			return
		}
	}
}

// idleFetch is how long a Fetch waits if there is nothing to send.
const idleFetch = 50 * time.Millisecond

func (l *leader) fetch(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) {
	isEmpty := true
	for _, topic := range req.Topics {
		answered := kmsg.FetchResponseTopic{TopicID: topic.TopicID}
		for _, asked := range topic.Partitions {
			l.change(partitionID{topic.TopicID, asked.Partition}, func(log *leaderLog) {
				p := log.read(&asked)
				isEmpty = isEmpty && len(p.RecordBatches) == 0
				answered.Partitions = append(answered.Partitions, p)
			})
		}
		resp.Topics = append(resp.Topics, answered)
	}
	if isEmpty {
		<-time.After(idleFetch)
	}
}

func (log *leaderLog) read(asked *kmsg.FetchRequestTopicPartition) kmsg.FetchResponseTopicPartition {
	log.lowestFetch = min(log.lowestFetch, asked.FetchOffset)
	p := kmsg.NewFetchResponseTopicPartition()
	p.Partition = asked.Partition
	p.RecordBatches = []byte{}

	end := asked.FetchOffset
	due := slices.DeleteFunc(slices.Clone(log.batches), func(b kmsg.RecordBatch) bool { return b.FirstOffset < end })
	for _, b := range due {
		// The follower appends a response to one segment, whose offsets must fit 31 bits.
		if endOf(&b)-due[0].FirstOffset > math.MaxInt32 {
			break
		}
		// A log without leader epochs would be truncated to its high watermark.
		b.PartitionLeaderEpoch = asked.CurrentLeaderEpoch
		p.RecordBatches = b.AppendTo(p.RecordBatches)
		end = endOf(&b)
	}

	// The follower takes a lower high watermark too, and stops fetching if the log would start above it.
	p.HighWatermark = end
	p.LastStableOffset = end
	p.LogStartOffset = min(log.start, end)
	return p
}

func endOf(b *kmsg.RecordBatch) int64 { return b.FirstOffset + int64(b.LastOffsetDelta) + 1 }

func readRequest(conn net.Conn) (correlation int32, req kmsg.Request, err error) {
	frame, err := harness.ReadResponse(conn) // requests have the same framing
	if err != nil {
		return 0, nil, err
	}
	r := kbin.Reader{Src: frame}
	req = kmsg.RequestForKey(r.Int16())
	if req == nil {
		return 0, nil, errors.New("an unknown API")
	}
	req.SetVersion(r.Int16())
	correlation = r.Int32()
	r.NullableString() // the client id
	if req.IsFlexible() {
		kmsg.SkipTags(&r)
	}
	return correlation, req, req.ReadFrom(r.Src)
}

func writeResponse(conn net.Conn, correlation int32, resp kmsg.Response) error {
	frame := kbin.AppendInt32(make([]byte, 4), correlation)
	if resp.IsFlexible() && resp.Key() != int16(kmsg.ApiVersions) {
		frame = append(frame, 0)
	}
	frame = resp.AppendTo(frame)
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	_, err := conn.Write(frame)
	return err
}
