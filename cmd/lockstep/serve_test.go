package main

import (
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestHangupIsNoSecondSignal(t *testing.T) {
	signals := make(chan os.Signal, 2)
	signals <- syscall.SIGHUP
	signals <- syscall.SIGTERM
	if err := awaitStop(nil, signals); err == nil || !strings.HasSuffix(err.Error(), syscall.SIGTERM.String()) {
		t.Errorf("want an end by SIGTERM: %v", err)
	}
}
