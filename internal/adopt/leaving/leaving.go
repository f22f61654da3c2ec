// Package leaving records in data_dir how far a node has come in leaving its cluster for good.
//
// First every node is closed to clients. The node of the kept broker then gives that broker everything, and notes that it has
// left. This note is the decision: before it the nodes may be opened again, and after it no node ever serves again. The other
// nodes are told last. Each stage is on disk before it is reported, so a reboot never lets a client write to a cluster whose
// records the kept broker no longer gets.
//
// If the kept node cannot take part, the command writes that note itself (Machine), once it has found no member that serves.
package leaving

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"

	"lockstep/internal/sys/durable"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/smallfile"
	"lockstep/internal/sys/watch"
)

// FileName is the name of the file in data_dir. It exists only in the stages Closed and Left.
const FileName = "leaving.json"

// Stage says whether a node may serve clients.
type Stage string

const (
	Open   Stage = "open"   // the node serves clients
	Closed Stage = "closed" // the node runs, and refuses clients
	Left   Stage = "left"   // the node does not start
)

// State is the content of the file.
type State struct {
	Stage Stage `json:"stage"`
	// Kept is the node whose broker will serve the clients.
	Kept int32 `json:"kept"`
	// Admins has the admin addresses of all nodes, on the kept node only. They are needed when that node no longer runs.
	Admins map[int32]string `json:"admins,omitempty"`
	// Forced says that the command took the decision without the kept node.
	Forced bool `json:"forced,omitempty"`
	// HandBack says that the command has yet to finish with the state on the kept broker (package standalone).
	HandBack bool `json:"hand_back,omitempty"`
}

// refusal is why a node that has left does not start.
func (s State) refusal() error {
	return fmt.Errorf("%w, and the broker of node %d has the records: disable this service, for example with systemctl "+
		"disable lockstep; see %s", ErrLeft, s.Kept, finding.LeavingPage)
}

// ErrLeft is why a node does not start.
var ErrLeft = errors.New("this node has left its cluster")

// Read returns the state of a data_dir.
func Read(dataDir string) (State, error) { return readFile(filepath.Join(dataDir, FileName)) }

func readFile(path string) (State, error) {
	raw, err := smallfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return State{Stage: Open}, nil
	}
	if err != nil {
		return State{}, fmt.Errorf("check whether this node has left its cluster: %w", err)
	}

	s, err := decode(raw)
	if err != nil {
		return State{}, fmt.Errorf("%s is damaged, so this node may have left its cluster: %w; see %s", path, err, finding.LeavingPage)
	}
	return s, nil
}

func decode(raw []byte) (s State, err error) {
	if err := json.Unmarshal(raw, &s); err != nil {
		return State{}, err
	}
	if s.Stage != Closed && s.Stage != Left || s.Kept < 1 {
		return State{}, errors.New("it names no stage or no kept node")
	}
	return s, nil
}

// Switch owns the file of a running node. Any goroutine may use it.
type Switch struct {
	dataDir string
	mu      sync.Mutex // serializes the changes
	state   watch.Value[State]
	stop    chan struct{}
}

// OpenSwitch returns ErrLeft if the node must not start.
func OpenSwitch(dataDir string) (*Switch, error) {
	state, err := Read(dataDir)
	if err != nil {
		return nil, err
	}
	if state.Stage == Left {
		return nil, state.refusal()
	}

	s := &Switch{dataDir: dataDir, stop: make(chan struct{})}
	s.state.Set(state)
	return s, nil
}

// State returns what is on disk.
func (s *Switch) State() State { return s.state.Get() }

// RefusesClients reports whether the node is closed or has left.
func (s *Switch) RefusesClients() bool { return s.State().Stage != Open }

// Set moves to a stage. Repeating a change does no harm.
func (s *Switch) Set(next State) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch now := s.State(); {
	case now.Stage != Open && now.Kept != next.Kept:
		return fmt.Errorf("the broker of node %d is being kept: run lockstep leave --keep-this-broker on that machine", now.Kept)
	case now.Stage == Left && next.Stage != Left:
		return ErrLeft
	case now.Stage == Open && next.Stage == Left:
		return errors.New("this node serves clients, so it may have records that the kept broker lacks: stop the clients, and keep its disks")
	case now.Stage == Left:
		return nil
	}

	if err := write(s.dataDir, next); err != nil {
		return err
	}
	s.state.Set(next)
	return nil
}

// NoticeForced takes over the stage Left if a command has written it to data_dir behind the node's back.
func (s *Switch) NoticeForced() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if state, err := Read(s.dataDir); err == nil && state.Stage == Left {
		s.state.Set(state)
	}
}

func write(dataDir string, s State) error {
	path := filepath.Join(dataDir, FileName)
	if s.Stage == Open {
		return durable.Remove(path)
	}

	raw, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return durable.WriteFile(path, append(raw, '\n'))
}

// Stop tells the process to end. It does nothing unless the node has left.
func (s *Switch) Stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.State().Stage == Left && !watch.Closed(s.stop) {
		close(s.stop)
	}
}

// Stopped is closed by Stop.
func (s *Switch) Stopped() <-chan struct{} { return s.stop }

// Findings are for status.
func (s *Switch) Findings() []finding.Finding {
	state := s.State()
	if state.Stage == Open {
		return nil
	}
	return []finding.Finding{finding.New(finding.Leaving, "it refuses clients, because only the broker of node %d is to be kept", state.Kept).
		WithNext("unless it still runs there, repeat lockstep leave --keep-this-broker on the machine of node %d", state.Kept)}
}
