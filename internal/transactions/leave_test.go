package transactions_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/adopt"
	"lockstep/internal/testkit/clustertest"
)

// Leave ends transactions only on request. A broker that lacks markers does not verify yet.
func TestLeaveEndsTransactions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var restored [4]atomic.Bool
		r := start(t, clustertest.Running, func(c *clustertest.Config) {
			c.Auto.Flush = clustertest.FlushNothing
			c.Auto.RestoreVerification = func(context.Context) error { restored[c.Self].Store(true); return nil }
			c.Auto.AwaitMarkers = func(context.Context) error { return map[int32]error{3: errors.New("it lacks markers")}[c.Self] }
		})
		r.producer("pay", time.Hour).write(0, 1)
		via := r.Members[2].Cluster
		if got := via.Leave(r.Ctx(), adopt.LeaveRequest{}); !slices.Equal(got[2].Transactions, []string{"pay"}) || got[3].Error != "" || restored[2].Load() {
			t.Errorf("without the order: %+v", got)
		}
		got := via.Leave(r.Ctx(), adopt.LeaveRequest{EndTransactions: true})
		if len(got[2].Transactions) > 0 || got[1].Error != "" || !restored[1].Load() || !strings.Contains(got[3].Error, "it lacks markers") || restored[3].Load() {
			t.Errorf("with the order: %+v", got)
		}
		r.lastIs(1, "abort")

		for _, backup := range []bool{true, false} {
			restored[1].Store(false)
			got := via.Leave(r.Ctx(), adopt.LeaveRequest{Backup: backup})
			if got[1].Error != "" || restored[1].Load() == backup {
				t.Errorf("with no open transaction, backup %v: restored %v, %+v", backup, restored[1].Load(), got)
			}
		}
	})
}
