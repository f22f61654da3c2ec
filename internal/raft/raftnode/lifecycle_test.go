package raftnode

import "testing"

// startGroups asks the context, under starting, whether Close has begun.
func TestContextEndsWhenCloseBegins(t *testing.T) {
	l := newLifecycle()
	l.beginClose()
	if l.ctx.Err() == nil {
		t.Error("starting is free and the context lives: groups can start that Close does not stop")
	}
}
