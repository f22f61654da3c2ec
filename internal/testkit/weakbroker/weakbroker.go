// Package weakbroker simulates the weaknesses of other single-node brokers: a proxy in
// front of a broker makes it behave worse than Kafka. Tests and the demo's broker use it.
package weakbroker

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
)

// Weakness is one difference from Kafka.
type Weakness string

const (
	// Sequences: the broker assigns offsets before it checks producers' sequences, so a
	// refused batch leaves a gap, which the log end offset shows only after the next batch.
	// It refuses repeats, and forgets all producers when it ends.
	Sequences Weakness = "sequences"
	// Silent: the response to a refused batch has neither an error nor an offset.
	Silent Weakness = "silent"
	// Disorder: the requests of one connection run concurrently.
	Disorder Weakness = "disorder"
	// Forgets: after a restart the broker refuses a known producer's next batch.
	Forgets Weakness = "forgets"
	// Codecs: the broker does not know how Kafka's clients write snappy and lz4.
	Codecs Weakness = "codecs"
	// NoTopicIDs: the id of every topic is zero.
	NoTopicIDs Weakness = "no-topic-ids"
	// NoDelete: deleted topics stay.
	NoDelete Weakness = "no-delete"
	// KeepsOffsets: until the broker ends, a topic that is created again begins at the log end
	// offsets of the deleted one.
	KeepsOffsets Weakness = "keeps-offsets"
	// NoSettings: the broker ignores or refuses settings.
	NoSettings Weakness = "no-settings"
	// WaitsEach: a Fetch waits its whole time once for each partition.
	WaitsEach Weakness = "waits-each"
	// NoTimeSearch: a search by timestamp finds offset 500, whatever the log has.
	NoTimeSearch Weakness = "no-time-search"
	// ShortResponses: some responses end before the protocol's schema does.
	ShortResponses Weakness = "short-answers"
	// LaxAuthorizer: the broker names an authorizer, which allows everything.
	LaxAuthorizer Weakness = "lax-authorizer"

	// Chronik: the broker has Chronik's cluster id and placeholders. With All it is the model of that broker.
	Chronik Weakness = "chronik"
	// Redpanda: the broker has Redpanda's versions, cluster id and settings. It needs no other.
	Redpanda Weakness = "redpanda"
)

// Setting makes the broker report a line of its file. With an empty value, it hides the value, as Kafka does for an unknown name.
func Setting(name, value string) Weakness { return Weakness(name + "=" + value) }

// All are the weaknesses that one existing broker has or had.
var All = []Weakness{Sequences, Silent, Disorder, Codecs, NoTopicIDs, NoDelete, KeepsOffsets, NoSettings, WaitsEach, NoTimeSearch, ShortResponses}

// notInAll are the others.
var notInAll = []Weakness{Forgets, LaxAuthorizer, Chronik, Redpanda}

// Parse parses a list of names, separated by commas. "all" stands for All.
func Parse(names string) ([]Weakness, error) {
	if names == "" {
		return nil, nil
	}
	if names == "all" {
		return All, nil
	}
	var out []Weakness
	for name := range strings.SplitSeq(names, ",") {
		w := Weakness(strings.TrimSpace(name))
		if !slices.Contains(notInAll, w) && !slices.Contains(All, w) {
			return nil, fmt.Errorf("unknown weakness %q: choose from %q and %q", w, All, notInAll)
		}
		out = append(out, w)
	}
	return out, nil
}

// Front is the proxy in front of a broker.
type Front struct {
	ln     net.Listener
	dial   func(context.Context) (net.Conn, error) // connects to the broker
	weak   map[Weakness]bool
	ctx    context.Context // ended by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu        sync.Mutex
	producers map[sequenceOf]int32 // the next sequence of each
	offsets   map[partitionOf]offsets
}

// Before returns embedded.Config.Front for some weaknesses, nil for none.
func Before(weak ...Weakness) func(net.Listener, string) func() {
	if len(weak) == 0 {
		return nil
	}
	return func(ln net.Listener, upstream string) func() { return Serve(ln, upstream, weak...).Close }
}

// Serve starts a Front for the broker at upstream.
func Serve(ln net.Listener, upstream string, weak ...Weakness) *Front {
	return ServeDialing(ln, func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "tcp", upstream) }, weak...)
}

// ServeDialing starts a Front for the broker that dial connects to.
func ServeDialing(ln net.Listener, dial func(context.Context) (net.Conn, error), weak ...Weakness) *Front {
	f := &Front{ln: ln, dial: dial, weak: make(map[Weakness]bool),
		producers: make(map[sequenceOf]int32), offsets: make(map[partitionOf]offsets)}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	for _, w := range weak {
		f.weak[w] = true
	}
	f.wg.Go(f.accept)
	return f
}

// Close ends every connection and returns when all goroutines have ended.
func (f *Front) Close() {
	_ = f.ln.Close()
	f.cancel()
	f.wg.Wait()
}

func (f *Front) accept() {
	for {
		c, err := f.ln.Accept()
		if err != nil {
			return
		}
		f.wg.Go(func() { f.serve(c) })
	}
}
