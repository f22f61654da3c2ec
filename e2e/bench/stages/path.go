package stages

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"golang.org/x/exp/trace"
)

// Record is what the clients know of a record.
type Record struct {
	Partition int32
	Offset    int64

	Due      time.Time
	Written  time.Time // the producer began to write it to its socket
	Read     time.Time // the consumer had read it from its socket
	Consumed time.Time
}

// The stages, in their order.
const (
	producing = iota
	receiving
	proposing
	following
	confirming
	committing
	consuming
)

var stageNames = []string{"Producer", "Leader receives the batch", "Leader sends the entry", "First follower stores it",
	"Leader receives the response", "Leader commits and responds to the Fetch", "Consumer"}

const (
	socket   = "the socket, with the sender's `write`"
	held     = "a wait for the only processor, which a disk call holds"
	fetchKey = 1
)

// step is a part of a stage.
type step struct {
	stage int
	name  string
}

type span struct {
	step
	from, to int64
}

// path is a record's time, without gaps or overlaps.
type path []span

func (p path) total() (nanoseconds int64) {
	for _, s := range p {
		nanoseconds += s.to - s.from
	}
	return nanoseconds
}

// Cluster has the traces of the nodes by their ids.
type Cluster map[int64]*Node

// path returns nil if a trace lacks one of the record's marks.
func (c Cluster) path(r Record) path {
	for _, leader := range c {
		committed := leader.first("committed", r.Written.UnixNano(), func(v []int64) bool { return v[3] == int64(r.Partition) && v[4] == r.Offset })
		if committed != nil {
			return c.pathThrough(leader, r, committed.values[0], committed.values[1], committed.values[2])
		}
	}
	return nil
}

func (c Cluster) pathThrough(leader *Node, r Record, batch, group, index int64) path {
	written, read := r.Written.UnixNano(), r.Read.UnixNano()
	hasEntry := func(v []int64) bool { return v[0] == group && v[1] >= index }
	proposed := leader.first("proposed", written, func(v []int64) bool { return v[0] == batch })
	confirmed := leader.first("confirmed", written, hasEntry)
	if proposed == nil || confirmed == nil {
		return nil
	}

	id := confirmed.values[2]
	sent := leader.first("sent", written, func(v []int64) bool { return hasEntry(v) && v[2] == id })
	stored := c[id].first("stored", written, hasEntry)
	responds := leader.last("responds", read, func(v []int64) bool { return v[0] == fetchKey })
	if sent == nil || stored == nil || responds == nil || responds.at < confirmed.at {
		return nil
	}

	return slices.Concat(
		path{{step{producing, "the client library"}, r.Due.UnixNano(), written}},
		leader.walk(receiving, written, proposed, socket),
		leader.walk(proposing, proposed.at, sent, "a wait for the previous entry"),
		c[id].walk(following, sent.at, stored, socket),
		leader.walk(confirming, stored.at, confirmed, socket),
		leader.walk(committing, confirmed.at, responds, "a wait for the consumer's next Fetch"),
		path{{step{consuming, socket}, responds.at, read}, {step{consuming, "the client library"}, read, r.Consumed.UnixNano()}})
}

// marksAround returns the marks of a name before a time, and the others.
func (n *Node) marksAround(name string, at int64) (before, after []mark) {
	marks := n.marks[name]
	i := sort.Search(len(marks), func(i int) bool { return marks[i].at >= at })
	return marks[:i], marks[i:]
}

func (n *Node) first(name string, from int64, fits func([]int64) bool) *mark {
	_, marks := n.marksAround(name, from)
	for i := range marks {
		if fits(marks[i].values) {
			return &marks[i]
		}
	}
	return nil
}

func (n *Node) last(name string, until int64, fits func([]int64) bool) *mark {
	marks, _ := n.marksAround(name, until)
	for i := range slices.Backward(marks) {
		if fits(marks[i].values) {
			return &marks[i]
		}
	}
	return nil
}

// walk explains the time between begin and a mark, backwards. outside names the time before the node had anything to do.
func (n *Node) walk(stage int, begin int64, end *mark, outside string) (p path) {
	g, at := end.in, end.at
	for g != nil && at > begin {
		i := sort.Search(len(g.changes), func(i int) bool { return g.changes[i].at >= at }) - 1
		if i < 0 {
			break
		}

		c, name := g.changes[i], cmp.Or(g.name, "another goroutine")
		from := max(c.at, begin)
		switch c.state {
		case trace.GoRunning:
			p = append(p, span{step{stage, name + " runs"}, from, at})
		case trace.GoSyscall:
			p = append(p, span{step{stage, "`" + c.call + "` in " + name}, from, at})
		default:
			p = append(p, n.wait(span{step{stage, "hand-off to " + name}, from, at})...)
		}

		at = from
		if c.woken {
			g = c.by
		}
	}
	return append(p, n.wait(span{step{stage, outside}, begin, at})...)
}

// wait separates the part of a wait in which the node could not run any goroutine.
func (n *Node) wait(s span) path {
	var blocked int64
	i := sort.Search(len(n.holds), func(i int) bool { return n.holds[i].to > s.from })
	for ; i < len(n.holds) && n.holds[i].from < s.to; i++ {
		blocked += min(n.holds[i].to, s.to) - max(n.holds[i].from, s.from)
	}
	return path{{s.step, s.from, s.to - blocked}, {step{s.stage, held}, s.to - blocked, s.to}}
}
