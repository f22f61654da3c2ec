package transport

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A response counts from when its request was sent, in its term, and only if it is a yes.
func TestFollowed(t *testing.T) {
	from, to, at := raftPair(t)
	p, err := from.AppendEntriesPipeline("2", at)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	req := &raft.AppendEntriesRequest{Term: 1}
	for name, send := range map[string]func() error{
		"alone": func() error { return from.AppendEntries("2", at, req, new(raft.AppendEntriesResponse)) },
		"in a pipeline": func() error {
			if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
				return err
			}
			return (<-p.Consumer()).Error()
		},
	} {
		for _, yes := range []bool{true, false} {
			before, sent := time.Now(), make(chan error, 1)
			go func() { sent <- send() }()
			rpc := within(t, to.Consumer(), "the request")
			meanwhile := time.Now()
			rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: yes}, nil)
			if err := within(t, sent, "the answer"); err != nil {
				t.Fatal(err)
			}
			if got := from.Followed(2, 1, before); got != yes {
				t.Errorf("%s: followed is %v after the answer %v", name, got, yes)
			}
			if from.Followed(2, 1, meanwhile) || from.Followed(2, 2, before) || from.Followed(3, 1, before) {
				t.Errorf("%s: the answer counts for a later time, another term or another node", name)
			}
		}
	}
}
