package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"lockstep/internal/cluster/controller"
)

func TestRebalanceSaysWhyItWaits(t *testing.T) {
	var refused atomic.Bool
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			refused.Store(true)
			http.Error(w, "node 2 is away", http.StatusConflict)
			return
		}
		_ = json.NewEncoder(w).Encode(controller.PlacementReport{Groups: []controller.GroupPlacement{{Group: 1, Again: !refused.Load()}}})
	}))
	defer s.Close()
	client, err := adminClient(rebalanceCommand())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	var out strings.Builder
	err = rebalance(t.Context(), client, strings.TrimPrefix(s.URL, "http://"), &out)
	if got := out.String(); err != nil || !strings.Contains(got, "waits: ") || strings.Contains(got, "\n\n") {
		t.Errorf("%q, %v", got, err)
	}
}
