package main

import (
	"strings"
	"testing"

	"lockstep/internal/testkit/loadedtest"
)

func TestLeaveGivesTheBrokerItsFiles(t *testing.T) {
	d := loadedtest.New(t, loadedtest.OtherNode)
	out, code, err := runCommand(leaveCommand(), "--log-dir", d.Path)

	d.Run(loadedtest.Chmod)
	if code != 0 || !strings.Contains(out, "gave the broker's user 1 folders") || !d.BrokerMayWrite() {
		t.Errorf("exit %d, %v:\n%s", code, err, out)
	}
}
