package main

import (
	"testing"

	"lockstep/internal/admin"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/sys/finding"
)

func TestAWaitSaysWhy(t *testing.T) {
	t.Parallel()
	st := withFindings(sampleStatus(), finding.New(finding.NoMajority, "the majority is lost: node 2 is missing nodes 1 and 3"))
	st.Safety = safety.Report{Tolerates: -1}
	st.Nodes[0].Alive = false
	st.Nodes[2].Alive = false

	client := admin.NewClient(nil)
	defer client.Close()

	shown := make(chan string, 2)
	stop := explainWait(t.Context(), client, serveStatus(t, &st), "waiting", func(_, _ int64, what string) {
		select {
		case shown <- what:
		default:
		}
	})
	defer stop()

	for _, want := range []string{"waiting", "waiting: the majority is lost: node 2 is missing nodes 1 and 3"} {
		if got := <-shown; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
