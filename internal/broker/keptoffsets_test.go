package broker

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A creation that its caller gives up has one more second for its check, and no more.
func TestGraceOfACreation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gaveUp := errors.New("the caller gave up")
		caller, giveUp := context.WithCancelCause(t.Context())
		ctx, cancel := withGrace(caller)
		defer cancel()
		giveUp(gaveUp)
		begin := time.Now()
		<-ctx.Done()
		if took := time.Since(begin); took != time.Second || !errors.Is(context.Cause(ctx), gaveUp) {
			t.Errorf("ended after %s with %v, want after 1s with %v", took, context.Cause(ctx), gaveUp)
		}
	})
}
