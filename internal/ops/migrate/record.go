package migrate

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gofrs/flock"

	"lockstep/internal/sys/durable"
)

// recordName is the file beside the node's configuration that exists while a command is unfinished. It is not in data_dir, because
// the node's user must not choose which file root edits.
const recordName = "unfinished.json"

// The commands that leave a record.
const (
	migrateCommand = "lockstep migrate"
	leaveCommand   = "lockstep leave --keep-this-broker"
)

// record is what a command cannot find out again after the broker has stopped.
type record struct {
	Command string `json:"command"`
	Broker

	// Topics are the topics' own configs before the migration.
	Topics map[string]map[string]string `json:"topics,omitempty"`

	// WasInService says that the broker gets its own listeners back. NoFillers says that its segments need not be read.
	WasInService bool `json:"was_in_service,omitempty"`
	NoFillers    bool `json:"no_fillers,omitempty"`
	// LogsPrepared says that the broker's files are fit for use without a node, so it may have served clients since.
	LogsPrepared bool `json:"logs_prepared,omitempty"`
	// Dependants are the services that stop with the broker.
	Dependants []string `json:"dependants,omitempty"`
}

func recordPath(configFile string) string { return filepath.Join(filepath.Dir(configFile), recordName) }

// readRecord returns nil if no command is unfinished, and an error if another one is.
func readRecord(configFile, command string) (*record, error) {
	raw, err := os.ReadFile(recordPath(configFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	r, err := decodeRecord(raw)
	if err != nil {
		return nil, fmt.Errorf("%s is damaged: %w; start the broker, delete that file, and run the command again", recordPath(configFile), err)
	}
	if r.Command != command {
		return nil, fmt.Errorf("%s has not finished on this machine: run it again first", r.Command)
	}
	return r, nil
}

func decodeRecord(raw []byte) (*record, error) {
	r := new(record)
	if err := json.Unmarshal(raw, r); err != nil {
		return nil, err
	}
	if r.Command != migrateCommand && r.Command != leaveCommand || r.Unit == "" || !filepath.IsAbs(r.File) {
		return nil, errors.New("it names no command, unit or file")
	}
	return r, nil
}

func (r *record) write(configFile string) error {
	raw, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(recordPath(configFile), append(raw, '\n'))
}

func removeRecord(configFile string) error { return durable.Remove(recordPath(configFile)) }

// lockMachine keeps a second command from rolling back what the first is doing. Close ends the lock.
func lockMachine(configFile string) (io.Closer, error) {
	dir := filepath.Dir(configFile)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}

	lock := flock.New(dir, flock.SetFlag(os.O_RDONLY)) // a directory cannot be opened with the default, O_CREATE
	locked, err := lock.TryLock()
	if err != nil {
		return nil, err
	}
	if !locked {
		return nil, errors.New("another lockstep migrate or lockstep leave runs on this machine: wait until it has ended")
	}
	return lock, nil
}

// IsUnfinished reports whether lockstep migrate or lockstep leave must be run again before the broker is certain to serve.
func IsUnfinished(configFile string) bool { return hasRecord(configFile) }

func hasRecord(configFile string) bool {
	_, err := os.Lstat(recordPath(configFile))
	return err == nil
}
