package verify

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lockstep/fsm/partlog"
	"lockstep/internal/admin"
	"lockstep/internal/cluster/status"
)

// fakeNode serves the admin requests of a node with one topic, "t", of one
// partition.
type fakeNode struct {
	id     int32
	server *httptest.Server

	mu       sync.Mutex
	st       status.Cluster
	info     admin.PartitionInfo
	start    int64
	end      int64
	head     admin.LogDigest // what it says of transactions
	batches  []admin.BatchDigest
	fail     string                    // ends the digest with this error
	asked    int                       // for partitions
	keys     map[string]map[string]any // responses to /keys, by the other node
	keysOnce bool                      // after the first about node 3, the keys agree
	onAsk    func(n *fakeNode)

	more     int32          // further partitions, which have the same log
	streams  bool           // it fails every request to /digests
	requests map[string]int // by path
}

func (n *fakeNode) addr() string { return strings.TrimPrefix(n.server.URL, "http://") }

func (n *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	lines := json.NewEncoder(w)
	n.requests[r.URL.Path]++
	switch r.URL.Path {
	case "/status":
		_ = lines.Encode(n.st)
	case "/partitions":
		n.asked++
		if n.onAsk != nil {
			n.onAsk(n)
		}
		infos := []admin.PartitionInfo{n.info}
		for i := range n.more {
			infos = append(infos, n.info)
			infos[i+1].Partition = i + 1
		}
		_ = lines.Encode(infos)
	case "/digests":
		if n.streams {
			http.NotFound(w, r)
			return
		}
		n.head.Start = n.start
		n.head.End = n.end
		var whole map[string]any
		if n.fail == "" {
			whole = map[string]any{"head": n.head, "batches": n.batches}
		}
		_ = lines.Encode(slices.Repeat([]map[string]any{whole}, len(r.URL.Query()["log"])))
	case "/keys":
		_ = lines.Encode(n.keys[r.URL.Query().Get("node")])
		if n.keysOnce && r.URL.Query().Get("node") == "3" {
			n.keys = nil
		}
	case "/digest":
		n.head.Start, n.head.End = n.start, n.end
		_ = lines.Encode(n.head)
		if r.URL.Query().Get("ends") != "" {
			return
		}
		for _, b := range n.batches {
			_ = lines.Encode(b)
		}
		if n.fail != "" {
			_ = lines.Encode(map[string]string{"error": n.fail})
		}
	}
}

// logOf makes a log of batches with count records each, from offset 0.
func logOf(counts ...int32) []admin.BatchDigest {
	var out []admin.BatchDigest
	var base int64
	for i, c := range counts {
		out = append(out, admin.BatchDigest{Base: base, Last: base + int64(c) - 1, Count: c, Length: 61 + 10*int(c), CRC: uint32(1000 + i), OK: true})
		base += int64(c)
	}
	chain(out)
	return out
}

// chain sets the hashes of a log that begins at 0.
func chain(batches []admin.BatchDigest) {
	var h uint64
	for i := range batches {
		b := &batches[i]
		h = partlog.Position{Hash: h}.Advance(partlog.Item{Base: b.Base, CRC: b.CRC, Length: b.Length}).Hash
		b.Hash = fmt.Sprintf("%016x", h)
	}
}

// three starts three nodes that hold the same log of 4 batches and 10 records. Node 2 streams it, and the others send it whole.
func three(t *testing.T) []*fakeNode {
	t.Helper()
	var nodes []*fakeNode
	for id := int32(1); id <= 3; id++ {
		n := &fakeNode{id: id, batches: logOf(3, 1, 4, 2), end: 10, streams: id == 2, requests: make(map[string]int)}
		n.info = admin.PartitionInfo{Topic: "t", TopicID: 7, End: 10, Hash: n.batches[3].Hash}
		n.server = httptest.NewServer(n)
		t.Cleanup(n.server.Close)
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		n.st = status.Cluster{ClusterID: "c", NodeID: n.id, Healthy: true}
		for _, o := range nodes {
			n.st.Nodes = append(n.st.Nodes, status.Node{ID: o.id, Alive: true, Admin: o.addr(),
				Raft: "127.0.0.1:1", Broker: status.Broker{State: "up"}})
		}
	}
	return nodes
}

// check runs a comparison that asks node 1 first.
func check(t *testing.T, nodes []*fakeNode, change func(*Config)) *Report {
	t.Helper()
	client := admin.NewClient(nil)
	defer client.Close()
	cfg := Config{Addrs: []string{nodes[0].addr()}, Wait: 300 * time.Millisecond, Progress: func(int64, int64, string) {}}
	if change != nil {
		change(&cfg)
	}
	r, err := Run(t.Context(), client, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return r
}
