package embedded

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// keepEmptiedLogs gives an empty segment to each partition whose records were all deleted. kfake ignores the saved offsets of a
// partition without a segment. It would start at offset 0 and still know its producers, so that a node could not fill it again.
func keepEmptiedLogs(dataDir string) error {
	if dataDir == "" {
		return nil
	}

	parent := filepath.Join(dataDir, "partitions")
	partitions, err := os.ReadDir(parent)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	for _, p := range partitions {
		if p.IsDir() {
			err = errors.Join(err, keepEmptiedLog(filepath.Join(parent, p.Name())))
		}
	}
	return err
}

func keepEmptiedLog(dir string) error {
	snapshot := filepath.Join(dir, "snapshot.json")
	raw, err := os.ReadFile(snapshot)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	var saved map[string]json.RawMessage
	var end int64
	readable := json.Unmarshal(raw, &saved) == nil && json.Unmarshal(saved["high_watermark"], &end) == nil
	if !readable || end == 0 || string(saved["segments"]) != "null" {
		return nil
	}

	// The file is there if the broker has appended since, and then crashed. kfake sees that by its size.
	segment, err := os.OpenFile(filepath.Join(dir, fmt.Sprintf("%d.dat", end)), os.O_CREATE|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	defer segment.Close()

	saved["segments"] = fmt.Appendf(nil, `[{"base_offset":%d,"size":0}]`, end)
	if raw, err = json.Marshal(saved); err != nil {
		return err
	}
	return os.WriteFile(snapshot, raw, 0o640)
}
