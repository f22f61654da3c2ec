package controller

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/watch"
)

func TestTransferReportsWhoWonTheElection(t *testing.T) {
	for _, c := range []struct {
		to, winner int32
		want       string
	}{
		{2, 2, "<nil>"},
		{0, 3, "<nil>"},
		{2, 3, "node 3 has won"},
		{2, 1, "no other node is known to lead"},
		{0, 0, "no other node is known to lead"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var leader watch.Value[int32]
			leader.Set(1)
			time.AfterFunc(time.Second, func() { leader.Set(c.winner) })

			err := awaitNewLeader(t.Context(), newLeaderTimeout, &leader, 1, transferRequest{Group: 1, To: c.to})
			if !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%+v: %v", c, err)
			}
		})
	}
}
