package stall

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimeoutCountsFromTheLastProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outer, cancel := WithTimeout(t.Context(), time.Minute)
		defer cancel()
		inner, stop := WithTimeout(outer, time.Hour)
		defer stop()

		began := time.Now()
		for range 10 {
			<-time.After(30 * time.Second)
			Progress(inner)
		}

		<-inner.Done()
		if took := time.Since(began); took != 6*time.Minute || !errors.Is(context.Cause(inner), context.DeadlineExceeded) {
			t.Errorf("it ended after %s with %v", took, context.Cause(inner))
		}
	})
}
