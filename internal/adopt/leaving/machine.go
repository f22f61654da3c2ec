package leaving

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"lockstep/internal/sys/durable"
	"lockstep/internal/sys/watch"
)

// markSuffix is appended to the name of the node's configuration file.
const markSuffix = ".left"

// handBackWithin bounds the wait for a command that may have been killed.
const handBackWithin = 10 * time.Minute

// Machine is the state as a command sees it, which also has to deal with a data_dir that is lost or cannot be written. A forced
// departure is therefore noted beside the configuration file too, and that note prevails.
type Machine struct {
	DataDir    string
	ConfigFile string // empty if the node has none
}

// Read returns the state of the machine's node.
func (m Machine) Read() (State, error) {
	if state, err := m.readMark(); err != nil || state.Stage != Open {
		return state, err
	}
	return Read(m.DataDir)
}

func (m Machine) readMark() (State, error) {
	if m.ConfigFile == "" {
		return State{Stage: Open}, nil
	}
	return readFile(m.ConfigFile + markSuffix)
}

// CheckStart returns ErrLeft if the note beside the configuration file forbids a start. OpenSwitch checks data_dir.
func (m Machine) CheckStart() error {
	state, err := m.readMark()
	if err != nil || state.Stage == Open {
		return err
	}
	return fmt.Errorf("%s: %w", m.ConfigFile+markSuffix, state.refusal())
}

// Write stores a state whose stage is Left. One place is enough, because a container cannot write beside its configuration.
func (m Machine) Write(s State) error {
	inDataDir := os.MkdirAll(m.DataDir, 0o755)
	if inDataDir == nil {
		inDataDir = writeForNode(filepath.Join(m.DataDir, FileName), s)
	}
	if !s.Forced || m.ConfigFile == "" {
		return inDataDir
	}

	beside := writeForNode(m.ConfigFile+markSuffix, s)
	if beside == nil || inDataDir == nil {
		return nil
	}
	return errors.Join(inDataDir, beside)
}

// AwaitHandBack returns when the command has finished with the broker. The process of a node that has left and closed everything
// waits for that, because its end would kill a command that runs in the same container.
func AwaitHandBack(ctx context.Context, dataDir string) {
	ctx, cancel := context.WithTimeout(ctx, handBackWithin)
	defer cancel()

	for range watch.Polls(ctx, time.Second) {
		if state, err := Read(dataDir); err != nil || !state.HandBack {
			return
		}
	}
}

// RemoveMark lets a node start with this configuration file again, unless its data_dir forbids that.
func (m Machine) RemoveMark() error {
	if m.ConfigFile == "" {
		return nil
	}
	return durable.Remove(m.ConfigFile + markSuffix)
}

// writeForNode may run as root in a directory of the node's user, so it follows no link. The node can read the file.
func writeForNode(path string, s State) error {
	raw, err := json.Marshal(s)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.tmp")
	if err != nil {
		return err
	}

	_, err = f.Write(append(raw, '\n'))
	if err = errors.Join(err, f.Chmod(0o644), f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return durable.Sync(filepath.Dir(path))
}
