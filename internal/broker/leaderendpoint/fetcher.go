package leaderendpoint

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker/batchframe"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// fetcher is a connection from one of the broker's replica fetcher threads, with its fetch session (KIP-227). The thread sends a
// request only when it has handled the last response, and names only the partitions that have changed. The server's mu guards it.
type fetcher struct {
	server *server
	wake   chan struct{} // capacity 1

	sessionEpoch int32 // of the next incremental request; 0: there is no fetch session
	partitions   map[partitionKey]*partition
	answered     []*partition // those of the last response

	ready        []*partition // those for the next response, in the order in which they are served
	readyBytes   int          // offered since a response last had room for everything
	due          time.Time    // of the next response; zero: it has nothing
	lastWithData time.Time
}

// partition is one that the broker fetches.
type partition struct {
	key     partitionKey
	fetcher *fetcher // nil when the broker has stopped fetching it in this way
	epoch   int32    // the leader epoch

	start, end int64 // of the broker's log, by its last request
	sentEnd    int64 // where its log ends with the last response

	isReady    bool // it is in fetcher.ready
	isAnswered bool // it is in fetcher.answered
	isShown    bool // the broker has handled a response, and so has a high watermark at the end of its log
}

func (p *partition) isSettled() bool { return p.isShown && !p.isAnswered }

const (
	// maxRequestBytes is enough for a request about a million partitions.
	maxRequestBytes = 64 << 20
	// firstRequestWithin limits how long a connection that is not the broker's stays open.
	firstRequestWithin = 10 * time.Second
	// firstFetchByID is the first version of Fetch that names topics by their ids.
	firstFetchByID = kafkawire.LastFetchByName + 1
)

// serve returns when the connection or ctx has ended.
func (s *server) serve(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	f := &fetcher{server: s, wake: make(chan struct{}, 1), partitions: make(map[partitionKey]*partition)}
	defer f.close()

	err := f.serveRequests(ctx, conn)
	s.log.Debug("a connection to the leader endpoint has ended", "remote", conn.RemoteAddr(), "error", err)
}

func (f *fetcher) serveRequests(ctx context.Context, conn net.Conn) error {
	requests := bufio.NewReader(conn)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var frame batchframe.Frame
	// A fetcher thread that hangs keeps its connection open, so only a deadline ends its sessions.
	for patience := firstRequestWithin; ; patience = f.server.requestTimeout {
		if err := conn.SetReadDeadline(time.Now().Add(patience)); err != nil {
			return err
		}
		correlationID, req, err := readFetch(requests, f.server.brokerID.Load())
		if err == nil {
			err = f.receive(req)
		}
		if err != nil {
			return err
		}

		f.awaitDue(ctx, timer, time.Duration(req.MaxWaitMillis)*time.Millisecond)
		f.encodeResponse(&frame, correlationID)
		if err := conn.SetWriteDeadline(time.Now().Add(f.server.requestTimeout)); err != nil {
			return err
		}
		if err := frame.Send(conn); err != nil {
			return err
		}
	}
}

// readFetch returns an error for anything but a Fetch of the broker.
func readFetch(r io.Reader, brokerID int32) (correlationID int32, req *kmsg.FetchRequest, err error) {
	size, err := kafkawire.ReadFrameSize(r, maxRequestBytes)
	if err != nil {
		return 0, nil, err
	}
	frame, err := io.ReadAll(io.LimitReader(r, int64(size)))
	if err != nil {
		return 0, nil, err
	}
	header, body, err := kafkawire.ParseRequestHeader(frame)
	if err != nil {
		return 0, nil, err
	}
	if header.Key != int16(kmsg.Fetch) || header.Version < firstFetchByID {
		return 0, nil, fmt.Errorf("%s version %d is not a follower's request", kmsg.NameForKey(header.Key), header.Version)
	}
	parsed, err := kafkawire.ParseRequest(header, body)
	if err != nil {
		return 0, nil, err
	}

	req = parsed.(*kmsg.FetchRequest)
	if id := max(req.ReplicaID, req.ReplicaState.ID); id != brokerID { // each version has one of them, and -1 in the other
		return 0, nil, fmt.Errorf("replica %d is not this node's broker", id)
	}
	return header.CorrelationID, req, nil
}

// receive notes what a request says of the broker's logs. After an error the connection is closed, and the follower begins a new
// fetch session.
func (f *fetcher) receive(req *kmsg.FetchRequest) error {
	s := f.server
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case req.SessionEpoch == 0:
		f.forgetAll()
		s.fetchers[f] = struct{}{}
	case req.SessionEpoch != f.sessionEpoch:
		return fmt.Errorf("the fetch session has epoch %d, not %d", f.sessionEpoch, req.SessionEpoch)
	}
	f.sessionEpoch = req.SessionEpoch%math.MaxInt32 + 1

	for _, t := range req.ForgottenTopics {
		for _, index := range t.Partitions {
			if p := f.partitions[partitionKey{t.TopicID, index}]; p != nil {
				p.forget(errNotFetched)
			}
		}
	}
	for _, t := range req.Topics {
		for i := range t.Partitions {
			f.update(partitionKey{t.TopicID, t.Partitions[i].Partition}, &t.Partitions[i])
		}
	}
	for _, p := range f.answered {
		f.settle(p)
	}
	clear(f.answered)
	f.answered = f.answered[:0]
	return nil
}

func (f *fetcher) update(key partitionKey, asked *kmsg.FetchRequestTopicPartition) {
	p := f.server.fetched[key]
	switch {
	case p == nil:
	case p.fetcher != f || p.epoch != asked.CurrentLeaderEpoch:
		p.forget(errNotFetched)
	case p.sentEnd != asked.FetchOffset:
		p.forget(errNotStored)
	default:
		p.start = asked.LogStartOffset
		p.end = asked.FetchOffset
		return
	}
	f.add(key, asked.CurrentLeaderEpoch, asked.LogStartOffset, asked.FetchOffset)
}

// add begins to serve a partition. The next response gives it a high watermark.
func (f *fetcher) add(key partitionKey, epoch int32, start, end int64) {
	p := &partition{key: key, fetcher: f, epoch: epoch, start: start, end: end, sentEnd: end}
	f.partitions[key] = p
	f.server.fetched[key] = p
	f.offer(p, 0, false)
}

// settle is called for a partition of the last response, when the next request has been read.
func (f *fetcher) settle(p *partition) {
	if p.fetcher == nil {
		return
	}
	if p.end != p.sentEnd {
		p.forget(errNotStored)
		f.add(p.key, p.epoch, p.start, p.end)
		return
	}
	p.isAnswered = false
	p.isShown = true
	if session := f.server.sessions[p.key]; session != nil {
		session.noteSettled(p)
	}
}

// forget ends the partition's session, unless that still waits to be opened.
func (p *partition) forget(cause error) {
	s := p.fetcher.server
	delete(p.fetcher.partitions, p.key)
	delete(s.fetched, p.key)
	p.fetcher = nil
	if session := s.sessions[p.key]; session != nil && session.open {
		session.end(cause)
	} else if session != nil {
		watch.Signal(s.sessionWaits)
	}
}

func (f *fetcher) forgetAll() {
	for _, p := range f.partitions {
		p.forget(errNotFetched)
	}
}

func (f *fetcher) close() {
	f.server.mu.Lock()
	defer f.server.mu.Unlock()
	f.forgetAll()
	delete(f.server.fetchers, f)
}
