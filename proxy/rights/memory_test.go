package rights

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"lockstep/internal/testkit/liveheap"
)

// The caches are limited by their entries, so the longest names take the most.
func TestFullCachesOfAConnection(t *testing.T) {
	const documented = 34 << 20 / 10
	for _, nameBytes := range []int{4, maxNameBytes} {
		held := liveheap.Of(func() any {
			m, now := new(memory), time.Now()
			for i := range maxRemembered {
				m.topics.put(fmt.Sprintf("%0*d", nameBytes, i), operations{}, now)
				m.groups.put(groupPermission{group: fmt.Sprintf("%0*d", nameBytes, i)}, struct{}{}, now)
				m.transactions.put(sha256.Sum256(fmt.Append(nil, i)), struct{}{}, now)
			}
			return m
		})

		t.Logf("names of %d bytes: %.2f MiB", nameBytes, float64(held)/(1<<20))
		if held > documented*11/10 {
			t.Errorf("with names of %d bytes the caches take %d bytes, and the manual says %d", nameBytes, held, documented)
		}
	}
}
