package server

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
)

// fakeProducer appends to the broker directly, one batch after the other, and
// reports each outcome from its own goroutine.
type fakeProducer struct {
	upstream endpoint

	mu      sync.Mutex
	jobs    []appendJob
	wake    chan struct{}
	stopped chan struct{}
	once    sync.Once
	wg      sync.WaitGroup
	calls   []appendCall
	refused []proxy.RefusedBatch
	deposed bool // refusals are not noted
	// hold, if set, takes the completion instead of its being called.
	hold func(call appendCall, complete func())
}

type appendCall struct {
	topic     string
	partition int32
	batch     []byte
	deadline  time.Time
}

type appendJob struct {
	appendCall
	done func(proxy.AppendResult)
}

func newFakeProducer(t *testing.T, upstream endpoint) *fakeProducer {
	p := &fakeProducer{upstream: upstream, wake: make(chan struct{}, 1), stopped: make(chan struct{})}
	p.wg.Go(p.run)
	return p
}

func (p *fakeProducer) close() {
	p.once.Do(func() { close(p.stopped) })
	p.wg.Wait()
}

func (p *fakeProducer) Append(topic *proxy.Topic, partition int32, part kafkawire.Part, deadline time.Time, done func(proxy.AppendResult)) {
	batch := []byte(part.Batch)
	call := appendCall{topic.Name, partition, batch, deadline}
	var once sync.Once
	late := time.AfterFunc(time.Until(deadline), func() {
		once.Do(func() { done(proxy.AppendResult{Code: kerr.RequestTimedOut.Code, BaseOffset: -1, LogStartOffset: -1}) })
	})
	inTime := func(res proxy.AppendResult) {
		late.Stop()
		once.Do(func() { done(res) })
	}
	p.mu.Lock()
	p.calls = append(p.calls, call)
	p.jobs = append(p.jobs, appendJob{call, inTime})
	p.mu.Unlock()
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// setHold makes fn take every completion from here on.
func (p *fakeProducer) setHold(fn func(call appendCall, complete func())) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hold = fn
}

// appended returns how often Append was called.
func (p *fakeProducer) appended() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.calls)
}

// taken returns what Append was called with.
func (p *fakeProducer) taken() []appendCall {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.calls)
}

func (p *fakeProducer) run() {
	for {
		p.mu.Lock()
		var job appendJob
		if len(p.jobs) > 0 {
			job = p.jobs[0]
			p.jobs = p.jobs[1:]
		}
		hold := p.hold
		p.mu.Unlock()
		if job.done == nil {
			select {
			case <-p.wake:
				continue
			case <-p.stopped:
				return
			}
		}
		res := p.append(job.appendCall)
		complete := func() { job.done(res) }
		if hold != nil {
			hold(job.appendCall, complete)
			continue
		}
		complete()
	}
}

func (p *fakeProducer) append(c appendCall) proxy.AppendResult {
	req := kmsg.NewPtrProduceRequest()
	req.SetVersion(9)
	req.Acks, req.TimeoutMillis = -1, 10_000
	t := kmsg.NewProduceRequestTopic()
	t.Topic = c.topic
	part := kmsg.NewProduceRequestTopicPartition()
	part.Partition, part.Records = c.partition, c.batch
	t.Partitions = append(t.Partitions, part)
	req.Topics = append(req.Topics, t)
	resp, err := roundTrip[*kmsg.ProduceResponse](p.upstream, req)
	if err != nil {
		return proxy.AppendResult{Code: kerr.NotLeaderForPartition.Code, BaseOffset: -1, LogStartOffset: -1}
	}
	got := resp.Topics[0].Partitions[0]
	return proxy.AppendResult{Code: got.ErrorCode, BaseOffset: got.BaseOffset, LogStartOffset: got.LogStartOffset}
}
