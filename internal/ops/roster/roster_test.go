package roster

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/internal/admin"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
)

// cluster reads words such as 1, 2:joining and 3w. The first leads.
func cluster(text string) (members []status.Member) {
	for i, word := range strings.Fields(text) {
		m := status.Member{ID: int32(word[0] - '0'), State: stateMember, Raft: "n" + word[:1] + ":7400", Incarnation: "i", Witness: strings.HasPrefix(word[1:], "w")}
		if _, state, ok := strings.Cut(word, ":"); ok {
			m.State = state
		}
		if i == 0 {
			m.Leads = []uint32{0}
		}
		members = append(members, m)
	}
	return members
}

func goal(list, flags string) Goal {
	g := Goal{Add: flags != "only-remove", Remove: strings.HasSuffix(flags, "remove"), NoWait: flags == "no-wait", NoNew: strings.HasPrefix(flags, "no-new")}
	g.KeepMembers = strings.HasPrefix(flags, "keep-members")
	for _, m := range cluster(list) {
		g.Nodes = append(g.Nodes, Node{ID: m.ID, Address: m.Raft, Witness: m.Witness})
	}
	return g
}

func TestNext(t *testing.T) {
	for _, tt := range []struct{ members, list, flags, want string }{
		{"1 2 3", "3 2 1", "remove", "done"},
		{"1", "3 2 1", "", "add node 2"},
		{"1", "1 2w 3", "", "add node 3"},
		{"1 2:awaited", "1 2 3", "", "add node 3"},
		{"1 2:joining", "1 2 3w", "", "add node 3"},
		{"1 2:joining 3:awaited", "1 2 3 4 5", "", "node 2 is joining; node 3 has not joined"},
		{"1 2 3 4:awaited", "1 2 3 4 5", "", "node 4 has not joined yet: start it at n4:7400; if it runs, open the nodes' ports (by default 7400 and 7501)"},
		{"1 2:joining 3:awaited", "1 2 4", "remove", "add node 4"},
		{"1 2:joining 3:awaited 4:awaited", "1 2 4", "remove", "remove node 3"},
		{"1 2:joining 3:awaited", "1 2", "remove", "remove node 3"},
		{"1 2:awaited", "1 2 3", "no-wait", "add node 3"},
		{"1 2:awaited 3:awaited", "1 2 3", "no-wait", "done"},
		{"1 2 3:awaited", "1 2 3w", "", "add node 3 at n3:7400 as the witness"},
		{"1 2 3:gone", "1 2 3", "", "add node 3"},
		{"1 2 3:leaving", "1 2 3", "", "node 3 is leaving"},
		{"1 2 3:leaving", "1 2 3", "no-wait", "node 3 is leaving"},
		{"1 2 3", "1", "", "done"},
		{"1 2 3", "1", "remove", "remove node 3"},
		{"1 2 3:leaving", "1", "remove", "node 3 is leaving"},
		{"1 2 3:gone", "1 2", "remove", "done"},
		{"1 2 3", "1 2 4", "remove", "add node 4"},
		{"1 2 3 4:joining", "1 2 4", "remove", "node 4 is joining"},
		{"1 2 3", "1 2 4", "only-remove", "remove node 3"},
		{"1 2:joining 3:awaited", "1 3", "remove", "remove node 2"},
		{"1 2 3:joining", "1 2 4", "remove", "remove node 3"},
		{"1 2w 3", "1", "remove", "remove node 2"},
		{"1 2 3w", "1 2 4", "remove", "add node 4"},
		{"1 2 3w", "1 2 4w", "remove", "remove node 3"},
		{"1 2 3w", "1 2 3", "", "node 3 is the witness"},
		{"1 2 3", "1 2 3w", "", "node 3 has a broker"},
		{"1 2 3", "4 5 6", "only-remove", "no node of the list"},
		{"1 2 3", "1 2", "no-new remove", "remove node 3"},
		{"1 2 3:joining", "1 2 4", "no-new remove", "node 4 is not in the cluster"},
		{"1 2:gone 3:gone", "1 2 3", "no-new remove", "node 2 is not in the cluster"},
		{"1 2:awaited", "1 2", "no-new remove", "node 2 is not in the cluster"},
		{"1 2:leaving", "1 2", "no-new remove", "node 2 is not in the cluster, or is leaving"},
		{"1 2 3", "1 2 3", "keep-members remove", "done"},
		{"1 2 3", "1", "keep-members remove", "node 2 is in the cluster and not in the list"},
		{"1 2 3w", "1 2", "keep-members remove", "node 3 is in the cluster and not in the list"},
		{"1 2:awaited 3:joining", "1", "keep-members remove", "node 3 is in the cluster and not in the list"},
		{"1 2:awaited", "1", "keep-members remove", "remove node 2"},
		{"1 2:gone 3:leaving", "1", "keep-members remove", "node 3 is leaving"},
	} {
		step, err := goal(tt.list, tt.flags).Next(cluster(tt.members))
		got := step.String()
		if err != nil {
			got = err.Error()
		} else if step == (Step{}) {
			got = "done"
		}
		if !strings.HasPrefix(got, tt.want) {
			t.Errorf("%+v: %s", tt, got)
		}
	}
}

// Ids alone would make the list fit any cluster.
func TestListOfAnotherCluster(t *testing.T) {
	for _, flags := range []string{"", "no-wait", "only-remove"} {
		g := goal("1 4", flags)
		g.Nodes[0].Address = "elsewhere:7400"
		if step, err := g.Next(cluster("1 2 3")); err == nil {
			t.Errorf("%q: %s", flags, step)
		}
	}
}

func TestOrders(t *testing.T) {
	orders, err := goal("1 4 5", "remove").Steps(cluster("1 2 3"))
	if got := fmt.Sprint(orders, err); got != "[add node 4 at n4:7400 add node 5 at n5:7400 remove node 3 remove node 2] <nil>" {
		t.Error(got)
	}
}

// fakeNode is an admin port. It accepts the request for node 2 unless refuse is set.
type fakeNode struct {
	members []status.Member
	others  []status.Node
	sick    atomic.Int32 // for so many more questions
	refuse  int
	orders  atomic.Int32
}

func (n *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var answer any = n.members
	switch {
	case r.URL.Path == "/status":
		var findings []finding.Finding
		if n.sick.Add(-1) >= 0 {
			findings = []finding.Finding{finding.New(finding.Other, "it adopts")}
		}
		up := status.Node{ID: 1, Alive: true, Broker: status.Broker{State: "up"}}
		answer = status.Cluster{NodeID: 1, Findings: findings, Nodes: append([]status.Node{up}, n.others...), Healthy: findings == nil}
	case r.Method == http.MethodPost && n.refuse != 0:
		w.WriteHeader(n.refuse)
		answer = map[string]string{"error": "refused"}
	case r.Method == http.MethodPost:
		n.orders.Add(1)
		answer = struct{}{}
	case n.orders.Load() > 0:
		answer = cluster("1 2")
	}
	_ = json.NewEncoder(w).Encode(answer) // the client reports it
}

// run brings the nodes to the list 1, 2, and gives up after five rounds of waiting.
func run(t *testing.T, nodes ...*fakeNode) (waits []string, err error) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cfg := Config{Goal: goal("1 2", ""), Every: time.Millisecond, Accepted: func(Step, []string) {}, Waiting: func(what string, _ int) {
		if waits = append(waits, what); len(waits) == 5 {
			cancel()
		}
	}}
	for _, n := range nodes {
		s := httptest.NewServer(n)
		defer s.Close()
		cfg.Addrs = append(cfg.Addrs, s.URL)
	}
	client := admin.NewClient(nil)
	defer client.Close()
	_, err = Run(ctx, client, cfg)
	return waits, err
}

func TestRun(t *testing.T) {
	cutOff, first := &fakeNode{members: cluster("1 2")}, &fakeNode{members: cluster("1")}
	cutOff.members[0].Leads = nil
	first.sick.Store(2)
	if waits, err := run(t, cutOff, first); err != nil || first.orders.Load() != 1 || len(waits) != 2 || !strings.Contains(waits[0], "it adopts") {
		t.Errorf("%d orders after %q: %v", first.orders.Load(), waits, err)
	}
	if _, err := run(t, cutOff); err == nil || !strings.Contains(err.Error(), "knows no leader") {
		t.Errorf("a node that is cut off is believed: %v", err)
	}
	for status, rounds := range map[int]int{http.StatusConflict: 5, http.StatusUnauthorized: 0} {
		if waits, err := run(t, &fakeNode{members: cluster("1"), refuse: status}); len(waits) != rounds || err == nil || !strings.Contains(err.Error(), "refused") {
			t.Errorf("HTTP %d: %q, %v", status, waits, err)
		}
	}
}

func TestBarShowsTheCopy(t *testing.T) {
	s := httptest.NewServer(&fakeNode{members: cluster("1 2 3:joining"),
		others: []status.Node{{ID: 3, Membership: "joining", Recovery: &announce.RecoveryReport{Copy: &announce.CopyReport{Percent: 60, Seconds: 90, Throttled: true}}}}})
	defer s.Close()
	client := admin.NewClient(nil)
	defer client.Close()
	shown, said := -1, ""
	cfg := Config{Goal: goal("1 2 3 4", ""), Addrs: []string{s.URL}, filled: copyProgress{}, Waiting: func(what string, percent int) { shown, said = percent, what }}
	if _, _, err := cfg.round(t.Context(), client); err != nil || shown != 30 {
		t.Errorf("one of two new nodes has 60 %%, and the bar shows %d: %v", shown, err)
	}
	if !strings.HasPrefix(said, "about 90 s left, slowed for the clients, then node 4 copies too: ") {
		t.Errorf("it says %q", said)
	}
}

// oneRound runs a round towards the list 1, 2, 3.
func oneRound(t *testing.T, n *fakeNode) (accepted []int32, said string, percent int) {
	t.Helper()
	s := httptest.NewServer(n)
	defer s.Close()
	client := admin.NewClient(nil)
	defer client.Close()

	cfg := Config{Goal: goal("1 2 3", ""), Addrs: []string{s.URL}, filled: copyProgress{},
		Accepted: func(step Step, _ []string) { accepted = append(accepted, step.Node.ID) },
		Waiting:  func(what string, shown int) { said, percent = what, shown }}
	if _, _, err := cfg.round(t.Context(), client); err != nil {
		t.Fatal(err)
	}
	return accepted, said, percent
}

func TestTwoNodesAreAddedInOneRound(t *testing.T) {
	if accepted, _, _ := oneRound(t, &fakeNode{members: cluster("1")}); fmt.Sprint(accepted) != "[2 3]" {
		t.Errorf("it adds %v", accepted)
	}
}

func TestBarShowsTheSlowerOfTwoCopies(t *testing.T) {
	copying := func(id int32, percent, seconds float64) status.Node {
		return status.Node{ID: id, Membership: "joining", Recovery: &announce.RecoveryReport{Copy: &announce.CopyReport{Percent: percent, Seconds: seconds}}}
	}
	n := &fakeNode{members: cluster("1 2:joining 3:joining"), others: []status.Node{copying(2, 80, 20), copying(3, 20, 90)}}
	if _, said, percent := oneRound(t, n); percent != 50 || said != "about 90 s left: node 2 is joining; node 3 is joining" {
		t.Errorf("it shows %d %%, and says %q", percent, said)
	}
}
