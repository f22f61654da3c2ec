package controller

import (
	"encoding/json"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/transport"
)

// A round whose changes do not fit one call is never confirmed, and neither is any later change that joins it.
func TestChangesOfARoundFitOneCall(t *testing.T) {
	config := map[string]string{"leader.replication.throttled.replicas": strings.Repeat("0:1,", 8000) + "0:1"}
	var pending []*fsm.CatalogTopic
	for id := range uint64(topicWorkers) {
		pending = append(pending, &fsm.CatalogTopic{ID: id, Name: "t", Groups: []uint32{1}, Config: config})
	}

	work := topicWork{claimed: make(map[uint64]struct{})}
	for len(work.claimed) < len(pending) {
		round := work.claim(pending)
		request, err := json.Marshal(changesOf(1, round, 0))
		if err != nil || len(round) == 0 || len(request) > transport.MaxMessage {
			t.Fatalf("a round of %d topics has a request of %d bytes: %v", len(round), len(request), err)
		}
	}
}
