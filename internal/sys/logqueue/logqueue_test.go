package logqueue

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/finding"
)

// output takes nothing until open is closed, and refuses its first writes.
type output struct {
	open    chan struct{}
	refuses int
	taken   bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	<-o.open
	if o.refuses > 0 {
		o.refuses--
		return 0, syscall.ENOSPC
	}
	return o.taken.Write(p)
}

func newQueue() (*Queue, *output) {
	o := &output{open: make(chan struct{})}
	return New(o, func(n int64) { _, _ = fmt.Fprintln(o, "dropped", n) }), o
}

func warning(q *Queue) string {
	_, warnings := finding.Messages(q.Findings())
	return strings.Join(warnings, "\n")
}

func TestBlockedOutputLosesTheOldestLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, o := newQueue()
		const lines = 5000
		for i := range lines {
			_, _ = fmt.Fprintf(q, "%0999d\n", i)
			synctest.Wait()
		}
		<-time.After(blockedAfter)
		dropped := int(q.droppedSoFar())
		if got := warning(q); !strings.Contains(got, fmt.Sprintf("is blocked, and %d lines", dropped)) {
			t.Errorf("while it is blocked: %q", got)
		}
		close(o.open)
		q.Close()
		want := fmt.Sprintf("%0999d\ndropped %d\n", 0, dropped)
		for i := dropped + 1; i < lines; i++ {
			want += fmt.Sprintf("%0999d\n", i)
		}
		if got := o.taken.String(); got != want || len(got) > limit || len(got) < limit*9/10 {
			t.Errorf("%d bytes were written, want %d: the first line, the count and the newest lines", len(got), len(want))
		}
		if got := warning(q); !strings.Contains(got, fmt.Sprintf("did not take %d lines", dropped)) {
			t.Errorf("afterwards: %q", got)
		}
		<-time.After(shownFor)
		if warning(q) != "" {
			t.Errorf("much later: %q", warning(q))
		}
	})
}

func TestCloseDoesNotWaitForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, o := newQueue()
		defer close(o.open)
		_, _ = io.WriteString(q, "the cause\n")
		begin := time.Now()
		q.Close()
		if time.Since(begin) != closeWait {
			t.Errorf("it took %s", time.Since(begin))
		}
	})
}

func TestRefusedLinesAreCountedAndLongOnesTruncated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, o := newQueue()
		o.refuses = 2
		close(o.open)
		for _, line := range []string{"a\n", "b\n", "c\n", strings.Repeat("d", 3*limit)} {
			_, _ = io.WriteString(q, line)
		}
		q.Close()
		if got := o.taken.String(); got != "c\ndropped 2\n"+strings.Repeat("d", limit/2-1)+"\n" {
			t.Errorf("%d bytes: %.20q", len(got), got)
		}
	})
}
