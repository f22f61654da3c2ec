package doctor

import (
	"context"
	"fmt"
	"time"
)

// flushCheck checks how the node learns that the broker's log files are durable. If canFlush is true, the node fsyncs them itself.
// Otherwise it waits for trustAfter, which must be at least the kernel's write-back delay.
func flushCheck(canFlush func(ctx context.Context) bool, trustAfter, writeBack time.Duration) Check {
	return Check{"flushing of the broker's logs", func(ctx context.Context) []Finding {
		next := "set broker.log_dirs to the broker's log.dirs, as this node sees them"
		switch {
		case canFlush(ctx):
			return ok("this node can flush the broker's files")
		case trustAfter < writeBack:
			return []Finding{{Severity: Warning, What: fmt.Sprintf("broker.trust_after is %s, and the kernel writes back after %s", trustAfter, writeBack),
				Why:  "a power cut of all machines can lose records that were acknowledged",
				Next: next + ", or leave broker.trust_after out", advisesLogDirs: true}}
		case trustAfter > 2*time.Minute:
			return []Finding{{Severity: Warning, What: fmt.Sprintf("the node waits %s until the broker's files count as durable, "+
				"because the kernel writes late (vm.dirty_expire_centisecs)", trustAfter),
				Why:  "the Raft log keeps all records until then, and slows producers down when it is full",
				Next: next, advisesLogDirs: true}}
		}
		return ok("the broker's files count as written after %s", trustAfter)
	}}
}
