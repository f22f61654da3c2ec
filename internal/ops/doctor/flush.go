package doctor

import (
	"context"
	"fmt"
	"time"
)

// flushCheck checks how the node knows that the broker's log files are durable. flushed reports whether the node can fsync them
// itself. Otherwise it assumes so once the duration after has passed, which must cover kernel, the write-back delay.
func flushCheck(flushed func(ctx context.Context) bool, after, kernel time.Duration) Check {
	return Check{"flushing of the broker's logs", func(ctx context.Context) []Finding {
		next := "set broker.log_dirs to the broker's log.dirs, as this node sees them"
		switch {
		case flushed(ctx):
			return ok("this node can flush them")
		case after < kernel:
			return []Finding{{Severity: Warning, What: fmt.Sprintf("broker.trust_after is %s, and the kernel writes back after %s", after, kernel),
				Why: "a power cut of all machines can lose records that were acknowledged", Next: next + ", or leave broker.trust_after out", wantsLogDirs: true}}
		case after > 2*time.Minute:
			return []Finding{{Severity: Warning, What: fmt.Sprintf("the node waits %s until they count as durable, because the kernel writes late (vm.dirty_expire_centisecs)", after),
				Why: "the Raft log keeps all records of that time, and slows producers down when it is full", Next: next, wantsLogDirs: true}}
		}
		return ok("they count as written after %s", after)
	}}
}
