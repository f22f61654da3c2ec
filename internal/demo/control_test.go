package demo

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"lockstep/internal/cluster/status"
	"lockstep/internal/demo/drill"
)

// A control file that a killed demo left behind, and one of another program.
func TestFindDemo(t *testing.T) {
	dir := t.TempDir()
	if _, _, err := findDemo(t.Context(), dir); !errors.Is(err, errNoDemo) {
		t.Errorf("no file: %v", err)
	}
	c, err := openDemoControl(dir)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, controlFile)
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan struct{})
	go func() {
		defer close(served)
		(<-c.requests).response <- controlResponse{Nodes: []demoMember{{ID: 7}}}
	}()
	if _, nodes, err := findDemo(t.Context(), dir); err != nil || len(nodes) != 1 || nodes[0].ID != 7 {
		t.Errorf("a demo: %v, %v", nodes, err)
	}
	<-served
	// Without its token nothing reaches the demo.
	var at controlAddress
	if err := json.Unmarshal(raw, &at); err != nil {
		t.Fatal(err)
	}
	at.Token = "x"
	other, _ := json.Marshal(at)
	writeFile(t, file, other)
	if _, _, err := findDemo(t.Context(), dir); !errors.Is(err, errNoDemo) {
		t.Errorf("another token: %v", err)
	}
	c.close()
	writeFile(t, file, raw)
	if _, _, err := findDemo(t.Context(), dir); !errors.Is(err, errNoDemo) {
		t.Errorf("a demo that was killed: %v", err)
	}
	writeFile(t, file, []byte("nonsense"))
	if _, _, err := findDemo(t.Context(), dir); !errors.Is(err, errNoDemo) {
		t.Errorf("nonsense: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	writeFile(t, file, raw)
	if _, _, err := findDemo(ctx, dir); err == nil {
		t.Error("the control port still answers after close")
	}
}

// Brokers that replicate nothing, behind a control port that kills no node: the
// loss is reported, and is an error.
func TestKillLeaderReportsLoss(t *testing.T) {
	dir := t.TempDir()
	c, err := openDemoControl(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	status := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(status.Cluster{Healthy: true})
	}))
	defer status.Close()
	var members []demoMember
	for id := range int32(2) {
		cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(3, "kill-leader"))
		if err != nil {
			t.Fatal(err)
		}
		defer cluster.Close()
		m := demoMember{ID: id + 1, Broker: cluster.ListenAddrs()[0], Admin: status.Listener.Addr().String()}
		m.Kafka = append(members, m)[0].Broker // the first takes all writes
		members = append(members, m)
	}
	go func() {
		for req := range c.requests {
			req.response <- controlResponse{Nodes: members}
		}
	}()
	defer close(c.requests)
	var got drill.Result
	err = KillLeader(t.Context(), &Config{Dir: dir}, &KillConfig{Topic: "kill-leader", Rate: drill.DefaultRate, Timeout: 2 * time.Second,
		Report: func(r *drill.Result) error { got = *r; return nil }}, io.Discard)
	if !errors.Is(err, ErrRecordsAtFault) || got.Lost == 0 || got.Brokers[1].Records != 0 {
		t.Errorf("%v: %+v", err, got)
	}
}

func writeFile(t *testing.T, name string, raw []byte) {
	t.Helper()
	if err := os.WriteFile(name, raw, 0o600); err != nil {
		t.Fatal(err)
	}
}
