// Package quorum counts majorities.
package quorum

// Majority returns the smallest number of nodes that is more than half of n.
func Majority(n int) int { return n/2 + 1 }

// Includes reports whether a condition holds for a majority of the nodes.
func Includes(nodes []int32, holds func(node int32) bool) bool {
	count := 0
	for _, node := range nodes {
		if holds(node) {
			count++
		}
	}
	return count >= Majority(len(nodes))
}
