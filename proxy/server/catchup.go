package server

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// The busiest APIs check the current View first, and wait for a newer one (ViewServing) only if they would fail.

// viewToProduce returns the View against which a Produce is checked.
//
// After the process was suspended, View hides this node's leaderships for a moment. That could reject one of several
// pipelined requests, and so reorder their records. Changed hides nothing, and Raft checks leadership when the batch is
// proposed.
func (r *request) viewToProduce(req *kmsg.ProduceRequest) *proxy.View {
	v, _ := r.Cluster.Changed()
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			if _, code := v.Serves(t.Topic, t.Partitions[j].Partition); code != 0 {
				cluster := r.Cluster
				return r.ViewServing(func() *proxy.View { v, _ := cluster.Changed(); return v }, client.PartitionsOf(req))
			}
		}
	}
	return v
}

// catchUp looks the partitions up again in an up-to-date View, if some have an error.
func (f *fetchState) catchUp() {
	if !slices.ContainsFunc(f.parts, func(p fetchPart) bool { return p.code != 0 }) {
		return
	}
	f.view = f.r.ViewServing(f.r.Cluster.View, func(yield func(string, int32) bool) {
		for i := range f.parts {
			if !yield(f.parts[i].name, f.parts[i].partition) {
				return
			}
		}
	})
	for i := range f.parts {
		f.lookUp(&f.parts[i])
	}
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
