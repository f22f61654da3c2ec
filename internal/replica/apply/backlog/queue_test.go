package backlog

import (
	"testing"

	"lockstep/internal/testkit/liveheap"
)

func TestSmallestBatchesStayWithinTheGroupsMemory(t *testing.T) {
	const limit, entryBytes, batchBytes = 4 << 20, 75, 68
	for _, lanes := range []int{1, 100} {
		held := liveheap.Of(func() any {
			group, queues := new(GroupLoad), make([]Queue, lanes)
			for i := 0; group.Memory() < limit; i++ {
				entry := make([]byte, entryBytes)
				it := Item{Batch: entry[entryBytes-batchBytes:]}
				it.HoldIn(entryBytes, false)
				queues[i%lanes].Group = group
				queues[i%lanes].Push(it)
			}
			return queues
		})

		ratio := float64(held) / limit
		t.Logf("%d lanes: %.2f times the limit", lanes, ratio)
		if ratio > 1.3 {
			t.Errorf("%d lanes take %d bytes with a limit of %d", lanes, held, limit)
		}
	}
}
