package stages

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"golang.org/x/exp/trace"
)

// Node is the trace of one node. Its times are nanoseconds since 1970.
type Node struct {
	goroutines map[trace.GoID]*goroutine
	marks      map[string][]mark // by name, in the order of time
	holds      []hold            // in the order of time

	// Only for reading.
	clock      int64 // turns the trace's time into the wall clock's
	processors uint64
	holder     *goroutine // of the last hold, until that ends
}

type goroutine struct {
	name    string
	changes []change // in the order of time
}

// change is a goroutine's entry into a state.
type change struct {
	at    int64
	state trace.GoState
	call  string     // the system call, in GoSyscall
	woken bool       // it was blocked, or did not exist
	by    *goroutine // that woke it; nil: the poller or a timer
}

type mark struct {
	at     int64
	in     *goroutine
	values []int64
}

// hold is a time in which a system call on a file kept the node's only processor, so that no goroutine could run.
type hold struct{ from, to int64 }

var fileCalls = map[string]bool{"pwrite": true, "fdatasync": true, "fsync": true}

// Read reads the execution trace of a node.
func Read(r io.Reader) (*Node, error) {
	events, err := trace.NewReader(r)
	if err != nil {
		return nil, fmt.Errorf("read a trace: %w", err)
	}

	n := &Node{goroutines: map[trace.GoID]*goroutine{}, marks: map[string][]mark{}}
	for {
		e, err := events.ReadEvent()
		if errors.Is(err, io.EOF) {
			return n, nil
		}
		if err != nil {
			return nil, fmt.Errorf("read a trace: %w", err)
		}
		n.add(e)
	}
}

func (n *Node) add(e trace.Event) {
	at := int64(e.Time()) + n.clock
	switch e.Kind() {
	case trace.EventSync:
		if c := e.Sync().ClockSnapshot; c != nil && n.clock == 0 {
			n.clock = c.Wall.UnixNano() - int64(c.Trace)
		}
	case trace.EventMetric:
		if m := e.Metric(); m.Name == "/sched/gomaxprocs:threads" {
			n.processors = m.Value.Uint64()
		}
	case trace.EventLog:
		m := mark{at: at, in: n.goroutine(e.Goroutine())}
		for field := range strings.FieldsSeq(e.Log().Message) {
			v, _ := strconv.ParseInt(field, 10, 64) // the nodes write only numbers
			m.values = append(m.values, v)
		}
		n.marks[e.Log().Category] = append(n.marks[e.Log().Category], m)
	case trace.EventStateTransition:
		if e.StateTransition().Resource.Kind == trace.ResourceGoroutine {
			n.addChange(e, at)
		} else {
			n.endHold(at) // the runtime has taken the processor away
		}
	default:
	}
}

func (n *Node) addChange(e trace.Event, at int64) {
	t := e.StateTransition()
	from, to := t.Goroutine()
	if from == to { // the trace repeats each state every second
		return
	}

	g := n.goroutine(t.Resource.Goroutine())
	if g.name == "" && from == trace.GoRunning {
		g.name = goroutineName(t.Stack)
	}
	if g == n.holder {
		n.endHold(at)
	}

	c := change{at: at, state: to, woken: from == trace.GoWaiting || from == trace.GoNotExist}
	if c.woken && e.Goroutine() != trace.NoGoroutine {
		c.by = n.goroutine(e.Goroutine())
	}
	if to == trace.GoSyscall {
		c.call = callName(t.Stack)
	}
	if fileCalls[c.call] && n.processors == 1 {
		n.endHold(at)
		n.holds = append(n.holds, hold{at, at})
		n.holder = g
	}
	g.changes = append(g.changes, c)
}

func (n *Node) endHold(at int64) {
	if n.holder != nil {
		n.holds[len(n.holds)-1].to = at
		n.holder = nil
	}
}

func (n *Node) goroutine(id trace.GoID) *goroutine {
	if n.goroutines[id] == nil {
		n.goroutines[id] = new(goroutine)
	}
	return n.goroutines[id]
}

// roles names a goroutine by a function on its stack.
var roles = map[string]string{
	"server.(*conn).readLoop":           "the client's reader",
	"server.(*conn).writeLoop":          "the client's writer",
	"server.(*tailRead).wait":           "the waiting Fetch",
	"proposer.(*Proposer).Run":          "the proposer",
	"proposer.(*Proposer).send.func1":   "the entry's waiter",
	"raft.(*Raft).run":                  "Raft's main loop",
	"raft.(*Raft).runFSM":               "the state machine",
	"raft.(*Raft).replicate":            "Raft's replication",
	"raft.(*Raft).pipelineDecode":       "Raft's response handler",
	"pipeline.(*Pipeline).write":        "the pipeline's writer",
	"pipeline.(*Pipeline).read":         "the pipeline's reader",
	"transport.(*GroupTransport).serve": "the peer's reader",
	"apply.(*feeder).run":               "the applier",
}

func goroutineName(stack trace.Stack) string {
	for frame := range stack.Frames() {
		if role, ok := roles[shortName(frame)]; ok {
			return role
		}
	}
	return ""
}

func callName(stack trace.Stack) string {
	for frame := range stack.Frames() {
		_, name, _ := strings.Cut(shortName(frame), ".")
		return strings.ToLower(name)
	}
	return ""
}

// shortName is a function's name with the last element of its package's path.
func shortName(frame trace.StackFrame) string {
	return frame.Func[strings.LastIndex(frame.Func, "/")+1:]
}
