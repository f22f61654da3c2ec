package server

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// fetchPart is one partition of a Fetch request.
type fetchPart struct {
	name      string
	topic     *proxy.Topic // as the View had it; nil if it did not
	partition int32
	offset    int64 // at which the broker is asked
	skipped   int64 // offset minus the client's; see skipKnownGaps and passReservedOffsets
	maxBytes  int32 // as the client has asked
	limit     int   // bytes of records, by the partition's limit and the request's
	start     int64 // committed log start offset, if it is served here
	code      int16 // why this node does not serve it, 0 if it does

	reserved proxy.Reserved

	followed bool   // served, and led by another node
	replica  int32  // the preferred read replica, 0 if none
	ends     ends   // set with replica or own
	own      []byte // records that the node serves without the broker; see readOffsets
}

// served reports whether the local broker is asked for the partition.
func (p *fetchPart) served() bool { return p.code == 0 && p.replica == 0 && p.own == nil }

func (p *fetchPart) unserved() bool { return !p.served() }

func (p *fetchPart) hasError() bool { return p.code != 0 }

// isMoved reports whether the broker is asked at another offset than the client's.
func (p *fetchPart) isMoved() bool { return p.skipped != 0 }

// moveTo sets the offset at which the broker is asked.
func (p *fetchPart) moveTo(offset int64) {
	p.skipped += offset - p.offset
	p.offset = offset
}

// hasSmallLimit reports whether a merged batch may exceed the partition's limit.
func (p *fetchPart) hasSmallLimit() bool { return p.limit < kafkawire.MaxMergedBytes }

// endsWait reports whether a partition that the broker is not asked for makes the response due at once. Kafka sets unknown and
// forbidden partitions aside, and waits for the others (KafkaApis.handleFetchRequest). Any other error ends the wait, and so do
// records and a preferred read replica (ReplicaManager.fetchMessages).
func (p *fetchPart) endsWait() bool {
	if p.replica != 0 || len(p.own) > 0 {
		return true
	}
	return p.code != 0 && !setAside(p.code)
}

func setAside(code int16) bool {
	return code == kerr.UnknownTopicID.Code || code == kerr.UnknownTopicOrPartition.Code || rights.IsRefusal(code)
}

// fetchParts are the partitions of a Fetch, in the request's order. The steps of handleFetch change them in place.
type fetchParts []fetchPart

// any reports whether one of the partitions meets a condition.
func (parts fetchParts) any(meets func(*fetchPart) bool) bool {
	for i := range parts {
		if meets(&parts[i]) {
			return true
		}
	}
	return false
}

// all is the parts as client.Partitions.
func (parts fetchParts) all(yield func(topic string, partition int32) bool) {
	for i := range parts {
		if !yield(parts[i].name, parts[i].partition) {
			return
		}
	}
}

// responseIsDue reports whether the response must not wait for records.
func responseIsDue(named namedTopics, parts fetchParts) bool {
	if parts.any((*fetchPart).endsWait) {
		return true
	}
	return named.unknown != nil && !setAside(named.unknownCode)
}

// readFetch reads a full request in the broker's version, and removes its session and its leader epochs in place.
func readFetch(version int16, body []byte) (kafkawire.FetchRequest, fetchParts, error) {
	var parts fetchParts
	name := ""
	req, err := kafkawire.PatchFetchRequest(version, body, func(p kafkawire.FetchPartition) {
		if string(p.Topic) != name {
			name = string(p.Topic)
		}
		parts = append(parts, fetchPart{name: name, partition: p.Partition, offset: p.FetchOffset, maxBytes: p.MaxBytes})
	})
	switch {
	case errors.Is(err, kafkawire.ErrFollowerFetch):
		return req, nil, &client.Violation{Reason: "client pretends to be a replica", Err: err}
	case err != nil:
		return req, nil, &client.Violation{Reason: "request is malformed", Err: err}
	}

	for i := range parts {
		p := &parts[i]
		p.limit = min(asLimit(int(p.maxBytes)), asLimit(int(req.MaxBytes)))
	}
	return req, parts, nil
}

// topicTraits is what the topics of a Fetch may require of the broker's response.
type topicTraits struct {
	compacted bool // a topic may hold fillers; see mayHaveFillers
	epochs    bool // a partition's batches have a leader epoch above 0
}

// locateParts finds the partitions' topics, and fails the partitions that this node does not lead. If there are any, it looks again
// in an up-to-date View (catchup.go). It returns the View in which it has looked last.
func locateParts(r *request, named namedTopics, parts fetchParts) (*proxy.View, topicTraits) {
	var traits topicTraits
	lookUpAll := func(view *proxy.View) {
		for i := range parts {
			p := &parts[i]
			p.topic, p.code = lookUpPart(view, named, p)
			if p.topic.Has(p.partition) {
				p.reserved = r.Cluster.Reserved(p.topic.At(p.partition))
			}
			traits.epochs = traits.epochs || p.batchEpoch() > 0
			traits.compacted = traits.compacted || r.mayHaveFillers(p)
		}
	}

	view := r.Cluster.View()
	lookUpAll(view)
	if parts.any((*fetchPart).hasError) {
		view = r.ViewServing(r.Cluster.View, parts.all)
		lookUpAll(view)
	}
	return view, traits
}

// lookUpPart returns a partition's topic, and its error if this node does not lead it.
func lookUpPart(view *proxy.View, named namedTopics, p *fetchPart) (*proxy.Topic, int16) {
	asked := named.byName[p.name]
	if asked != nil && !view.HasID(p.name, asked.id) { // it was deleted just now
		return nil, kerr.UnknownTopicID.Code
	}
	return view.Serves(p.name, p.partition)
}

// hideDeleted fails offsets below the committed log start offset, even if the local broker still has them. It reports whether a
// partition's log starts above 0.
func hideDeleted(r *request, parts fetchParts) (deleted bool) {
	for i := range parts {
		p := &parts[i]
		if !p.served() {
			continue
		}
		p.start = r.Cluster.LogStart(p.topic.At(p.partition))
		if p.start <= 0 {
			continue
		}
		deleted = true
		if p.offset < p.start {
			p.code = kerr.OffsetOutOfRange.Code
		}
	}
	return deleted
}

// ends are a partition's last stable offset and log end offset.
type ends struct{ stable, end int64 }

var unknownEnds = ends{-1, -1}

// readable returns the offset up to which a client is given records.
func (e ends) readable(readCommitted bool) int64 {
	if readCommitted {
		return e.stable
	}
	return e.end
}

// endsOf returns a partition's ends according to the replicated state, not the broker.
func (r *request) endsOf(ctx context.Context, p *fetchPart) (e ends, known bool) {
	end, err := r.Cluster.EndOffset(ctx, p.topic, p.partition, false)
	if err != nil {
		return unknownEnds, false
	}
	stable, _, known := r.Transactions.StableOffset(p.topic.At(p.partition))
	if !known {
		return unknownEnds, false
	}
	return ends{min(stable, end), end}, true
}
