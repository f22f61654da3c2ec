package leaving

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/internal/sys/watch"
)

func opened(t *testing.T, dir string) *Switch {
	t.Helper()
	s, err := OpenSwitch(dir)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestStagesSurviveARestart(t *testing.T) {
	dir := t.TempDir()
	for _, stage := range []Stage{Closed, Closed, Open, Open, Closed} {
		if err := opened(t, dir).Set(State{Stage: stage, Kept: 1}); err != nil {
			t.Fatal(err)
		}
		s := opened(t, dir)
		s.Stop()
		if s.RefusesClients() != (stage == Closed) || len(s.Findings()) > 0 != (stage == Closed) || watch.Closed(s.Stopped()) {
			t.Fatalf("after %s the node starts with %+v", stage, s.State())
		}
	}

	s := opened(t, dir)
	if err := s.Set(State{Stage: Left, Kept: 1}); err != nil {
		t.Fatal(err)
	}
	s.Stop()
	if _, err := OpenSwitch(dir); !errors.Is(err, ErrLeft) || !watch.Closed(s.Stopped()) {
		t.Errorf("a node that has left runs or starts: %v", err)
	}
}

func TestUnsafeChangesAreRefused(t *testing.T) {
	closed, left := State{Stage: Closed, Kept: 1}, State{Stage: Left, Kept: 1}
	for want, changes := range map[string][]State{
		"serves clients":       {left},
		"node 1 is being kept": {closed, {Stage: Open, Kept: 2}},
		"has left its cluster": {closed, left, {Stage: Open, Kept: 1}},
	} {
		s := opened(t, t.TempDir())
		var err error
		for _, next := range changes {
			err = s.Set(next)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func TestDamagedFileKeepsTheNodeFromStarting(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, FileName), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenSwitch(dir); err == nil {
		t.Error("the node starts")
	}
}

func TestLargeFileIsNotReadWhole(t *testing.T) {
	dir := t.TempDir()
	padded := `{"stage":"closed","kept":1}` + strings.Repeat(" ", 5<<20)
	if err := os.WriteFile(filepath.Join(dir, FileName), []byte(padded), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(dir); err == nil || !strings.Contains(err.Error(), FileName+" is larger than 4 MiB") {
		t.Error(err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"stage":"closed","kept":1,"admins":{"2":"https://kafka-2.example:7501"}}`))
	f.Add([]byte(`{"stage":"open","kept":1}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if s, err := decode(raw); err == nil && s.Stage != Closed && s.Stage != Left {
			t.Errorf("a file lets the node serve: %+v", s)
		}
	})
}
