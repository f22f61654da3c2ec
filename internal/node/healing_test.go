package node

import (
	"testing"

	"lockstep/internal/cluster/diskspace"
)

func TestSpoolLeavesTheReserveFree(t *testing.T) {
	const total, held, groups = 3000, 100, 3
	for spare, want := range map[int64]int64{diskspace.NoLimit: 1000, 600: 300, 0: held, -150: 50, -9000: 1} {
		if got := spoolShare(total, spare, held, groups); got != want {
			t.Errorf("with %d bytes above the reserve, the limit is %d, want %d", spare, got, want)
		}
	}
}
