package main

import (
	"io"
	"testing"

	"lockstep/configs"
	"lockstep/internal/ops/doctor"
)

// printDoctor writes what lockstep doctor prints for a node with a broker.
func printDoctor(t *testing.T, cfg configs.Config, w io.Writer) {
	t.Helper()
	found, err := doctor.Examine(t.Context(), cfg, nil, "")
	if err == nil {
		err = doctor.Print(w, found)
	}
	if err != nil {
		t.Fatal(err)
	}
}
