package doctor

import (
	"context"
	"testing"
	"time"
)

func TestFlushCheck(t *testing.T) {
	for _, tc := range []struct {
		flushed       bool
		after, kernel time.Duration
		severity      Severity
		says          string
	}{
		{true, time.Second, time.Hour, OK, "can flush"},
		{false, time.Minute, 35 * time.Second, OK, "written after 1m0s"},
		{false, time.Minute, 10 * time.Minute, Warning, "the kernel writes back after 10m0s"},
		{false, 15 * time.Minute, 10 * time.Minute, Warning, "dirty_expire_centisecs"},
	} {
		check := flushCheck(func(context.Context) bool { return tc.flushed }, tc.after, tc.kernel)
		has(t, runChecks(t.Context(), []Check{check}), tc.severity, tc.says)
	}
}
