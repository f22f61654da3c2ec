package watch

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestGraceEndsWithTheCallersCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gaveUp := errors.New("the caller gave up")
		caller, giveUp := context.WithCancelCause(t.Context())
		ctx, cancel := WithGrace(caller, time.Second)
		defer cancel()
		giveUp(gaveUp)
		begin := time.Now()
		<-ctx.Done()
		if took := time.Since(begin); took != time.Second || !errors.Is(context.Cause(ctx), gaveUp) {
			t.Errorf("ended after %s with %v, want after 1s with %v", took, context.Cause(ctx), gaveUp)
		}
	})
}
