package restore

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"lockstep/internal/sys/durable"
)

// FileName is the file of data_dir that has the plan of an unfinished restore: a line with the SHA-256 of
// the rest, and JSON.
const FileName = "restore"

func sumLine(text []byte) []byte { return fmt.Appendf(nil, "%x\n", sha256.Sum256(text)) }

// readPlan returns nil if no restore is unfinished.
func readPlan(dataDir string) (*Plan, error) {
	file := filepath.Join(dataDir, FileName)
	raw, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	p := new(Plan)
	if _, text, _ := bytes.Cut(raw, []byte("\n")); !bytes.HasPrefix(raw, sumLine(text)) || json.Unmarshal(text, p) != nil {
		return nil, fmt.Errorf("%s is damaged, and it names the topics of an unfinished restore: delete those directly on this node's broker, delete the file, and restore again", file)
	}
	return p, nil
}

// writePlan removes the file for nil.
func writePlan(dataDir string, p *Plan) error {
	if err := replace(filepath.Join(dataDir, FileName), p); err != nil {
		return fmt.Errorf("note the restore in data_dir: %w", err)
	}
	return nil
}

func replace(file string, p *Plan) error {
	if p == nil {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return durable.SyncDir(filepath.Dir(file))
	}
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return durable.WriteFile(file, append(sumLine(text), text...))
}
