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

// manifestDir is the folder in data_dir that holds the manifests.
const manifestDir = "segments"

// manifest describes a topic's staged files. It is written to data_dir before the first file, and removed after the last.
type manifest struct {
	Key          Key      `json:"key"`
	ID           string   `json:"id"` // the prefix of the files' names
	Layout       layout   `json:"layout"`
	EmptyTopicID [16]byte `json:"empty"` // the topic that the files replace

	// Sealed means that the next CreateTopic loads the files, so partition folders may already exist.
	Sealed        bool     `json:"sealed,omitempty"`
	Logs          []bounds `json:"logs,omitempty"`  // by partition, if sealed
	LoadedTopicID [16]byte `json:"loaded,omitzero"` // the topic that has loaded the files
}

// bounds describes a staged log. A log whose End is 0 gets no folder.
type bounds struct {
	Start int64 `json:"start"`
	End   int64 `json:"end"`
	Bytes int64 `json:"bytes"`
}

func (n manifest) isLoaded() bool { return n.LoadedTopicID != [16]byte{} }

// stagedPartitions returns the partitions in [from, to) that have a staged log, and so get a folder.
func (n manifest) stagedPartitions(from, to int32) (partitions []int32) {
	for p := from; p < min(to, int32(len(n.Logs))); p++ {
		if n.Logs[p].End > 0 {
			partitions = append(partitions, p)
		}
	}
	return partitions
}

func decodeManifest(raw []byte) (n manifest, ok bool) {
	err := json.Unmarshal(raw, &n)
	outside := func(dir int) bool { return dir < 0 || dir >= len(n.Layout.Dirs) }
	return n, err == nil && validID(n.ID) && len(n.Logs) <= len(n.Layout.Partitions) && !slices.ContainsFunc(n.Layout.Partitions, outside)
}

func (a *Area) manifestPath(id string) string {
	return filepath.Join(a.cfg.DataDir, manifestDir, id+".json")
}

// save replaces the topic's manifest. The caller must hold the name's lock.
func (t *Topic) save(n manifest) error {
	path := t.area.manifestPath(t.id)
	if !exists(filepath.Dir(path)) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), durable.Sync(t.area.cfg.DataDir)); err != nil {
			return err
		}
	}
	if err := durable.WriteJSON(path, n); err != nil {
		return err
	}

	t.manifest.Set(n)
	return nil
}

// removeManifest deletes the manifest, and removes the topic from the Area. The caller must hold the name's lock.
func (t *Topic) removeManifest() error {
	path := t.area.manifestPath(t.id)
	if !missing(path) {
		if err := errors.Join(os.Remove(path), durable.Sync(filepath.Dir(path))); err != nil {
			return err
		}
	}

	t.area.mu.Lock()
	defer t.area.mu.Unlock()
	delete(t.area.topics, t.key)
	return nil
}

// readManifests loads all manifests. It deletes a damaged one, whose files registerOrphans then removes.
func (a *Area) readManifests() error {
	dir := filepath.Join(a.cfg.DataDir, manifestDir)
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

		n, ok := decodeManifest(raw)
		if ok && path == a.manifestPath(n.ID) {
			a.add(n, true).resume(listings)
		} else if err := os.Remove(path); err != nil {
			return err
		}
	}
	return nil
}

// resume assigns the files that an earlier process has left to the topic's logs.
func (t *Topic) resume(listings map[string]map[string][]string) {
	l := t.manifest.Get().Layout
	for _, dir := range l.Dirs {
		if listings[dir.Path] == nil {
			staged, err := listStagedFiles(dir.Path)
			if err != nil {
				t.invalidate(ErrLost)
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
		t.invalidate(ErrLost)
	}
}
