package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/diskspace"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/display"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/finding"
)

func sampleStatus() status.Cluster {
	return status.Cluster{ClusterID: "demo", NodeID: 2, Healthy: true, Topics: 4, FeatureLevel: fsm.FeatureLevel,
		Safety: safety.Report{Tolerates: 1, AnyMajority: true, Total: 9, Fewest: 3},
		Nodes: []status.Node{
			{ID: 1, Alive: true, Version: "1.1.0", Disk: &diskspace.Report{Room: 72 << 30}, Kafka: map[string]string{"PLAINTEXT": "a:9092"}, Raft: "a:7400", Incarnation: "0123456789abcdef", Broker: status.Broker{State: "up", Kind: "kafka"}},
			{ID: 2, Alive: true, Kafka: map[string]string{"IN": "b:1", "EX": "b:2"}, Raft: "b:7400", Broker: status.Broker{State: "up"}},
			{ID: 3, Alive: true, Raft: "c:7400", Broker: status.Broker{State: "up"}, Recovery: &announce.RecoveryReport{
				Log:   announce.LogReport{Bytes: 700 << 20, Retained: 3 << 20, Limit: 4 << 30, Disk: 900 << 20},
				Copy:  &announce.CopyReport{Partitions: 5, Percent: 41.6, BytesPerSecond: 32 << 20, Seconds: 75},
				Scrub: repair.ScrubStatus{Partitions: 9, Verified: 4}}},
		},
		Groups: []status.Group{
			{Group: 0, Leader: 1, Term: 7, Members: []status.Replica{
				{Node: 1, Role: "leader", Commit: 100, Applied: 99, Broker: 98, Lag: 1}, {Node: 2, Role: "follower", Commit: 90, Applied: 90, Broker: 90, Lag: 9, LagBytes: 5 << 20, LagSeconds: 12.34}}},
			{Group: 1, Term: 3},
		}}
}

// serveStatus responds like a node's admin port.
func serveStatus(t *testing.T, st *status.Cluster) (addr string) {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/status" {
			http.NotFound(w, r)
			return
		}
		_ = json.NewEncoder(w).Encode(st)
	}))
	t.Cleanup(s.Close)
	return strings.TrimPrefix(s.URL, "http://")
}

// runCommand returns what a command prints and its exit code.
func runCommand(cmd *cobra.Command, args ...string) (out string, code int, err error) {
	var b bytes.Buffer
	cmd.SetOut(&b)
	cmd.SetArgs(args)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	err = cmd.Execute()
	var f *failure
	switch {
	case err == nil:
	case errors.As(err, &f):
		code = exitFailed
	default:
		code = exitUsage
	}
	return b.String(), code, err
}

func TestStatusTable(t *testing.T) {
	st := sampleStatus()
	st.Transactions = status.Transactions{On: true, Open: 2, IDs: 14}
	st.Floating = []status.FloatingAddress{
		{Node: 1, Address: netip.MustParseAddr("192.0.2.11"), HeldBy: []int32{1}},
		{Node: 2, Address: netip.MustParseAddr("192.0.2.12"), HeldBy: []int32{3}}}
	short := `cluster demo  healthy  catalog led by node 1  3/3 nodes, tolerates 1 failure  topics 4  (asked node 2)
  records: safe: 0 of 9 partitions are under-replicated; each has 3 or more complete replicas
  clients: served: 9 of 9 partitions are online
  floating address: 192.0.2.12 of node 2 is held by node 3
  backup: none, because no node has backup.to
  node 1:  up  version 1.1.0  broker up  disk free 72.0 GiB
  node 2:  up  version -      broker up  disk free -  12 s behind
  node 3:  up  version -      broker up  disk free -  copying, 42%, about 75 s left
`
	verbose := short + `  transactions: on, 2 open, 14 transactional ids
  floating address: 192.0.2.11 of node 1 is held by node 1

NODE  KAFKA              RAFT    BROKER      STATE  INCARNATION  PROBLEM
1     a:9092             a:7400  up (kafka)  alive  01234567     -
2     EX://b:2,IN://b:1  b:7400  up          alive  -            -
3     -                  c:7400  up          alive  -            -

GROUP  LEADER  TERM  NODE  ROLE      COMMIT  APPLIED  BROKER  LAG  BEHIND
0      1       7     1     leader    100     99       98      1    -
                     2     follower  90      90       90      9    12.3s 5MiB
1      -       3     -     -         -       -        -       -    -

NODE  RAFT LOG  UNFLUSHED/LIMIT  DISK    COPYING                                          VERIFIED
1     -         -                -       -                                                -
2     -         -                -       -                                                -
3     700MiB    3MiB/4096MiB     900MiB  42% of 5 partitions, 32.0MiB/s, about 75 s left  4/9 partitions
`
	for flags, want := range map[string]string{"": short, "-v": verbose, "--verbose": verbose} {
		out, code, err := runCommand(statusCommand(), append(strings.Fields(flags), "--admin", serveStatus(t, &st))...)
		if code != 0 || out != want {
			t.Errorf("%q: exit %d, %v; got\n%s\nwant\n%s", flags, code, err, out, want)
		}
	}
}

func TestStatusOfAnUnhealthyCluster(t *testing.T) {
	closed := loopback(testPorts(t, 1)[0])
	st := withFindings(sampleStatus(), finding.New(finding.NodeDown, "node 3 is down"))
	st.Nodes[2].Alive, st.Groups[0].Leader = false, 0
	st.Safety.Tolerates = 0
	addr := serveStatus(t, &st)
	out, code, err := runCommand(statusCommand(), "--admin", closed, "--admin", addr)
	if code != exitFailed || !errors.Is(err, errNotHealthy) {
		t.Errorf("exit %d: %v", code, err)
	}
	for _, s := range []string{"NOT HEALTHY", "no catalog leader", "2/3 nodes, tolerates 0 failures", "(asked node 2)\n  cause:   node 3 is down"} {
		if !strings.Contains(out, s) {
			t.Errorf("no %q in\n%s", s, out)
		}
	}
	out, code, _ = runCommand(statusCommand(), "--admin", closed+","+addr, "-o", "json")
	var back status.Cluster
	if err := json.Unmarshal([]byte(out), &back); err != nil || code != exitFailed || back.Problems()[0] != st.Problems()[0] {
		t.Errorf("-o json: exit %d, %v\n%s", code, err, out)
	}
	st.Nodes[0].Problem = "kept out"
	st.Safety = safety.Report{Tolerates: -1}
	if got := display.Tolerance(&st); !strings.Contains(got, "1/3 nodes, no majority") {
		t.Errorf("one node of three: %s", got)
	}
}

func TestExitCodesOfAdminCommands(t *testing.T) {
	closed := loopback(testPorts(t, 1)[0])
	for _, tt := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{"--admin", closed}, exitFailed, "no node "},
		{[]string{"--admin", "127.0.0.1"}, exitUsage, "must be host:port"},
		{[]string{"--admin", ":7501"}, exitUsage, "must be host:port"},
		{[]string{"--admin", "a:70000"}, exitUsage, "not between 1 and 65535"},
		{[]string{"-o", "xml"}, exitUsage, "must be table or json"},
		{[]string{"two", "extras"}, exitUsage, "unknown command"},
		{[]string{"--nope"}, exitUsage, "unknown flag"},
	} {
		for _, cmd := range []*cobra.Command{statusCommand(), verifyCommand()} {
			_, code, err := runCommand(cmd, tt.args...)
			if code != tt.code || err == nil || !strings.Contains(err.Error(), tt.says) {
				t.Errorf("%s %q: exit %d: %v; want %d and %q", cmd.Name(), tt.args, code, err, tt.code, tt.says)
			}
		}
	}
	if _, code, err := runCommand(verifyCommand(), "--wait", "0s"); code != exitUsage {
		t.Errorf("verify --wait 0s: exit %d: %v", code, err)
	}
}

// readyNode serves only /readyz.
func readyNode(t *testing.T, code int, text string) (addr string) {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/readyz" {
			http.NotFound(w, r)
			return
		}
		w.WriteHeader(code)
		_, _ = w.Write([]byte(text))
	}))
	t.Cleanup(s.Close)
	return strings.TrimPrefix(s.URL, "http://")
}

func TestStatusReady(t *testing.T) {
	well := readyNode(t, http.StatusOK, "[+]broker ok\n")
	if out, code, err := runCommand(statusCommand(), "--ready", "--admin", well); code != 0 || out != "[+]broker ok\n" {
		t.Errorf("exit %d, %v\n%s", code, err, out)
	}
	// The others are not asked: they say nothing of this one.
	ill := readyNode(t, http.StatusServiceUnavailable, "[-]broker failed: away\n")
	if out, code, err := runCommand(statusCommand(), "--ready", "--admin", ill+","+well); code != exitFailed || !strings.Contains(err.Error(), "broker failed: away") {
		t.Errorf("exit %d, %v\n%s", code, err, out)
	}
	for _, args := range [][]string{{"--ready", "--wait", "1s"}, {"--ready", "-o", "json"}, {"--config", "x", "--admin", well}, {"--config", "x", "--admin-ca", "y"}} {
		if _, code, err := runCommand(statusCommand(), args...); code != exitUsage || !strings.Contains(err.Error(), "none of the others can be") {
			t.Errorf("%q: exit %d, %v", args, code, err)
		}
	}
}

// nodeFile writes the configuration of a node with this admin port.
func nodeFile(t *testing.T, more string) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "node.yaml")
	text := "node: {id: 1}\ncluster: {id: t}\ndata_dir: /d\nlisteners: [PLAINTEXT://127.0.0.1:9092]\n" +
		"broker: {bootstrap_server: 127.0.0.1:19092}\nraft: {peers: [{id: 1, address: 127.0.0.1:7400}]}\n" + more
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// With the node's own configuration its port is found, and with TLS its certificate is
// trusted, whatever name that has.
func TestStatusByConfiguration(t *testing.T) {
	closed := loopback(testPorts(t, 1)[0])
	file := nodeFile(t, "admin: {listen: "+readyNode(t, http.StatusOK, "[+]member ok\n")+"}\n")
	if out, code, err := runCommand(statusCommand(), "--ready", "--config", file); code != 0 || out != "[+]member ok\n" {
		t.Errorf("exit %d, %v\n%s", code, err, out)
	}
	addr, cert, key := tlsNode(t)
	file = nodeFile(t, "admin: {listen: "+addr+", tls: {cert_file: "+cert+", key_file: "+key+"}}\n")
	if out, code, err := runCommand(statusCommand(), "--config", file); code != 0 || !strings.Contains(out, "cluster demo  healthy") {
		t.Errorf("TLS: exit %d, %v\n%s", code, err, out)
	}
	t.Setenv("LOCKSTEP_ADMIN_LISTEN", closed) // as the node takes it
	if _, code, err := runCommand(statusCommand(), "--config", file); code != exitFailed || !strings.Contains(err.Error(), closed) {
		t.Errorf("by the environment: exit %d, %v", code, err)
	}
	if _, code, err := runCommand(statusCommand(), "--config", nodeFile(t, "admin: {lisen: x}\n")); code != exitUsage || !strings.Contains(err.Error(), "did you mean admin.listen") {
		t.Errorf("a wrong file: exit %d, %v", code, err)
	}
}
