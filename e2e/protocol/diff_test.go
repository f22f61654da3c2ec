//go:build e2e

package protocol

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestProtocolDifferences sends one set of requests, over every API and version
// that the proxy advertises, to a Kafka broker and to a proxy in front of
// another one, and compares the responses field by field, and whether they were
// held. So it does with what client libraries were seen to send. What differs must be
// in the table of e2e/protocol/differences.md, and everything in that table must be seen.
//
// Both are node 1 of a cluster of one, so that nothing has to be made equal
// that need not be: see normal.
func TestProtocolDifferences(t *testing.T) {
	doc := readDoc(t)
	dir := harness.RunDir(t)
	sides := startSides(t, dir)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	p := &protocolDiff{t: t, ctx: ctx, doc: doc, sides: sides}

	files, err := harness.ReadRequests()
	if err != nil || len(files) == 0 {
		t.Fatalf("%d files in %s: %v", len(files), harness.RequestsDir, err)
	}
	served := p.checkAdvertised()
	begin := time.Now()
	only := os.Getenv("E2E_API") // one API alone, to look for a cause
	for _, api := range served {
		if only != "" && !strings.EqualFold(only, kmsg.NameForKey(api.ApiKey)) {
			continue
		}
		script := scripts[api.ApiKey]
		if script == nil {
			t.Errorf("%s is advertised, and no request of it is in the set", kmsg.NameForKey(api.ApiKey))
			continue
		}
		for v := api.MinVersion; v <= api.MaxVersion; v++ {
			p.run(&recorder{key: api.ApiKey, version: v}, script)
			recorded, err := recordedRequests(files, harness.APIVersion{Key: api.ApiKey, Version: v})
			if err != nil {
				t.Fatal(err)
			}
			p.run(&recorder{key: api.ApiKey, version: v}, recordedScript(recorded))
		}
		p.run(&recorder{key: api.ApiKey, version: 99}, unknownVersion)
		p.runHeld(kmsg.NameForKey(api.ApiKey))
	}
	p.run(&recorder{key: 999}, unknownAPI)
	for _, s := range staleRows(doc, only) {
		t.Errorf("listed in e2e/protocol/differences.md, and no longer a difference: %s", s)
	}
	t.Logf("%d requests to each side in %s: %d differences, all but %d of them listed; %d had to be repeated",
		p.sent, time.Since(begin).Round(100*time.Millisecond), p.found, p.unlisted, p.repeated)
}

// startSides starts a broker, and a broker with a proxy, and makes them alike.
func startSides(t *testing.T, dir string) [2]*harness.Side {
	t.Helper()
	plain, n := startPair(t, dir, func(*harness.Broker) []string { return nil }, "topics.auto_create_topics_enable=false", harness.KeyFileSetting(t))
	sides := [2]*harness.Side{
		{Name: "kafka", Addr: plain.Addr(), Normal: harness.Normal{Port: plain.Port}},
		{Name: "lockstep", Addr: n.KafkaAddr(), Normal: harness.Normal{Port: n.KafkaPort}},
	}
	var wg sync.WaitGroup
	errs := make([]error, len(sides))
	for i, s := range sides {
		s.Members = map[string]string{}
		wg.Go(func() {
			if errs[i] = s.Prepare(t.Context()); errs[i] == nil {
				errs[i] = prepareTransactions(t.Context(), s)
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	for _, s := range sides {
		all, err := harness.RawCall[*kmsg.MetadataResponse](t.Context(), s.Addr, &kmsg.MetadataRequest{Version: 12})
		if err != nil {
			t.Fatal(err)
		}
		noteTopicIDs(s, all)
	}
	return sides
}

// startPair starts a broker, and a broker with a proxy whose settings are given;
// with gives what else each broker has in its configuration.
func startPair(t *testing.T, dir string, with func(*harness.Broker) []string, settings ...string) (plain *harness.Broker, n *harness.Node) {
	t.Helper()
	plain = harness.MakeBroker(t, filepath.Join(dir, "plain"), 1)
	behind := harness.MakeBroker(t, filepath.Join(dir, "kafka"), 11)
	for _, b := range []*harness.Broker{plain, behind} {
		b.Settings = append([]string{"broker.rack=a", "log.retention.ms=-1"}, with(b)...) // records of a fixed time are old
	}
	n = &harness.Node{
		ID: 1, Bin: harness.LockstepBinary(t), Dir: filepath.Join(dir, "node"), Broker: behind, Upstream: behind.Addr(),
		KafkaPort: harness.FreePort(t), RaftPort: harness.FreePort(t), AdminPort: harness.FreePort(t), Settings: settings,
	}
	c := &harness.Cluster{T: t, Dir: dir, Nodes: []*harness.Node{n, {Broker: plain}}}
	c.StartBrokers()
	c.Nodes = c.Nodes[:1]
	t.Cleanup(func() {
		if n.Proc != nil {
			if err := n.Proc.Kill9(); err != nil {
				t.Error(err)
			}
		}
	})
	if err := n.WriteConfig(c.Nodes, "alone", 1, "wal"); err != nil {
		t.Fatal(err)
	}
	n.StartProxy(t)
	c.WaitHealthy()
	return plain, n
}

// protocolDiff is one comparison. All of it is on the test's goroutine but the
// calls of exchanges.
type protocolDiff struct {
	t                     *testing.T
	ctx                   context.Context
	doc                   *harness.ProtocolDoc
	sides                 [2]*harness.Side
	sent, found, unlisted int
	repeated              int         // requests to a proxy that was not sure to lead
	held                  []*exchange // that runHeld will send
}

// checkAdvertised compares what the proxy advertises with the document, and
// returns it.
func (p *protocolDiff) checkAdvertised() []kmsg.ApiVersionsResponseApiKey {
	p.t.Helper()
	resp, err := harness.RawCall[*kmsg.ApiVersionsResponse](p.ctx, p.sides[1].Addr, harness.APIVersionsRequest(3))
	if err != nil {
		p.t.Fatal(err)
	}
	slices.SortFunc(resp.ApiKeys, func(a, b kmsg.ApiVersionsResponseApiKey) int { return int(a.ApiKey) - int(b.ApiKey) })
	for _, api := range resp.ApiKeys {
		r, ok := p.doc.APIs[api.ApiKey]
		if api.ApiKey == int16(kmsg.Produce) && r.Min == 3 {
			r.Min = 0 // advertised for the sake of old clients, and refused
		}
		if !ok || r != (harness.VersionRange{Min: api.MinVersion, Max: api.MaxVersion}) {
			p.t.Errorf("%s (%d) is advertised with %d–%d, docs/reference/apis.md lists %v", kmsg.NameForKey(api.ApiKey), api.ApiKey, api.MinVersion, api.MaxVersion, r)
		}
	}
	if len(p.doc.APIs) != len(resp.ApiKeys) {
		p.t.Errorf("%d APIs are advertised, docs/reference/apis.md lists %d", len(resp.ApiKeys), len(p.doc.APIs))
	}
	return resp.ApiKeys
}

// run makes a script's exchanges and sends them, except those that Kafka holds.
func (p *protocolDiff) run(r *recorder, script func(*recorder)) {
	script(r)
	for _, x := range r.list {
		if x.held {
			p.held = append(p.held, x)
			continue
		}
		p.judge(kmsg.NameForKey(r.key), r.version, x, p.exchange(x))
	}
}

// runHeld sends an API's held requests of all versions at once, so that their waits overlap.
func (p *protocolDiff) runHeld(api string) {
	outs := make([][2]diffOutcome, len(p.held))
	var wg sync.WaitGroup
	for i, x := range p.held {
		wg.Go(func() { outs[i] = p.exchange(x) })
	}
	wg.Wait()

	for i, x := range p.held {
		if !outs[i][0].held {
			p.t.Errorf("%s %d, %s: Kafka does not hold the request, so it shows nothing", api, x.version, x.name)
		}
		p.judge(api, x.version, x, outs[i])
	}
	p.held = nil
}

// judge reports the differences of an exchange that the table does not list.
func (p *protocolDiff) judge(api string, version int16, x *exchange, out [2]diffOutcome) {
	p.sent++
	found := func() []difference {
		return differences(api, version, x.name, p.sides[0].Normal, p.sides[1].Normal, out[0], out[1])
	}
	diffs := found()
	for end := time.Now().Add(10 * time.Second); unsureToLead(diffs) && time.Now().Before(end); {
		p.repeated++
		p.ask(1, x, &out)
		diffs = found()
	}
	if x.quiet {
		return
	}

	for end := time.Now().Add(5 * time.Second); x.eventually && time.Now().Before(end) && !p.allListed(diffs); {
		out = p.exchange(x)
		diffs = found()
	}
	for _, d := range diffs {
		p.found++
		if !docLists(p.doc, d, true) {
			p.unlisted++
			p.t.Errorf("not in e2e/protocol/differences.md: %v", d)
		}
	}
}

func (p *protocolDiff) allListed(diffs []difference) bool {
	return !slices.ContainsFunc(diffs, func(d difference) bool { return !docLists(p.doc, d, false) })
}

// exchange sends one request to both sides.
func (p *protocolDiff) exchange(x *exchange) [2]diffOutcome {
	var out [2]diffOutcome
	var wg sync.WaitGroup
	for i := range p.sides {
		wg.Go(func() { p.ask(i, x, &out) })
	}
	wg.Wait()
	return out
}

// ask sends a request to one side.
func (p *protocolDiff) ask(i int, x *exchange, out *[2]diffOutcome) {
	s := p.sides[i]
	var err error
	out[i], err = sendTo(s, p.ctx, x)
	if err == nil && x.after != nil && out[i].resp != nil {
		err = x.after(p.ctx, s, out[i].resp)
	}
	if err != nil {
		p.t.Errorf("%s: %s: %v", s.Name, x.name, err)
	}
}

// unsureToLead says whether the proxy did nothing because it was not sure to lead,
// which a node says after its process got no time for a while. Clients ask
// again, and so does the test: the proxy alone, for Kafka has answered.
func unsureToLead(diffs []difference) bool {
	return slices.ContainsFunc(diffs, func(d difference) bool {
		return slices.Contains([]string{"NOT_LEADER_FOR_PARTITION", "NOT_CONTROLLER", "NOT_COORDINATOR", "COORDINATOR_NOT_AVAILABLE"}, d.ours)
	})
}

func differences(api string, version int16, request string, kn, on harness.Normal, kafka, ours diffOutcome) []difference {
	var out []difference
	report := func(field, k, o string) {
		out = append(out, difference{api, version, request, field, k, o})
	}
	if kafka.held != ours.held {
		report("time", kafka.when(), ours.when())
	}
	if kafka.state != ours.state || kafka.resp == nil || ours.resp == nil {
		if kafka.state != ours.state {
			report("connection", kafka.state, ours.state)
		}
		return out
	}
	compare("", describe(kn, "", reflect.ValueOf(kafka.resp)), describe(on, "", reflect.ValueOf(ours.resp)), report)
	return out
}
