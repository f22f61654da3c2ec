package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"lockstep/internal/sys/durable"
)

// outcome is how a run of a step ended.
type outcome string

const (
	passed    outcome = "passed"
	uncounted outcome = "passed, but not on a commit" // the tree was changed, or HEAD moved
	failed    outcome = "FAILED"
	cannotRun outcome = "cannot run"
	stopped   outcome = "stopped" // by the budget or a signal
	killed    outcome = "killed"  // the program itself ended before the step did
)

// history is what is remembered of one step.
type history struct {
	Turn    time.Time     `json:"turn,omitzero"` // when it last had its turn
	Outcome outcome       `json:"outcome"`
	Reason  string        `json:"reason,omitempty"`
	Takes   time.Duration `json:"takes,omitempty"`
	Passed  onCommit      `json:"passed,omitzero"`
	Failed  onCommit      `json:"failed,omitzero"`
}

type onCommit struct {
	Commit string    `json:"commit"`
	At     time.Time `json:"at"`
}

// passedOn says whether the step has passed on a commit, and not failed there since.
func (h history) passedOn(commit string) bool {
	return h.Passed.Commit == commit && (h.Failed.Commit != commit || h.Failed.At.Before(h.Passed.At))
}

// record has the history of each step by its name. Steps that the table does not have stay in
// it, since another branch may have them.
type record map[string]history

const recordFile = "record.json"

// lock keeps other runs out of dir until unlock is called, or this process ends.
func lock(dir string) (unlock func(), err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()
		return nil, fmt.Errorf("another run uses %s: wait for its end (%w)", dir, err)
	}
	return func() {
		// Closing is not enough: a child between fork and exec has the file open too.
		_ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN)
		f.Close()
	}, nil
}

// load reads the record in dir. One that is damaged is set aside: that only costs time.
func load(dir string, out io.Writer) (record, error) {
	path := filepath.Join(dir, recordFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return record{}, nil
	} else if err != nil {
		return nil, err
	}
	var r record
	if json.Unmarshal(text, &r) != nil || r == nil {
		fmt.Fprintf(out, "%s is damaged, and is kept as %[1]s.damaged; every step counts as never run\n", path)
		return record{}, os.Rename(path, path+".damaged")
	}
	return r, nil
}

// save replaces the record in dir in one step.
func (r record) save(dir string) error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, recordFile), text)
}
