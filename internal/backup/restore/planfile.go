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

// FileName is the file in data_dir that holds the plan of an unfinished restore, as JSON. A line with the SHA-256 of the JSON
// comes first.
const FileName = "restore"

func checksumLine(text []byte) []byte { return fmt.Appendf(nil, "%x\n", sha256.Sum256(text)) }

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
	if _, text, _ := bytes.Cut(raw, []byte("\n")); !bytes.HasPrefix(raw, checksumLine(text)) || json.Unmarshal(text, p) != nil {
		return nil, fmt.Errorf("%s is damaged, and it names the topics of an unfinished restore: delete those directly on this node's broker, delete the file, and restore again", file)
	}
	if p.Request.SkipOffsets != nil { // releases before 1.5.0 stored the gap only in the request
		p.skipRequested()
	}
	return p, nil
}

// writePlan stores the plan durably, or removes the file if p is nil.
func writePlan(dataDir string, p *Plan) error {
	if err := writeOrRemove(filepath.Join(dataDir, FileName), p); err != nil {
		return fmt.Errorf("write the restore's plan to data_dir: %w", err)
	}
	return nil
}

func writeOrRemove(file string, p *Plan) error {
	if p == nil {
		return durable.Remove(file)
	}
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return durable.WriteFile(file, append(checksumLine(text), text...))
}
