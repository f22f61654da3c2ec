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
	file := filepath.Join(dataDir, FileName)
	var err error
	if p != nil {
		err = replace(file, p)
	} else if err = os.Remove(file); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		return fmt.Errorf("note the restore in data_dir: %w", err)
	}
	dir, err := os.Open(dataDir)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

func replace(file string, p *Plan) error {
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(file+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(append(sumLine(text), text...))
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}
