package client

import (
	"context"
	"errors"
	"iter"
	"reflect"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// A client may have learned of a topic, partition or leader from a node with newer metadata. An error here
// would lose an acks=0 record, or fail an offset commit. So a node refreshes its View before it responds that
// a partition is unknown or led by another node.

// catchUpTimeout bounds that wait. It outlasts an election, and ends before clients' timeouts.
const catchUpTimeout = 4 * time.Second

// Partitions are partitions by the name of their topic.
type Partitions = iter.Seq2[string, int32]

// PartitionsOf returns the partitions that a request names.
func PartitionsOf(req kmsg.Request) Partitions {
	return func(yield func(string, int32) bool) {
		topics := reflect.ValueOf(req).Elem().FieldByName("Topics")
		for i := range topics.Len() {
			name := topics.Index(i).FieldByName("Topic").String()
			partitions := topics.Index(i).FieldByName("Partitions")
			for j := range partitions.Len() {
				p := partitions.Index(j)
				if p.Kind() == reflect.Struct {
					p = p.FieldByName("Partition")
				}
				if !yield(name, int32(p.Int())) {
					return
				}
			}
		}
	}
}

// ViewFor returns the current View if it satisfies fits, or else a refreshed one. If the refresh fails, the View is marked
// CatalogOutOfReach.
func (r *Request) ViewFor(ctx context.Context, fits func(*proxy.View) bool) *proxy.View {
	return r.viewFor(ctx, r.Cluster.View, fits)
}

func (r *Request) viewFor(ctx context.Context, look func() *proxy.View, fits func(*proxy.View) bool) *proxy.View {
	caughtUp := r.waits.caughtUp.Covers(r.Arrived) // before look, so that the View is as new as that check
	v := look()
	if caughtUp || fits(v) || v.Contact != proxy.InTouch {
		return v
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	began := time.Now()
	err := r.Cluster.UpToDate(ctx)
	v = look()
	if err == nil {
		r.waits.caughtUp.Passed(began)
		return v
	}
	doubtful := *v
	doubtful.CatalogReady = false
	doubtful.Contact = max(v.Contact, proxy.CatalogOutOfReach)
	return &doubtful
}

// ViewWith calls ViewFor with the condition that all of the partitions exist.
func (r *Request) ViewWith(asked Partitions) *proxy.View { return r.ViewFor(r.Context, hasAll(asked)) }

func hasAll(asked Partitions) func(*proxy.View) bool {
	return func(v *proxy.View) bool {
		for topic, partition := range asked {
			if !v.Shown(topic).Has(partition) {
				return false
			}
		}
		return true
	}
}

// ViewServing is ViewWith, and also waits for the partitions that this node is about to lead.
// look returns the present View.
func (r *Request) ViewServing(look func() *proxy.View, asked Partitions) *proxy.View {
	return r.ViewServingWithin(catchUpTimeout, look, asked)
}

// ViewServingWithin is ViewServing for a request that may have less time to wait for its partitions.
func (r *Request) ViewServingWithin(limit time.Duration, look func() *proxy.View, asked Partitions) *proxy.View {
	ready := func(v *proxy.View) bool {
		for topic, partition := range asked {
			if t := v.Topics.Named(topic); t.Has(partition) && !v.Leads(t, partition) && !v.Creates(t, partition) && r.Cluster.AboutToLead(t.At(partition)) {
				return false
			}
		}
		return true
	}
	v := r.viewFor(r.Context, look, hasAll(asked))
	if ready(v) && AllCreated(asked)(v) {
		return v
	}

	deadline := time.Now().Add(min(limit, catchUpTimeout))
	// After a pause of the process, look lacks the leaderships until they are confirmed, although the published View has them.
	r.AwaitView(time.Until(deadline), func(*proxy.View) bool { return ready(look()) })
	r.awaitCreated(time.Until(deadline), look(), asked)
	return r.viewFor(r.Context, look, hasAll(asked))
}

// ErrOutOfTouch is the cause when a node that cannot follow the catalog closes a client's connection.
var ErrOutOfTouch = errors.New("this node does not hear the catalog's leader")

// RedirectIfOutOfTouch returns the error that closes the connection after a response built from v, or nil if this node
// reaches the catalog's leader. As long as a client stays connected, it would keep asking this node.
func (r *Request) RedirectIfOutOfTouch(v *proxy.View) error {
	if v.Contact == proxy.InTouch {
		return nil
	}
	return r.CloseAfterReply(ErrOutOfTouch)
}
