package main

import (
	"os"
	"testing"
)

func TestInitUnitPrintsTheUnitsFile(t *testing.T) {
	want, err := os.ReadFile(unitFile)
	if err != nil {
		t.Fatal(err)
	}
	if out, _, err := runCommand(rootCommand(), "init", "unit", "lockstep.service"); err != nil || out != string(want) {
		t.Errorf("%v\n%s", err, out)
	}
	if _, _, err := runCommand(rootCommand(), "init", "unit", "kafka.service"); err == nil {
		t.Error("a unit that Lockstep does not have is printed")
	}
}
