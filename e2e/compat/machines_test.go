//go:build e2e

package compat

import (
	"fmt"
	"strings"
	"testing"

	"lockstep/e2e/harness"
)

// dropPackets loses every packet on some ways, each from one machine to another, until endDrops. The
// receiver drops them, because a sender's own filter would tell it.
func dropPackets(t *testing.T, all harness.Machines, ways ...[2]int) {
	t.Helper()
	from := make(map[int][]string)
	for _, w := range ways {
		from[w[1]] = append(from[w[1]], all[w[0]].Host)
	}
	for to, m := range all {
		if len(from[to]) > 0 {
			harness.RunOn(t, m, fmt.Sprintf("nft add rule ip cut in ip saddr '{ %s }' drop", strings.Join(from[to], ", ")))
		}
	}
}

// endDrops lets all packets pass again.
func endDrops(t *testing.T, all harness.Machines) {
	t.Helper()
	for _, m := range all {
		harness.RunOn(t, m, "nft flush chain ip cut in")
	}
}
