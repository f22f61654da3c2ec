//go:build e2e

package chaos

import "regexp"

// rarePoints are passed once in some seconds. By then the leader may have handed over, and merge no more.
var rarePoints = regexp.MustCompile(`^(flush|trust|snapshot|log-cut)-`)

// behindMerge names a round's point in a trigger. Where load alone reaches it, the node dies at the
// first pass after it has merged batches, or has applied such a command. So a merged entry is under way.
func behindMerge(r killRound) string {
	switch {
	case r.When != "producing":
		return r.Point
	case r.leads && !rarePoints.MatchString(r.Point):
		return r.Point + "@merge-after"
	}
	return r.Point + "@merged-applied"
}
