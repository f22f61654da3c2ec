// Package othercluster records a split brain: peers that are members of another cluster with the same cluster.id. It also describes
// what each cluster holds, so that an operator can choose one.
//
// The records are saved in other-cluster.json, because the other node may be stopped by the time this one restarts. A record is
// removed when a member of this cluster responds under the peer's id, or when an operator gives the peer up.
package othercluster

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"lockstep/internal/sys/durable"
	"lockstep/internal/sys/watch"
)

// file exists in data_dir while there are notes. The notes must survive a restart, because the other node may be stopped by then.
const file = "other-cluster.json"

// Note is about one member of another cluster.
type Note struct {
	Incarnation string `json:"incarnation"`
	Expected    string `json:"expected,omitempty"` // the incarnation that this cluster has for its id
	Holds       string `json:"holds,omitempty"`    // see Topics; empty if it has not said
	Message     string `json:"message"`
}

// Notes are a node's notes, by peer. The zero value has none, and must be loaded before it is changed. It is safe for concurrent
// use.
type Notes struct {
	saving sync.Mutex // guards path, and is held while the notes change; readers do not take it, so they do not wait for the disk
	path   string
	notes  watch.Value[map[int32]Note] // replaced, never modified
}

// Load reads the notes of a data_dir. After an error there are none.
func (s *Notes) Load(dataDir string) error {
	s.saving.Lock()
	defer s.saving.Unlock()
	s.path = filepath.Join(dataDir, file)

	notes, _, err := durable.ReadJSON[map[int32]Note](s.path)
	if err != nil {
		return fmt.Errorf("read %s: %w", s.path, err)
	}

	s.notes.Set(notes)
	return nil
}

// All returns the notes. The caller must not change them.
func (s *Notes) All() map[int32]Note { return s.notes.Get() }

// Nodes returns the peers that have a note.
func (s *Notes) Nodes() []int32 { return slices.Collect(maps.Keys(s.All())) }

// Get returns the note about a peer.
func (s *Notes) Get(peer int32) (Note, bool) {
	note, ok := s.All()[peer]
	return note, ok
}

// Set adds or replaces a note. The note takes effect even if it cannot be saved.
func (s *Notes) Set(peer int32, note Note) error {
	return s.change(func(notes map[int32]Note) { notes[peer] = note })
}

// Forget removes a note.
func (s *Notes) Forget(peer int32) error {
	return s.change(func(notes map[int32]Note) { delete(notes, peer) })
}

func (s *Notes) change(edit func(map[int32]Note)) error {
	s.saving.Lock()
	defer s.saving.Unlock()

	next := make(map[int32]Note)
	maps.Copy(next, s.All())
	edit(next)
	if maps.Equal(next, s.All()) {
		return nil
	}

	s.notes.Set(next)
	if len(next) == 0 {
		return os.Remove(s.path)
	}
	raw, err := json.MarshalIndent(next, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(s.path, raw)
}
