package staging

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"lockstep/internal/sys/durable"
)

// notesDir is the folder of the notes in data_dir.
const notesDir = "segments"

// note is what data_dir holds of a topic's staged files. It is written before the first of them, and removed after the last.
type note struct {
	Key    Key      `json:"key"`
	ID     string   `json:"id"` // begins the names of its files
	Layout layout   `json:"layout"`
	Empty  [16]byte `json:"empty"` // the id of the empty topic that the files replace

	// Sealed says that the next CreateTopic loads the files, and so that there may be folders.
	Sealed bool     `json:"sealed,omitempty"`
	Logs   []bounds `json:"logs,omitempty"`  // by partition, if sealed
	Loaded [16]byte `json:"loaded,omitzero"` // the id of the topic that has loaded them
}

// bounds describes a staged log. One that ends at 0 gets no folder.
type bounds struct {
	Start int64 `json:"start"`
	End   int64 `json:"end"`
	Bytes int64 `json:"bytes"`
}

func (n note) isLoaded() bool { return n.Loaded != [16]byte{} }

// filled returns the partitions in [from, to) that get a folder.
func (n note) filled(from, to int32) (partitions []int32) {
	for p := from; p < min(to, int32(len(n.Logs))); p++ {
		if n.Logs[p].End > 0 {
			partitions = append(partitions, p)
		}
	}
	return partitions
}

func decodeNote(raw []byte) (n note, ok bool) {
	err := json.Unmarshal(raw, &n)
	outside := func(dir int) bool { return dir < 0 || dir >= len(n.Layout.Dirs) }
	return n, err == nil && validID(n.ID) && len(n.Logs) <= len(n.Layout.Partitions) && !slices.ContainsFunc(n.Layout.Partitions, outside)
}

func (a *Area) notePath(id string) string { return filepath.Join(a.cfg.DataDir, notesDir, id+".json") }

// save replaces the topic's note. Its name is locked.
func (t *Topic) save(n note) error {
	raw, err := json.Marshal(n)
	if err != nil {
		return err
	}

	path := t.area.notePath(t.id)
	if !exists(filepath.Dir(path)) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), durable.SyncDir(t.area.cfg.DataDir)); err != nil {
			return err
		}
	}
	if err := durable.WriteFile(path, raw); err != nil {
		return err
	}

	t.note.Set(n)
	return nil
}

// forget removes the topic's note. Its name is locked.
func (t *Topic) forget() error {
	path := t.area.notePath(t.id)
	if !missing(path) {
		if err := errors.Join(os.Remove(path), durable.SyncDir(filepath.Dir(path))); err != nil {
			return err
		}
	}

	t.area.mu.Lock()
	defer t.area.mu.Unlock()
	delete(t.area.topics, t.key)
	return nil
}

// readNotes removes a damaged note. Its files are then found like those of a lost data_dir.
func (a *Area) readNotes() error {
	dir := filepath.Join(a.cfg.DataDir, notesDir)
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	listings := make(map[string]map[string][]string) // each log directory is listed once
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		raw, err := os.ReadFile(path)
		if err != nil {
			return err
		}

		n, ok := decodeNote(raw)
		if ok && path == a.notePath(n.ID) {
			a.add(n, true).resume(listings)
		} else if err := os.Remove(path); err != nil {
			return err
		}
	}
	return nil
}

// resume gives each log the files that an earlier process left.
func (t *Topic) resume(listings map[string]map[string][]string) {
	l := t.note.Get().Layout
	for _, dir := range l.Dirs {
		if listings[dir.Path] == nil {
			staged, err := stagedIn(dir.Path)
			if err != nil {
				t.end(ErrLost)
				return
			}
			listings[dir.Path] = staged
		}

		for _, name := range listings[dir.Path][t.id] {
			partition, s, ok := parseStagedName(name[idLen:])
			if ok && int(partition) < len(l.Partitions) {
				log := t.log(partition)
				log.segments = append(log.segments, s)
			}
		}
	}

	if !t.area.cfg.Enabled || t.ownedByArea() {
		t.end(ErrLost)
	}
}
