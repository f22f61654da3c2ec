package adopt

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"lockstep/internal/replica/foreigntopics"
)

// A foreign topic is one that a broker holds from before Lockstep. To adopt it, the node that gets the admin request reads and
// compares the brokers' copies, and enters the topic in the catalog. It is then an ordinary topic;
// internal/replica/apply/adoptedlog.go turns the copies into replicas.
//
// Until that entry only a topic id is reserved, so the request can be retried after a crash.

const foreignTimeout = 15 * time.Second

// Errors of Adopt.
var (
	// ErrNothingForeign is returned when no broker that responds has such a topic.
	ErrNothingForeign = errors.New("no reachable broker has an unadopted topic of that name")
	// ErrConflict is returned when brokers hold different records under one name, and the request picks no copy.
	ErrConflict = errors.New("brokers hold different records under that name")
	// ErrNotAdoptable is returned when a topic cannot be adopted as it is.
	ErrNotAdoptable = errors.New("the topic cannot be adopted as it is")
)

// How the copies of a foreign topic compare.
const (
	CopySingle   = "single"   // one broker has records
	CopySame     = "same"     // several logs with the same offsets; their records are compared only at adoption
	CopyConflict = "conflict" // several logs with different offsets
	CopyEmpty    = "empty"    // nothing was ever written
	CopyDeleted  = "deleted"  // may be left from a deleted topic, so it is never adopted automatically
	CopyAside    = "aside"    // the cluster has another topic of that name, and leaves this one untouched

	CopyRestoring  = "restoring"  // a node is restoring it from the backup
	CopyUnfinished = "unfinished" // left by an abandoned restore
)

// ForeignCopy is one broker's copy of a foreign topic.
type ForeignCopy struct {
	Node       int32 `json:"node"`
	Partitions int   `json:"partitions"`
	Offsets    int64 `json:"offsets"` // between log starts and log ends, of all partitions
	End        int64 `json:"end"`     // sum of the log end offsets of all partitions

	topic foreigntopics.ForeignTopic
}

// ForeignTopic is a topic that brokers hold and that is not Lockstep's.
type ForeignTopic struct {
	Name   string        `json:"name"`
	State  string        `json:"state"`
	Copies []ForeignCopy `json:"copies"`
}

// ForeignReport lists the foreign topics of all brokers. Silent has the error of each node that could not be queried.
type ForeignReport struct {
	Topics []ForeignTopic   `json:"topics"`
	Silent map[int32]string `json:"silent,omitempty"`
}

// Foreign lists the foreign topics of all brokers. Any goroutine.
func (a *Adopter) Foreign(ctx context.Context) (*ForeignReport, error) {
	if a.brokers == nil {
		return nil, ErrNothingForeign
	}
	ctx, cancel := context.WithTimeout(ctx, foreignTimeout)
	defer cancel()
	return a.report(a.brokers.byNode(ctx, "")), nil
}

// OnlyAt returns the topics that wait for adoption, and of which a node's broker has records that no other broker has. It returns
// none if that broker does not respond. Any goroutine.
func (a *Adopter) OnlyAt(ctx context.Context, node int32) (names []string) {
	report, err := a.Foreign(ctx)
	if err != nil {
		return nil
	}
	for _, t := range report.Topics {
		if t.State != CopySingle && t.State != CopyConflict {
			continue
		}
		if slices.ContainsFunc(t.Copies, func(c ForeignCopy) bool { return c.Node == node && c.Offsets > 0 }) {
			names = append(names, t.Name)
		}
	}
	return names
}

func (a *Adopter) report(byNode map[int32][]foreigntopics.ForeignTopic, silent map[int32]string) *ForeignReport {
	out := &ForeignReport{Topics: CompareForeign(byNode), Silent: silent}
	for i := range out.Topics {
		if f := &out.Topics[i]; a.node.TopicNamed(f.Name) != nil {
			f.State = CopyAside
		} else if f.State != CopyRestoring && f.State != CopyUnfinished && mayBeDeleted(a.node, f.Name) {
			f.State = CopyDeleted
		}
	}
	return out
}

// CompareForeign groups the foreign topics of all brokers by name, and compares the copies.
func CompareForeign(byNode map[int32][]foreigntopics.ForeignTopic) []ForeignTopic {
	copies := make(map[string][]ForeignCopy)
	for _, id := range slices.Sorted(maps.Keys(byNode)) {
		for _, t := range byNode[id] {
			copies[t.Name] = append(copies[t.Name], copyOf(id, t))
		}
	}
	out := []ForeignTopic{}
	for _, name := range slices.Sorted(maps.Keys(copies)) {
		out = append(out, ForeignTopic{Name: name, State: relation(copies[name]), Copies: copies[name]})
	}
	return out
}

func copyOf(node int32, t foreigntopics.ForeignTopic) ForeignCopy {
	out := ForeignCopy{Node: node, Partitions: len(t.Partitions), topic: t}
	for _, p := range t.Partitions {
		out.Offsets += p.End - p.Start
		out.End += p.End
	}
	return out
}

// relation compares copies by their log starts and log ends.
func relation(copies []ForeignCopy) string {
	if slices.ContainsFunc(copies, func(c ForeignCopy) bool { return c.topic.Restoring && !c.topic.Unfinished }) {
		return CopyRestoring
	}
	if slices.ContainsFunc(copies, func(c ForeignCopy) bool { return c.topic.Unfinished }) {
		return CopyUnfinished
	}
	if slices.ContainsFunc(copies, func(c ForeignCopy) bool { return c.topic.Deleted }) {
		return CopyDeleted
	}
	var first *ForeignCopy
	state := CopyEmpty
	for i := range copies {
		switch f := &copies[i]; {
		case f.topic.Empty():
		case first == nil:
			first = f
			state = CopySingle
		case !slices.Equal(first.topic.Partitions, f.topic.Partitions):
			return CopyConflict
		default:
			state = CopySame
		}
	}
	return state
}
