package rights

import (
	"math/bits"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxDenials bounds the denials that are kept for one request, which may name any number of resources.
const maxDenials = 10

// A Denial is an operation on a resource that a client was refused.
type Denial struct {
	Operation kmsg.ACLOperation
	Resource  kmsg.ACLResourceType
	Name      string
}

// Denials collects the denials of one request, for the log. It is safe for concurrent use.
type Denials struct {
	mu  sync.Mutex
	all []Denial
}

// All returns the first denials of the request, each once.
func (ds *Denials) All() []Denial {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return slices.Clone(ds.all)
}

// subject is the denial that a Decision records when it becomes a client's error.
type subject struct {
	Denial
	log *Denials
}

func (s *subject) record() {
	if s == nil {
		return
	}
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	if len(s.log.all) < maxDenials && !slices.Contains(s.log.all, s.Denial) {
		s.log.all = append(s.log.all, s.Denial)
	}
}

// about names what a decision refuses for lack of a permission. Of several operations it names the first.
func (d Decision) about(log *Denials, ops Operations, kind kmsg.ACLResourceType, name string) Decision {
	if log != nil && d.No() && IsRefusal(d.refusal.Code) {
		d.subject = &subject{Denial{kmsg.ACLOperation(bits.TrailingZeros32(uint32(ops))), kind, name}, log}
	}
	return d
}

func (d Decision) aboutCluster(log *Denials, ops Operations) Decision {
	return d.about(log, ops, kmsg.ACLResourceTypeCluster, ClusterName)
}
