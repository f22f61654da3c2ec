package verify

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// overtake makes the first digest of node 3 fail after one batch. Then its log starts at start.
func overtake(t *testing.T, nodes []*fakeNode, start, committedStart int64) {
	slow := nodes[2]
	whole := slow.batches
	slow.batches, slow.fail = whole[:1], "OFFSET_OUT_OF_RANGE"

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		slow.ServeHTTP(w, r)
		if r.URL.Path != "/digest" || r.URL.Query().Has("ends") {
			return
		}

		for _, n := range nodes {
			n.mu.Lock()
			n.info.Start = committedStart
			if n == slow {
				n.start, n.batches, n.fail = start, whole, ""
			}
			n.mu.Unlock()
		}
	}))
	t.Cleanup(server.Close)
	nodes[0].st.Nodes[2].Admin = server.Listener.Addr().String()
}

func TestRetentionOvertakesTheComparison(t *testing.T) {
	for name, c := range map[string]struct {
		start, committedStart int64
		damaged               bool
		want                  string
	}{
		"a part is deleted":             {8, 8, false, Identical},
		"all is deleted":                {10, 10, false, Identical},
		"the rest is damaged":           {8, 8, true, Differs},
		"one broker deleted by itself":  {8, 0, false, Differs},
		"retention does not explain it": {3, 3, false, Unreadable},
	} {
		nodes := three(t)
		nodes[1].batches[3].OK = !c.damaged
		overtake(t, nodes, c.start, c.committedStart)

		if r := check(t, nodes, nil); r.Partitions[0].Result != c.want {
			t.Errorf("%s: %s, problems %q", name, r.Partitions[0].Result, r.Problems)
		}
	}
}

func TestWritersAddNothingToTheComparison(t *testing.T) {
	nodes := three(t)
	for _, n := range nodes {
		n.batches, n.end = logOf(3, 1, 4, 2, 5), 15
		n.onAsk = func(n *fakeNode) {
			if n.asked > 1 {
				n.info.End, n.info.Hash = 15, n.batches[4].Hash
			}
		}
	}

	if r := check(t, nodes, nil); !r.Identical || r.Partitions[0].End != 10 {
		t.Errorf("%+v, problems %q", r.Partitions[0], r.Problems)
	}
}
