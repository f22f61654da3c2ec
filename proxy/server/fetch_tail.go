package server

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/upstream"
)

// A consumer at the end of all its partitions is served from the node's memory, with the response that the broker would give. The
// node does so only where that response is plain: it leads every partition, nothing is refused, and all records fit the limits. In
// any other case the broker gets the request, also in the middle of its wait.

// keepLoginEvery is how often the broker gets a Fetch of a client that has logged in. It would close an idle connection, and the
// node cannot repeat the login.
const keepLoginEvery = 10 * time.Second

// tailRead is a Fetch that is served from memory.
type tailRead struct {
	*fetchState
	keys     []proxy.TopicPartition
	wake     chan struct{}
	stop     func()
	deadline time.Time

	batches []kafkawire.Batch // of all partitions, in their order
	found   []foundTail       // by partition
	bytes   int
}

// memoryPoll is a connection's Fetch that waits in memory.
type memoryPoll struct {
	handOver chan struct{} // closed when the broker must get it
	expire   chan struct{} // closed when it must respond with what it has
	done     chan struct{} // closed when it has its response, or the broker has it
}

// endMemoryPoll passes a waiting Fetch to the broker. The reader calls it before the next request, because the broker must get a
// connection's requests in their order, and when the connection ends.
func (c *conn) endMemoryPoll() {
	if poll := c.clientState.fetches.poll; poll != nil {
		close(poll.handOver)
		<-poll.done
		c.clientState.fetches.poll = nil
	}
}

type foundTail struct {
	batches, bytes int
	end            int64
}

// serveFromMemory reports whether it has taken the request.
func (f *fetchState) serveFromMemory() bool {
	if !f.mayUseMemory() {
		return false
	}

	t := &tailRead{
		fetchState: f,
		keys:       make([]proxy.TopicPartition, len(f.parts)),
		wake:       make(chan struct{}, 1),
		deadline:   time.Now().Add(f.maxWait()),
	}
	for i := range f.parts {
		t.keys[i] = f.parts[i].topic.At(f.parts[i].partition)
	}
	var watched bool
	t.stop, watched = f.r.Cluster.WatchTails(t.keys, t.wake)
	if !watched || !t.read() || !mayReadAll(f.r, f.parts) {
		t.stop()
		return false
	}

	if t.hasEnough() || f.maxWait() == 0 {
		t.stop()
		return t.respond()
	}
	poll := &memoryPoll{handOver: make(chan struct{}), expire: make(chan struct{}), done: make(chan struct{})}
	f.r.c.clientState.fetches.poll = poll
	f.r.Go(f.r.API, func() {
		defer close(poll.done)
		t.wait(poll)
	})
	return true
}

func (f *fetchState) mayUseMemory() bool {
	c := f.r.c
	all := &c.clientState.fetches
	switch {
	case f.named.unknown != nil, f.followed:
		return false
	case f.parts.any((*fetchPart).unserved), f.parts.any((*fetchPart).isMoved):
		return false
	case all.read > all.written.Get()+2: // a client that reads no responses must not make the node hold many
		return false
	case !f.r.Cluster.MayReadTails(f.r.Authorizes):
		return false
	case c.session.mechanism != "" && time.Since(all.loginKept) > keepLoginEvery:
		all.loginKept = time.Now()
		return false
	}
	return true
}

// read takes all that the tails have. It returns false if the broker must serve the request.
func (t *tailRead) read() bool {
	t.batches = t.batches[:0]
	t.found = t.found[:0]
	t.bytes = 0
	for i, key := range t.keys {
		before := len(t.batches)
		batches, end, ok := t.r.Cluster.ReadTail(t.batches, key, t.parts[i].offset)
		found := foundTail{batches: len(batches) - before, end: end}
		for _, b := range batches[before:] {
			found.bytes += len(b)
		}

		t.batches = batches
		t.found = append(t.found, found)
		t.bytes += found.bytes
		if !ok || found.bytes > int(t.parts[i].maxBytes) || t.bytes > int(t.req.MaxBytes) {
			return false
		}
	}
	return true
}

func (t *tailRead) hasEnough() bool { return t.bytes >= int(min(t.req.MinBytes, t.req.MaxBytes)) }

// wait is the long poll. It ends for the same reasons as one at the broker.
func (t *tailRead) wait(poll *memoryPoll) {
	inMemory, err := t.awaitRecords(poll)
	t.stop()
	if err != nil {
		t.reply(t.failed(err))
		return
	}
	if inMemory && t.respond() {
		return
	}

	t.req.MaxWaitMs = setMaxWait(t.r, time.Until(t.deadline))
	if err := t.askBroker(); err != nil {
		t.r.slot.abandon(err)
	}
}

// awaitRecords returns when the response is due, or as soon as the broker must serve the request.
func (t *tailRead) awaitRecords(poll *memoryPoll) (inMemory bool, err error) {
	timer := time.NewTimer(time.Until(t.deadline))
	defer timer.Stop()
	for expired := false; !expired && !t.hasEnough(); {
		view, changed := t.r.Cluster.Changed()
		if view != t.view && t.endsPoll(view) {
			return false, upstream.ErrLeadershipLost
		}

		select {
		case <-t.wake:
		case <-changed:
		case <-timer.C:
			expired = true
		case <-poll.expire:
			expired = true
		case <-poll.handOver:
			return false, nil
		case <-t.r.Context.Done(): // the node stops, or the client is gone
			return false, context.Cause(t.r.Context)
		}
		if !t.read() {
			return false, nil
		}
	}
	return true, nil
}

// respond sends what was read. It returns false if the broker must serve the request after all.
func (t *tailRead) respond() bool {
	if t.lostSince() { // the high watermarks may be stale
		t.reply(t.failed(upstream.ErrLeadershipLost))
		return true
	}
	for i := range t.parts {
		p := &t.parts[i]
		p.start = t.r.Cluster.LogStart(t.keys[i])
		if p.offset < p.start { // the records were deleted during the wait
			p.code = kerr.OffsetOutOfRange.Code
			return false
		}
	}
	mem := t.r.c.srv.responses.TryHold(int64(t.bytes))
	if mem == nil {
		return false
	}

	t.r.Memory = mem
	t.r.c.srv.metrics.countFromMemory(t.bytes)
	t.reply(t.response())
	return true
}

// response has one entry for each run of partitions of a topic, as Kafka's has.
func (t *tailRead) response() *kmsg.FetchResponse {
	resp := kmsg.NewPtrFetchResponse()
	records := make([]byte, 0, t.bytes)
	batches := t.batches
	for i, found := range t.found {
		p := &t.parts[i]
		from := len(records)
		for _, b := range batches[:found.batches] {
			records = append(records, b...)
		}
		batches = batches[found.batches:]

		fp := emptyPartition(p.partition, 0, ends{found.end, found.end})
		fp.LogStartOffset = p.start
		fp.RecordBatches = t.shown(p, records[from:])
		if !t.req.ReadCommitted {
			fp.AbortedTransactions = nil
		}
		if i == 0 || t.parts[i-1].name != p.name {
			resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{Topic: p.name})
		}
		last := &resp.Topics[len(resp.Topics)-1]
		last.Partitions = append(last.Partitions, fp)
	}
	return resp
}
