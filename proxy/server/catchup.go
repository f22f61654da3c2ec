package server

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// The busiest APIs check the current View first, and wait for a newer one (ViewServing) only if they would fail.

// viewToProduce returns the View against which a Produce is checked.
//
// After the process was suspended, View hides this node's leaderships for a moment. That could reject one of several
// pipelined requests, and so reorder their records. Changed hides nothing, and Raft checks leadership when the batch is
// proposed.
func (p *produceState) viewToProduce(req *kmsg.ProduceRequest) *proxy.View {
	v := p.r.newestView()
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			if _, code := v.Serves(t.Topic, t.Partitions[j].Partition); code != 0 {
				return p.awaitPartitions(req)
			}
		}
	}
	return v
}

func (r *request) newestView() *proxy.View {
	v, _ := r.Cluster.Changed()
	return v
}

// awaitPartitions waits for the partitions that this node is about to lead. It leaves half of the request's time for the commit.
// A producer with acks=0 cannot retry, so its request waits for as long as the broker creates a partition.
func (p *produceState) awaitPartitions(req *kmsg.ProduceRequest) *proxy.View {
	asked := client.PartitionsOf(req)
	v := p.r.ViewServingWithin(time.Until(p.deadline)/2, p.r.newestView, asked)
	if p.acks != 0 || p.refused != nil || client.AllCreated(asked)(v) {
		return v
	}

	allowed := p.r.May().Topics(p.r.Context, topicsOf(req))
	created := client.AllCreated(func(yield func(string, int32) bool) {
		for topic, partition := range asked {
			if allowed.May(rights.Write, topic).Yes() && !yield(topic, partition) {
				return
			}
		}
	})

	limit := time.Now().Add(maxProduceWait)
	for !created(v) && p.r.AwaitView(time.Until(limit), created) {
		v = p.r.ViewServing(p.r.newestView, asked) // on a busy machine a View may lack this node's leaderships for a moment
	}

	p.deadline = time.Now().Add(defaultProduceWait)
	return v
}

// viewToList returns the View from which topics are described. It refreshes the View if a requested topic is unknown or is
// gaining partitions, because another node may already show them.
func (r *request) viewToList(asked func(*proxy.View) (names []string, all bool)) *proxy.View {
	return r.ViewFor(r.Context, func(v *proxy.View) bool {
		names, all := asked(v)
		return !(all && len(v.Growing) > 0) && !slices.ContainsFunc(names, func(name string) bool {
			_, growing := slices.BinarySearch(v.Growing, name)
			return growing || v.Shown(name) == nil
		})
	})
}

// namesInMetadata is the argument of viewToList for Metadata. An unknown topic id counts as an unknown topic name.
func namesInMetadata(version int16, req *kmsg.MetadataRequest) func(*proxy.View) ([]string, bool) {
	return func(v *proxy.View) ([]string, bool) {
		if asksForAll(version, req) {
			return nil, true
		}
		asked := askedTopics(v, version, req)
		if len(asked.unknown) > 0 {
			return []string{""}, false
		}
		return asked.names, false
	}
}
