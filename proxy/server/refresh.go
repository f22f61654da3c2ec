package server

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// A machine without power closes no connection, so its clients would wait for their own timeouts. After such a failure this node
// responds once with NOT_LEADER_OR_FOLLOWER on each older connection. The client refreshes its metadata, and finds the new leaders.
//
// Only clients that gain by it, and for which the retry is free, get the error:
//
//   - Consumers of Java, librdkafka and franz-go. Others pause their healthy partitions, or pass the error to the application.
//   - Idempotent producers of librdkafka, which does not count this error against its retries. Other libraries do, so a record
//     could fail. Without idempotence a retry may overtake another batch.

const (
	// maxInFlightBatches is what an idempotent producer may have in flight for a partition.
	maxInFlightBatches = 5
	// shortPoll is the longest wait of a Fetch that is not worth a client's login; see pollEnder.
	shortPoll = time.Second
)

// refresh is what a connection's client has been told of silent failures. The reader owns it.
type refresh struct {
	told uint64 // View.SilentFailures when the connection began, or at its last error

	turnedAway proxy.RefusedBatch // the batch that got the error
	behind     int                // how many more batches may be in flight behind it
}

// due reports whether the client has yet to be told of a failure, and counts it as told.
func (r *refresh) due(v *proxy.View) bool {
	due := v.SilentFailures > r.told
	r.told = max(r.told, v.SilentFailures)
	return due
}

func (r *request) isFrom(libraries ...client.Library) bool {
	_, library := r.Producer.Get()
	return slices.Contains(libraries, library)
}

// gainsByRefresh leaves out Java clients that send no name. KafkaJS looks like them, and would rejoin its group after the error.
func (r *request) gainsByRefresh() bool {
	return r.isFrom(client.Java, client.Librdkafka, client.FranzGo)
}

// promptRefresh fails the partitions that this node would serve, once after each silent failure, or if the client must move to
// this node's own address. All of them fail, because librdkafka refreshes only their topics.
func promptRefresh(r *request, view *proxy.View, parts fetchParts) {
	if len(parts) == 0 {
		return
	}
	due := r.c.clientState.refresh.due(view) || r.MustMove
	if !due || !r.gainsByRefresh() {
		return
	}

	for i := range parts {
		p := &parts[i]
		if p.served() {
			p.code = kerr.NotLeaderForPartition.Code
		}
	}
}

// pollEnder returns upstream.Call.LostBy. A poll also ends at a silent failure, so that the client's next Fetch gets the error.
// That closes the connection of a client that has logged in, so its short poll runs out instead.
func (f *fetchState) pollEnder(wait time.Duration) func(*proxy.View) bool {
	if !f.r.gainsByRefresh() || wait <= shortPoll && f.r.c.session.mechanism != "" {
		return f.lostBy
	}
	return func(v *proxy.View) bool { return v.SilentFailures > f.view.SilentFailures || f.lostBy(v) }
}

// promptRefresh reports whether a batch gets the error, and is not proposed. So do those in flight behind it: if the partition has
// forgotten their producer, one of them would be accepted first.
func (p *produceState) promptRefresh(v *proxy.View, topic *proxy.Topic, partition int32, records []byte) bool {
	r := &p.r.c.clientState.refresh
	if v.SilentFailures <= r.told && r.behind == 0 {
		return false
	}

	b, idempotent := refusedBatch(topic, partition, records)
	if r.behind > 0 && idempotent && r.follows(b) {
		return true
	}
	if !r.due(v) || !idempotent || p.acks != -1 || !p.r.isFrom(client.Librdkafka) {
		return false
	}

	r.turnedAway = b
	r.behind = maxInFlightBatches - 1
	return true
}

// follows reports whether a batch was sent behind the one that was turned away, before that one's retry.
func (r *refresh) follows(b proxy.RefusedBatch) bool {
	first := r.turnedAway
	switch {
	case b.Partition != first.Partition:
		return false
	case b.Producer != first.Producer, b.Epoch != first.Epoch, b.Sequence == first.Sequence:
		r.behind = 0
		return false
	}

	r.behind--
	return true
}
