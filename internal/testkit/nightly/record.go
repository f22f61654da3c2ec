package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"lockstep/internal/sys/durable"
)

// outcome is how a run of a step ended.
type outcome string

const (
	passed    outcome = "passed"
	uncounted outcome = "passed, but its sources changed meanwhile"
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
	Passed  result        `json:"passed,omitzero"`
	Failed  result        `json:"failed,omitzero"`
	// OpenSeeds have been begun and have not passed. A run that was stopped may already have found a bug, so its seed stays too.
	// They outlive every change of the sources, which may not have fixed the cause.
	OpenSeeds []string `json:"open_seeds,omitempty"`
}

// result says when a step passed or failed, and with which sources.
type result struct {
	Commit      string    `json:"commit"`
	Fingerprint string    `json:"fingerprint"`
	At          time.Time `json:"at"`
}

// validFor reports whether the step has passed with these sources, and whether every seed that it has begun has passed.
func (h history) validFor(fingerprint string) bool {
	return h.Passed.Fingerprint == fingerprint && len(h.OpenSeeds) == 0
}

// note records a run with one seed.
func (h *history) note(seed string, run result) {
	switch h.Outcome {
	case passed:
		h.Passed = run
		h.OpenSeeds = slices.DeleteFunc(slices.Clone(h.OpenSeeds), func(s string) bool { return s == seed })
	case failed:
		h.Failed = run
	}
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

// load reads the record in dir. It refuses a damaged one, because starting anew would forget the seeds that have failed.
func load(dir string) (record, error) {
	path := filepath.Join(dir, recordFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return record{}, nil
	} else if err != nil {
		return nil, err
	}
	var r record
	if json.Unmarshal(text, &r) != nil || r == nil {
		return nil, fmt.Errorf("%s is damaged: remove it, and then run each step that has a .failed.log with the SEED in that log", path)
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
