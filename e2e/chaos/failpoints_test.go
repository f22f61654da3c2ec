//go:build e2e

package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

// place is a named point at which the test build can be killed, as the binary
// itself lists it.
type place struct {
	Point    string `json:"point"`
	When     string `json:"when"`
	Leader   bool   `json:"leader"`
	Follower bool   `json:"follower"`
}

// killRound is one kill: where, on whom.
type killRound struct {
	place
	leads bool
}

func (r killRound) String() string {
	role := "follower"
	if r.leads {
		role = "leader"
	}
	return fmt.Sprintf("%s on the %s", r.Point, role)
}

// TestKillAtEveryFailpoint kills a proxy at every named point between receive
// and acknowledge and of every durable step behind it, on the leader and on a
// follower, and starts it again. A point at which nothing dies fails the test.
// In the end everything acknowledged is on every broker, once. E2E_POINT is a
// regular expression for the points to run.
func TestKillAtEveryFailpoint(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	brokers := brokerRelays{}
	c := harness.NewClusterWith(t, harness.ClusterOpts{Embedded: true, Via: brokers.via(t), Groups: 1, Program: &harness.Sabotaged, Prepare: func(_ *testing.T, n *harness.Node) {
		n.Env = []string{harness.FailpointVariable + "=" + n.FailpointFile()}
	}, Settings: failpointSettings})
	k := &pointKills{t: t, c: c, brokers: brokers}
	file, err := os.Create(filepath.Join(c.Dir, "history.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	checker := check.New(check.Need{Acked: 100, Merges: mergesNeed, Transactions: check.Transactions{Committed: 1, Finals: finalReadings(3)}})
	k.log = check.NewLog(file, checker)
	k.l = newLoad(t, c, k.log, loadTopic{"points", 3}, loadTopic{"points-plain", 2})
	k.l.idempotent("idem", k.l.topics[0], 30*time.Millisecond, kgo.NoCompression())
	k.l.plain("plain", k.l.topics[1], 40*time.Millisecond, time.Second)
	k.l.crowd(loadTopic{"points", 1}, 30*time.Millisecond)
	k.l.watchMerges(500 * time.Millisecond)
	k.l.assigned("reader", c.Nodes[0])
	for _, n := range c.Nodes {
		k.l.askEnds(n, 100*time.Millisecond)
	}
	k.startTransactions()
	k.settle(ctx)
	begin := time.Now()
	rounds := k.rounds(ctx)
	for i, r := range rounds {
		k.round(ctx, i, r)
	}
	t.Logf("%d kills in %s", len(rounds), time.Since(begin).Round(time.Second))
	k.finish(ctx, checker)
}

// failpointSettings make what is rare in a healthy cluster happen in seconds, and
// have raft say when it cuts its log.
func failpointSettings(n *harness.Node) []string {
	return []string{"broker.log_dirs=" + n.Broker.DataDir(), "raft.snapshot_bytes=64KiB", "raft.log_retain_bytes=1", "log.level=debug",
		"topics.max_message_bytes=512KiB", "raft.max_entry_bytes=1MiB", "raft.segment_bytes=1MiB"}
}

// pointKills is the run. Its methods are called from the test goroutine only.
type pointKills struct {
	t       *testing.T
	c       *harness.Cluster
	l       *load
	log     *check.Log
	tx      *transactions
	brokers brokerRelays
	topics  int // made so far
}

// rounds asks the binary which points there are.
func (k *pointKills) rounds(ctx context.Context) (out []killRound) {
	k.t.Helper()
	raw, err := cliAlone(k.c.Nodes[0], ctx, "failpoints")
	if err != nil {
		k.t.Fatal(err)
	}
	var places []place
	if err := json.Unmarshal([]byte(raw), &places); err != nil {
		k.t.Fatal(err)
	}
	for _, p := range places {
		if wanted, err := regexp.MatchString(os.Getenv("E2E_POINT"), p.Point); err != nil || !wanted {
			continue
		}
		if p.When == "loading" { // needs Kafka: see TestKillsDuringALoad
			continue
		}
		if p.Leader {
			out = append(out, killRound{p, true})
		}
		if p.Follower {
			out = append(out, killRound{p, false})
		}
	}
	if len(out) == 0 {
		k.t.Fatal("no such point")
	}
	return out
}

// settle returns when every partition is acknowledged to again.
func (k *pointKills) settle(ctx context.Context) {
	k.t.Helper()
	ctx, cancel := context.WithTimeout(ctx, harness.SettleWithin)
	defer cancel()
	if err := k.l.waitAcks(ctx, 3); err != nil {
		k.t.Fatal(err)
	}
}

// round kills one node and waits until everything is as it was.
func (k *pointKills) round(ctx context.Context, number int, r killRound) {
	t := k.t
	t.Helper()
	begin := time.Now()
	var leaders map[int]int
	harness.WaitFor(t, "agreement on the leader", harness.SettleWithin, func(ctx context.Context) (err error) {
		if leaders, err = k.c.Leaders(ctx); err == nil && leaders[0] == 0 {
			err = fmt.Errorf("there is none")
		}
		return err
	})
	victim := k.c.Node(leaders[0])
	if !r.leads {
		victim = k.c.Others(leaders[0])[number%2]
	}
	k.log.Add(check.Event{Kind: check.Fault, Seq: number, Text: r.String(), Node: victim.ID})
	quarantines := len(k.c.LogLines("partition quarantined"))
	k.prepare(r, victim)
	// Not always the first time: what was in flight differs.
	victim.ArmFailpoint(t, behindMerge(r), 1+number%3*harness.BoolInt(r.When == "producing" || r.When == whenEnding), "kill")
	undo := k.trigger(ctx, r, victim, k.c.Node(leaders[0]))
	if victim = k.awaitDeath(r, victim); victim != nil {
		k.log.Add(check.Event{Kind: check.Landed, Seq: number})
	}
	died := time.Now()
	for _, f := range undo {
		f()
	}
	for _, n := range k.c.Nodes {
		if !n.Running() {
			n.StartProxy(t)
		}
	}
	k.c.WaitHealthy()
	k.settle(ctx)
	k.settleTransactions(ctx, r)
	harness.WaitFor(t, "the records on each broker", 30*time.Second, func(ctx context.Context) error { return k.l.brokersHold(ctx, k.c.Nodes) })
	if lines := k.c.LogLines("partition quarantined")[quarantines:]; len(lines) > 0 && r.When != "rebuilding" {
		t.Errorf("%s: a partition was quarantined: %s", r, lines[0])
	}
	if t.Failed() {
		t.Fatalf("%s: stopped here", r)
	}
	t.Logf("%s: node %d died after %s, healthy %s later", r, victim.ID, harness.Ms(died.Sub(begin)), harness.Ms(time.Since(died)))
}

// awaitDeath returns the node that died at the point: the victim, or if that is
// open, any.
func (k *pointKills) awaitDeath(r killRound, victim *harness.Node) (dead *harness.Node) {
	t := k.t
	t.Helper()
	may := []*harness.Node{victim}
	if r.When == "serving" {
		may = k.c.Others(victim.ID)
	}
	ctx, cancel := context.WithTimeout(t.Context(), harness.HealthyWithin) // some points are at the end of a whole rebuild
	defer cancel()
	err := harness.WaitUntil(ctx, 5*time.Millisecond, func(context.Context) error {
		for _, n := range may {
			if !n.Proc.Exited() {
				continue
			}
			if n.FailpointHit() == r.Point {
				dead = n
			} else {
				t.Errorf("%s: node %d ended elsewhere: %v\n%s", r, n.ID, n.Proc.Err, harness.Tail(n.LogFile(), 20))
			}
			return nil
		}
		return fmt.Errorf("nobody passed it")
	})
	if err != nil {
		t.Errorf("%s (node %d): %v", r, victim.ID, err)
	}
	for _, n := range k.c.Nodes {
		_ = os.Remove(n.FailpointFile())
	}
	return dead
}

// wipeBroker has a broker come back with an empty disk.
func (k *pointKills) wipeBroker(n *harness.Node) {
	k.t.Helper()
	n.Broker.Stop(k.t)
	if err := os.RemoveAll(n.Broker.DataDir()); err != nil {
		k.t.Fatal(err)
	}
	n.Broker.Restart(k.t)
}

// prepare makes what a trigger needs, before the point is armed.
func (k *pointKills) prepare(r killRound, victim *harness.Node) {
	k.t.Helper()
	switch r.When {
	case "deleting":
		k.topics++
		k.c.CreateTopic(victim, fmt.Sprintf("gone-%d", k.topics), 2)
	case "copying", "serving": // else its own log has everything
		harness.WaitFor(k.t, "the log to be cut", time.Minute, func(context.Context) error { return logWasCut(victim) })
	}
}

// trigger makes the cluster pass a point that load alone does not reach.
func (k *pointKills) trigger(ctx context.Context, r killRound, victim, leader *harness.Node) (undo []func()) {
	t := k.t
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	done := make(chan struct{})
	background := func(f func()) {
		go func() { defer close(done); f() }()
		undo = append(undo, func() { cancel(); <-done })
	}
	switch r.When {
	case "producing", whenEnding:
		cancel()
	case whenMarkerInDoubt:
		cancel()
		undo = append(undo, k.loseMarker(victim))
	case "electing": // the leader goes, and this node has a say in who follows
		cancel()
		if err := leader.Proc.Kill9(); err != nil {
			t.Fatal(err)
		}
	case "attaching":
		cancel()
		victim.Broker.Stop(t)
		victim.Broker.Restart(t)
	case "installing": // the log goes on without the node until it is cut behind it
		cancel()
		_ = os.Remove(victim.FailpointFile())
		if err := victim.Proc.Kill9(); err != nil {
			t.Fatal(err)
		}
		for _, n := range k.c.Others(victim.ID) { // either may lead when it returns
			waitCutPast(t, n)
		}
		victim.ArmFailpoint(t, r.Point, 1, "kill")
		victim.StartProxy(t)
	case "copying":
		cancel()
		k.wipeBroker(victim)
	case "rebuilding":
		cancel()
		b := harness.Batch{ProducerID: -1, Epoch: -1, Sequence: -1, Values: []string{"not through lockstep"}}
		if _, code, err := harness.RawProduce(t.Context(), victim.Broker.Addr(), k.l.topics[0].name, 0, b); err != nil || code != 0 {
			t.Fatalf("write to the broker: error code %d, %v", code, err)
		}
	case "serving": // whichever node is asked for the copy
		cancel()
		other := k.c.Node(6 - victim.ID - leader.ID)
		other.ArmFailpoint(t, r.Point, 1, "kill")
		leader.ArmFailpoint(t, r.Point, 1, "kill")
		_ = os.Remove(victim.FailpointFile())
		k.wipeBroker(victim)
	case "creating":
		k.topics++
		name := fmt.Sprintf("new-%d", k.topics)
		background(func() { _ = harness.CreateTopic(ctx, leader.KafkaAddr(), name, 2, 3) }) // its outcome is open
	case "deleting":
		name := fmt.Sprintf("gone-%d", k.topics)
		background(func() { _ = harness.DeleteTopic(ctx, leader.KafkaAddr(), name) })
	default:
		cancel()
		t.Fatalf("%s: nobody knows how to get there: %q", r, r.When)
	}
	return undo
}

// finish drains everything and reports.
func (k *pointKills) finish(ctx context.Context, checker *check.Checker) {
	t := k.t
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	k.tx.finish(ctx, 40*time.Second)
	if err := k.l.finishProducing(ctx); err != nil {
		t.Errorf("wait for the last answers: %v", err)
	}
	harness.WaitFor(t, "the records on each broker", 30*time.Second, func(ctx context.Context) error { return k.l.brokersHold(ctx, k.c.Nodes) })
	reading, cancelReading := context.WithTimeout(ctx, 30*time.Second)
	defer cancelReading()
	k.l.finishReading(reading)
	if err := k.l.dump(ctx, k.c.Nodes); err != nil {
		t.Fatal(err)
	}
	k.l.report(checker)
	if err := k.log.Flush(); err != nil {
		t.Error(err)
	}
	r := checker.Finish()
	t.Log(r.String())
	if v := r.Verdict(); v != check.Pass {
		t.Errorf("verdict %s", v)
	}
	k.c.Verify()
}

// cliAlone runs a command of the node's binary that needs no running node.
func cliAlone(n *harness.Node, ctx context.Context, args ...string) (string, error) {
	out := harness.NewLines()
	p, err := harness.StartProcess("lockstep-"+args[0], harness.CommandTo(out, n.Bin, args...))
	if err != nil {
		return "", err
	}
	err = p.Wait(ctx)
	return out.Text(), err
}

// TestShippedBinaryCannotBeSabotaged: a normal build holds neither failpoints
// nor mutants.
func TestShippedBinaryCannotBeSabotaged(t *testing.T) {
	f, err := os.Open(harness.LockstepBinary(t))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	raw, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []string{harness.FailpointVariable, mutantVariable, harness.ClockVariable} {
		if strings.Contains(string(raw), s) {
			t.Errorf("the binary under test looks at %s", s)
		}
	}
	if raw, err = os.ReadFile(harness.Sabotaged.Get(t)); err != nil || slices.Equal(raw, nil) || !strings.Contains(string(raw), mutantVariable) {
		t.Errorf("the test build does not look at %s (%v)", mutantVariable, err)
	}
}
