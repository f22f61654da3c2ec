package aclsync

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/sys/lifecycle"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// accessCatalog is group 0 of a node.
type accessCatalog struct {
	t       *testing.T
	mu      sync.Mutex
	g       *fsm.Group
	version watch.Index
}

func (c *accessCatalog) Read(f func(*fsm.Group)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(c.g)
}

func (c *accessCatalog) CatalogChanged() *watch.Index { return &c.version }

// commit returns the revision after a command.
func (c *accessCatalog) commit(kind fsm.Kind, body any) uint64 {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	r, err := c.g.Apply(c.g.Index+1, fsm.EncodeEntry(0, []fsm.Command{fsm.Control(kind, body)}))
	if err != nil || r.Results[0].Verdict != fsm.Done {
		c.t.Fatalf("%+v, %v", r, err)
	}
	c.version.Set(c.g.Catalog.Version)
	return r.Results[0].Revision
}

func readACL(topics ...string) (acls []kafkawire.ACL) {
	for _, name := range topics {
		acls = append(acls, kafkawire.ACL{Resource: 2, Name: name, Pattern: 3, Principal: "User:u", Host: "*", Operation: 3, Permission: 3})
	}
	return acls
}

type accessWorld struct {
	t          *testing.T
	broker     *accessBroker
	catalog    *accessCatalog
	access     *Enforcer
	running    *lifecycle.Task
	authorizes atomic.Bool
	keys       Keys
	peers      map[int32]*Enforcer
	interval   time.Duration
	current    chan struct{} // one token for each time that the catalog is current; nil: always
}

func newAccessWorld(t *testing.T) *accessWorld {
	w := &accessWorld{t: t, broker: newAccessBroker(), catalog: &accessCatalog{t: t, g: fsm.NewGroup(fsm.CatalogGroup)}}
	w.start()
	return w
}

func (w *accessWorld) start() {
	w.access = New(Config{Catalog: w.catalog, Broker: w.broker, BrokerChanged: w.broker.Changed, Current: w.isCurrent, User: "node",
		BrokerUp: w.broker.isUp, Authorizes: w.authorizes.Load, Authenticates: true, Keys: w.keys, Interval: w.interval,
		Peers: func() []int32 { return slices.Collect(maps.Keys(w.peers)) },
		Call: func(_ context.Context, node int32, payload []byte) ([]byte, error) {
			return w.peers[node].HandleCall(payload)
		},
		Logger: hclog.New(&hclog.LoggerOptions{Output: w.t.Output(), Level: hclog.Debug})})
	w.running = lifecycle.Start(w.access.Run)
	w.t.Cleanup(w.running.Stop)
}

func (w *accessWorld) isCurrent(ctx context.Context) error {
	if w.current == nil {
		return nil
	}
	select {
	case _, yes := <-w.current:
		if !yes {
			return nil
		}
		return errors.New("no leader")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// has waits for a revision, then checks the broker's ACLs.
func (w *accessWorld) has(what string, revision uint64, topics ...string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 10*time.Second)
	defer cancel()
	if _, err := w.access.Applied().Wait(ctx, revision); err != nil {
		w.t.Fatalf("%s: revision %d: %v", what, revision, err)
	}
	if got := w.broker.topics(); !slices.Equal(got, topics) {
		w.t.Fatalf("%s: the broker has %v, want %v", what, got, topics)
	}
}

// The broker gets the catalog's ACLs, loses deleted ones, and keeps those that the catalog does
// not know: at once, after it was down, after it was restored from an older state, and after a
// node restarts or loads a snapshot.
func TestACLsReachTheBroker(t *testing.T) {
	w := newAccessWorld(t)
	w.broker.edit(func() { w.broker.acls[readACL("operators")[0]] = true })
	w.has("nothing", 0, "operators")
	create := func(topics ...string) uint64 {
		return w.catalog.commit(fsm.KindCreateACLs, fsm.CreateACLs{ACLs: readACL(topics...)})
	}
	remove := func(topics ...string) uint64 {
		return w.catalog.commit(fsm.KindDeleteACLs, fsm.DeleteACLs{ACLs: readACL(topics...)})
	}
	w.has("created", create("b", "a"), "a", "b", "operators")

	w.broker.setUp(false)
	remove("a")
	rev := create("c")
	if w.access.Applied().Get() >= rev {
		t.Error("a broker that is down was said to have it")
	}
	w.broker.edit(func() { w.broker.failures = 2 })
	w.broker.setUp(true)
	w.has("after it was away", rev, "b", "c", "operators")
	if w.broker.state().failures != 0 {
		t.Error("what went wrong was not tried")
	}

	// An older state lacks all later changes.
	w.broker.setUp(false)
	w.broker.edit(func() { w.broker.acls = map[kafkawire.ACL]bool{readACL("a")[0]: true} })
	w.broker.setUp(true)
	w.eventually("after an older state", "b", "c")

	w.running.Stop()
	rev = remove("b")
	w.catalog.mu.Lock()
	again, err := fsm.DecodeGroup(w.catalog.g.Encode())
	w.catalog.g = again
	w.catalog.mu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	told := len(w.broker.state().log)
	w.start()
	w.has("a node from a snapshot", rev, "c")
	if got := w.broker.state().log[told:]; !slices.Equal(got, []string{"delete[b]"}) {
		t.Errorf("only what differs is sent: %v", got)
	}
}

// eventually waits, without a change of the catalog, for the broker's ACLs.
func (w *accessWorld) eventually(what string, topics ...string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 10*time.Second)
	defer cancel()
	for {
		done, changed := w.broker.did.Changed()
		if slices.Equal(w.broker.topics(), topics) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			w.t.Fatalf("%s: after %d changes the broker has %v, want %v", what, done, w.broker.topics(), topics)
		}
	}
}

// A refused ACL, or a broker without an authorizer, delays no other change.
func TestRefusedACLs(t *testing.T) {
	w := newAccessWorld(t)
	w.broker.edit(func() { w.broker.refuses = "bad" })
	w.has("all but one", w.catalog.commit(fsm.KindCreateACLs, fsm.CreateACLs{ACLs: readACL("bad", "good")}), "good")
	w.broker.edit(func() { w.broker.authless, w.broker.acls = true, nil })
	w.catalog.commit(fsm.KindDeleteACLs, fsm.DeleteACLs{ACLs: readACL("good")})
	rev := w.catalog.commit(fsm.KindAlterQuotas, fsm.AlterQuotas{Changes: []kafkawire.QuotaChange{{Quota: kafkawire.Quota{UserIs: kafkawire.NameGiven, User: "u", Key: "consumer_byte_rate"}, Value: 5}}})
	w.has("no authorizer", rev)
	if got := w.broker.state().quotas; len(got) != 1+len(w.access.ownQuotas()) {
		t.Errorf("quotas %v", got)
	}
}

// Quotas are set after this node's own connections are exempt.
func TestQuotasReachTheBroker(t *testing.T) {
	w := newAccessWorld(t)
	everybody := kafkawire.Quota{UserIs: kafkawire.NameDefault, Key: "producer_byte_rate"}
	client := kafkawire.Quota{ClientIs: kafkawire.NameGiven, Client: "c", Key: "request_percentage"}
	operators := kafkawire.Quota{UserIs: kafkawire.NameGiven, User: "theirs", Key: "consumer_byte_rate"}
	var unlimited []kafkawire.Quota
	for _, key := range []string{"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"} {
		unlimited = append(unlimited, kafkawire.Quota{UserIs: kafkawire.NameGiven, User: "node", ClientIs: kafkawire.NameGiven, Client: broker.ClientID, Key: key})
	}
	w.broker.edit(func() { w.broker.quotas[operators] = 7 })
	alter := func(changes ...kafkawire.QuotaChange) uint64 {
		return w.catalog.commit(fsm.KindAlterQuotas, fsm.AlterQuotas{Changes: changes})
	}
	check := func(revision uint64, want map[kafkawire.Quota]float64) {
		t.Helper()
		w.has("quotas", revision)
		want[operators] = 7
		for _, q := range unlimited {
			want[q] = broker.NoLimit
		}
		if got := w.broker.state().quotas; !maps.Equal(got, want) {
			t.Errorf("the broker has %v, want %v", got, want)
		}
	}
	check(alter(kafkawire.QuotaChange{Quota: everybody, Value: 1024}, kafkawire.QuotaChange{Quota: client, Value: 2.5}),
		map[kafkawire.Quota]float64{everybody: 1024, client: 2.5})
	if asked := w.broker.state().asked; asked != 0 {
		t.Errorf("the broker was asked %d times for ACLs, of which the catalog has none", asked)
	}
	if got := w.broker.state().log; len(got) != 2 || got[0] != fmt.Sprint("quotas ", len(unlimited)) {
		t.Errorf("the exception comes first: %v", got)
	}
	own := unlimited[0]
	check(alter(kafkawire.QuotaChange{Quota: everybody, Delete: true}, kafkawire.QuotaChange{Quota: client, Value: 3}, kafkawire.QuotaChange{Quota: own, Value: 1}),
		map[kafkawire.Quota]float64{client: 3})
	if got := w.broker.state().log[2:]; !slices.Equal(got, []string{"quotas 2"}) {
		t.Errorf("only what differs is sent: %v", got)
	}
}

// After a start, a node's catalog may be older than its broker's ACLs. It restores no right
// before it knows every acknowledged change.
func TestOldCatalogIsNotEnforced(t *testing.T) {
	w := newAccessWorld(t)
	rev := w.catalog.commit(fsm.KindCreateACLs, fsm.CreateACLs{ACLs: readACL("a")})
	w.has("created", rev, "a")
	old := w.catalog.g.Encode()
	rev = w.catalog.commit(fsm.KindDeleteACLs, fsm.DeleteACLs{ACLs: readACL("a")})
	w.has("deleted", rev)
	w.running.Stop()
	var err error
	if w.catalog.g, err = fsm.DecodeGroup(old); err != nil {
		t.Fatal(err)
	}
	told := len(w.broker.state().log)
	w.current = make(chan struct{})
	w.start()
	for range 2 { // it asks, and once more
		select {
		case w.current <- struct{}{}:
		case <-time.After(10 * time.Second):
			t.Fatal("it does not ask whether the catalog is old")
		}
	}
	if got := w.catalog.commit(fsm.KindDeleteACLs, fsm.DeleteACLs{ACLs: readACL("a")}); got != rev {
		t.Fatalf("revision %d, want %d", got, rev)
	}
	close(w.current)
	w.has("after the log", rev)
	if got := w.broker.state().log[told:]; len(got) != 0 {
		t.Errorf("an old catalog was enforced: %v", got)
	}
}
