package admin

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/diskspace"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/progress"
)

var pageNow = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// offlineStatus has one of everything that the page can show.
func offlineStatus() status.Cluster {
	return status.Cluster{
		ClusterID: "prod", NodeID: 1, Topics: 7, NotReady: 3,
		Findings: []finding.Finding{finding.New(finding.NodeDown, "node 3 is down for 58 s").At(3)},
		Backup:   &status.Backup{Uploader: 1, Age: 90},
		Safety:   safety.Report{Tolerates: -1, Total: 12, UnderReplicated: 11},
		Nodes: []status.Node{
			{ID: 1, Alive: true, State: status.NodeUp, Version: "v1", Rack: "east", Raft: "node-1:7400", Admin: "node-1:7501",
				Incarnation: "0123456789abcdef", Kafka: map[string]string{"PLAINTEXT": "kafka-1:9092"},
				Broker:   status.Broker{State: "up"},
				Disk:     &diskspace.Report{Room: 2 << 30, Low: true},
				Rebuilds: []announce.RebuildStatus{{Topic: "old", Stage: announce.StageFrozen, Reason: "no majority of copies is complete"}},
				Recovery: &announce.RecoveryReport{Log: announce.LogReport{Disk: 3 << 30, Retained: 5 << 20, Limit: 4 << 30}}},
			{ID: 2, Alive: true, State: status.NodeStopping, Version: "v1", Raft: "node-2:7400", Silent: time.Second,
				Broker: status.Broker{State: "down", Error: "connection refused"},
				Recovery: &announce.RecoveryReport{Copy: &announce.CopyReport{Partitions: 9, Percent: 42.5, BytesPerSecond: 3 << 20, Seconds: 75,
					UnderWay: []repair.PartitionCopy{{Topic: "orders", Partition: 4, Peer: 1, From: 100, At: 300, To: 12500, Bytes: 2 << 20},
						{Topic: "orders", Partition: 5, Peer: -1, To: 10, Reason: "no peer has it"}}}}},
			{ID: 3, State: status.NodeDown, Raft: "node-3:7400", Absence: &status.Absence{Seconds: 58}, Broker: status.Broker{State: "unknown"}},
			{ID: 4, State: status.NodeSuspect, Raft: "node-4:7400", Absence: &status.Absence{Seconds: 2}, Broker: status.Broker{State: "unknown"}},
		},
		Groups: []status.Group{
			{Group: 0, Leader: 2, Term: 8, Members: []status.Replica{
				{Node: 1, Role: "follower", Commit: 1234567, Applied: 1234560, Broker: 1234000, Lag: 560, LagBytes: 7 << 20, LagSeconds: 12.3,
					Offline: []apply.PartitionStatus{{Topic: "pay", Partition: 2, State: replicastate.Quarantined, Reason: "checksum differs", Since: pageNow.Add(-time.Hour)}}},
				{Node: 2, Role: "leader", Commit: 1234567}}},
			{Group: 1},
		},
		LeaderChanges: []raftnode.LeaderChange{
			{At: pageNow.Add(-3 * time.Second), Group: 0, From: 3, To: 2, Term: 8, Why: "the process of node 3 was killed or had crashed", Gap: 640 * time.Millisecond},
			{At: pageNow.Add(-time.Hour), Group: 0, To: 3, Term: 7, Why: "first leader seen since this node started"}},
	}
}

// rendered returns the two views that show a status.
func rendered(t *testing.T, st status.Cluster) string {
	t.Helper()
	p := newPage(st, pageNow)
	return renderedView(t, p, "") + renderedView(t, p, "view=raft")
}

func renderedView(t *testing.T, p *page, query string) string {
	t.Helper()
	p.Query = pageQuery{mustRequest(t, http.MethodGet, "/?"+query).URL.Query()}

	var body strings.Builder
	if err := p.document().Render(&body); err != nil {
		t.Fatal(err)
	}
	return body.String()
}

var (
	noText = regexp.MustCompile(`(?s)<style>.*?</style>|<script>.*?</script>|<[^>]*>`)
	spaces = regexp.MustCompile(`\s+`)
)

// visible is what a reader sees, in one line; \s leaves narrow spaces as they are.
func visible(body string) string {
	return spaces.ReplaceAllString(noText.ReplaceAllString(body, " "), " ")
}

func TestStatusPageShowsEachState(t *testing.T) {
	text := visible(rendered(t, offlineStatus()))
	for _, want := range []string{
		"prod", "as node 1 sees it", "Clients are not served", "Cause node 3 is down for 58 s", // the verdict
		"● up ● up", "▲ stopping", "✕ down for 58 s", "▲ down for 2 s", // nodes
		"rack east", "kafka-1:9092 v1 ✕ 2.0 GiB", " 01234567 ", "✕ down connection refused", // addresses, brokers
		"3.0 GiB 5.0 MiB of 4.0 GiB retained",                                                                                               // disk
		"group 0 ★ node 2 8", "▲ follower, far behind commit 1\u202f234\u202f567", "lag 560 12 s behind · 7.0 MiB", "✕ none", "unreachable", // groups
		"42.5 % · 3.0 MiB/s · about 75 s left", "orders/4", "12\u202f200", "2.0 MiB", "no peer has it", // copies
		"pay/2 node 1 ✕ quarantined 60 min ago checksum differs", "old node 1 ✕ rebuild: frozen", "no majority of copies", // trouble
		"3 s ago group 0 node 3 → node 2 the process of node 3 was killed or had crashed 8 640 ms", // changes
		"60 min ago group 0 node 3 first leader seen",
		"Not ready 3 of 12 partitions", "Under-replicated 11 of 12 partitions", "Last backup 90 s ago",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the page does not show %q:\n%s", want, text)
		}
	}
}

func TestStatusPageSaysWhatItsNodeCannotKnow(t *testing.T) {
	st := offlineStatus()
	st.Nodes[1].State = status.NodeUp
	wantText(t, rendered(t, st), "▲ silent for 1 s")

	st.Nodes[0].Problem = "its data_dir is new"
	st.Nodes[0].ProblemKind = finding.WrongDataDir
	wantText(t, rendered(t, st), "This node takes no part", "not known to node 1")
}

func TestStatusPageSaysThatThereIsNoBackup(t *testing.T) {
	st := offlineStatus()
	st.Backup = nil
	wantText(t, rendered(t, st), "Last backup –") // a node that is down may make one

	st.Nodes = st.Nodes[:1]
	wantText(t, rendered(t, st), "Last backup none")
}

func TestStatusPageCountsNothingWithoutTheCatalog(t *testing.T) {
	st := status.Cluster{Safety: safety.Report{Tolerates: -1}}
	wantText(t, rendered(t, st), "Topics – not known", "Under-replicated –", "Not ready –")
}

func wantText(t *testing.T, body string, wants ...string) {
	t.Helper()
	text := visible(body)
	for _, want := range wants {
		if !strings.Contains(text, want) {
			t.Errorf("the page does not show %q:\n%s", want, text)
		}
	}
}

func TestStatusPageListsACopyOnce(t *testing.T) {
	st := healthyStatus()
	st.Nodes[1].Recovery = &announce.RecoveryReport{Copy: &announce.CopyReport{Partitions: 1}}
	st.Groups[0].Members = []status.Replica{{Node: 2, Offline: []apply.PartitionStatus{{Topic: "t", State: replicastate.Copying}}}}

	if text := visible(rendered(t, st)); !strings.Contains(text, "1 partition to go") || strings.Contains(text, "in need of repair") {
		t.Errorf("the copy is not listed exactly once:\n%s", text)
	}
}

func TestStatusPageDoesNotListEachReplicaOfAStoppedBroker(t *testing.T) {
	st := healthyStatus()
	st.Nodes[1].Disk = new(diskspace.Report)
	st.Groups[0].Members = []status.Replica{{Node: 2, Offline: []apply.PartitionStatus{
		{Topic: "waits", State: replicastate.Connecting}, {Topic: "differs", State: replicastate.Quarantined}}}}
	wantText(t, rendered(t, st), "waits/0 node 2", "differs/0 node 2")

	st.Nodes[1].Broker.State = "down"
	body := rendered(t, st)
	wantText(t, body, "differs/0 node 2", "✕ down – – – node 3")
	if strings.Contains(body, "waits/0") {
		t.Errorf("a replica that only waits for its broker needs repair:\n%s", visible(body))
	}
}

// An address that several nodes have is no link: it leads to one of them only.
func TestStatusPageLinks(t *testing.T) {
	st := offlineStatus()
	const link = `<a id="admin-1" href="http://node-1:7501/">node 1</a>`
	if body := rendered(t, st); !strings.Contains(body, link) {
		t.Error("the only node at an address is not linked")
	}
	st.Nodes[0].Admin = "https://node-1:7501"
	if body := rendered(t, st); !strings.Contains(body, `<a id="admin-1" href="https://node-1:7501/">node 1</a>`) {
		t.Error("the link to a node with TLS does not begin with https")
	}
	st.Nodes[0].Admin = "javascript://alert(1)"
	if body := rendered(t, st); strings.Contains(body, `href="javascript`) {
		t.Error("an address is a script")
	}
	st.Nodes[0].Admin = "node-1:7501"
	st.Nodes[1].Admin = st.Nodes[0].Admin
	if body := rendered(t, st); strings.Contains(body, `<a id="admin`) || !strings.Contains(body, "admin node-1:7501") {
		t.Error("an address of two nodes is a link, or is not shown")
	}
}

// What nodes and clients choose is text, wherever it stands.
func TestStatusPageEscapes(t *testing.T) {
	const evil = `"'><script>alert(1)</script><img src=x onerror=alert(2)>`
	st := offlineStatus()
	st.ClusterID = evil
	for i := range st.Nodes {
		n := &st.Nodes[i]
		n.Rack, n.Raft, n.Version, n.Incarnation, n.Problem = evil, evil, evil, evil, evil
		n.Admin = strings.Repeat("x", i) + evil // linked, because no other node has it
		n.Kafka = map[string]string{evil: evil, "B": evil}
		n.Broker.Error, n.Broker.Kind, n.State = evil, evil, status.NodeState(evil)
		if r := n.Recovery; r != nil && r.Copy != nil {
			r.Copy.UnderWay[0].Topic, r.Copy.UnderWay[1].Reason = evil, evil
		}
	}
	m := &st.Groups[0].Members[0]
	m.Role, m.Offline[0].Topic, m.Offline[0].Reason = evil, evil, evil
	r := &st.Nodes[0].Rebuilds[0]
	r.Topic, r.Reason, r.Stage = evil, evil, evil
	st.LeaderChanges[0].Why = evil
	st.ShareGroups = status.ShareGroups{Total: 1, Groups: []status.ShareGroup{{Name: evil}}}
	body := rendered(t, st)
	if n := strings.Count(body, "<script"); n != 2 || strings.Contains(body, "<img") {
		t.Errorf("%d scripts in two views, or an image", n)
	}
	if !strings.Contains(body, "&lt;script&gt;alert(1)") {
		t.Error("the text is not shown at all")
	}
	// An address cannot make a link to anything but a host over HTTP.
	for _, m := range regexp.MustCompile(`href="([^"]*)"`).FindAllStringSubmatch(body, -1) {
		if link := m[1]; strings.Contains(link, ":") && !strings.HasPrefix(link, "http://") && link != "data:," {
			t.Errorf("a link to %q", link)
		}
	}
	if strings.Contains(body, `"'>`) {
		t.Error("a quote ends an attribute")
	}
}

// The page is bounded, however much is wrong.
func TestStatusPageIsBounded(t *testing.T) {
	st := offlineStatus()
	for range 2000 {
		st.Findings = append(st.Findings, finding.New(finding.Other, "a problem"))
		st.Groups = append(st.Groups, st.Groups[0])
	}
	body := rendered(t, st)
	if len(body) > 512<<10 {
		t.Errorf("a page of %d bytes", len(body))
	}
	if text := visible(body); !regexp.MustCompile(`lockstep status has 19\d\d more`).MatchString(text) {
		t.Errorf("the page does not say that there is more:\n%s", text)
	}
}

// The policy names the style and the script that the document has, and lets
// nothing else in.
func TestStatusPagePolicy(t *testing.T) {
	w := httptest.NewRecorder()
	new(Server).writeDocument(w, http.StatusOK, newPage(offlineStatus(), pageNow).document())
	for name, want := range map[string]string{"Content-Security-Policy": pagePolicy, "Content-Type": "text/html; charset=utf-8",
		"Cache-Control": "no-store", "Referrer-Policy": "no-referrer", "X-Content-Type-Options": "nosniff"} {
		if got := w.Header().Get(name); w.Code != http.StatusOK || got != want {
			t.Errorf("HTTP %d, %s: %q, want %q", w.Code, name, got, want)
		}
	}
	body := w.Body.String()
	for tag, directive := range map[string]string{"style": "style-src", "script": "script-src"} {
		m := regexp.MustCompile(`(?s)<` + tag + `>(.*?)</` + tag + `>`).FindStringSubmatch(body)
		if m == nil || !strings.Contains(pagePolicy, directive+" '"+cspHash(m[1])+"'") {
			t.Errorf("%s of the document is not the one that the policy %q allows", tag, pagePolicy)
		}
	}
	for _, loose := range []string{"unsafe", "*", "http:", "https:"} {
		if strings.Contains(pagePolicy, loose) {
			t.Errorf("the policy has %q: %s", loose, pagePolicy)
		}
	}
	if strings.Contains(body, "style=") || regexp.MustCompile(`\son[a-z]+=`).MatchString(body) {
		t.Error("the document has an inline style or handler, which the policy forbids")
	}
	for _, m := range regexp.MustCompile(`(?:src|href)="(//|https?://)([^"]*)"`).FindAllStringSubmatch(body, -1) {
		if m[2] != "node-1:7501/" {
			t.Errorf("the page refers to %s%s", m[1], m[2])
		}
	}
	if !strings.HasPrefix(pagePolicy, "default-src 'none';") {
		t.Errorf("the policy is %q", pagePolicy)
	}
}

func TestWords(t *testing.T) {
	for got, want := range map[string]string{
		count(0): "0", count(999): "999", count(1000): "1\u202f000", count(-1234567): "-1\u202f234\u202f567", count(-123): "-123",
		progress.Bytes(0): "0 B", progress.Bytes(1023): "1023 B", progress.Bytes(1536): "1.5 KiB", progress.Bytes(200 << 20): "200 MiB", progress.Bytes(5 << 40): "5.0 TiB",
		fineSpan(0): "0 ms", fineSpan(1500 * time.Millisecond): "1.5 s", fineSpan(59 * time.Second): "59 s", fineSpan(61 * time.Minute): "61 min",
		ago(-time.Second): "just now", ago(101 * time.Second): "101 s ago", ago(2 * time.Minute): "2 min ago",
		plural(1, "topic"): "1 topic", plural(2, "topic"): "2 topics",
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// Only the root is the page: other unknown paths stay unknown.
func TestStatusPagePath(t *testing.T) {
	s := New(Config{Self: 1}, nil, nil, nil)
	_, pattern := s.http.Handler.(*http.ServeMux).Handler(mustRequest(t, http.MethodGet, "http://node/nothing"))
	if pattern != "" {
		t.Errorf("/nothing is served by %q", pattern)
	}
	if _, pattern = s.http.Handler.(*http.ServeMux).Handler(mustRequest(t, http.MethodGet, "http://node/")); pattern != "GET /{$}" {
		t.Errorf("/ is served by %q", pattern)
	}
}

func mustRequest(t *testing.T, method, url string) *http.Request {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	return r
}
