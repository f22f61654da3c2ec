package protections

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/sys/durable"
	"lockstep/internal/sys/smallfile"
)

// Refusal says why the guard has not let the broker start. A node cannot ask a stopped broker for its protections, and would go on
// serving metadata, topics and groups without them. The file has no secrets, and every user may read it.
type Refusal struct {
	Added            brokersettings.Losses `json:"added"`
	DisablesDeletion bool                  `json:"disables_deletion,omitempty"`
	// Java has the JVM's protections, which only the broker's unit and a running broker show.
	Java map[string]string `json:"java,omitempty"`
}

// refusalPath is not in data_dir, because root must not write where the node's user can place a link.
func refusalPath(configFile string) string {
	return filepath.Join(filepath.Dir(configFile), "broker-refusal.json")
}

// ReadRefusal returns the zero value if the guard has not refused the broker's last start. configFile is the node's, and may be empty.
func ReadRefusal(configFile string) (r Refusal) {
	path := refusalPath(configFile)
	if _, err := os.Lstat(path); err != nil || configFile == "" {
		return r
	}

	raw, err := smallfile.Read(path)
	if errors.Is(err, os.ErrNotExist) {
		return r
	}
	if json.Unmarshal(raw, &r) != nil || len(r.Added) == 0 {
		r.Added = brokersettings.Losses{"unknown": fmt.Sprintf("The broker's journal names the protection, because %s cannot be read.", path)}
	}
	return r
}

// Write does not replace the file in one step, because an empty file is a refusal too, and a full disk still has room for that.
func (r Refusal) Write(configFile string) error {
	path := refusalPath(configFile)
	raw, _ := json.Marshal(r) // it has only strings and a flag
	if old, _ := smallfile.Read(path); bytes.Equal(old, raw) {
		return nil
	}
	if err := errors.Join(os.WriteFile(path, raw, 0o644), os.Chmod(path, 0o644)); err != nil { // the broker's unit sets the umask
		return err
	}
	return errors.Join(durable.Sync(path), durable.Sync(filepath.Dir(path)))
}

// RemoveRefusal lets the node serve clients again.
func RemoveRefusal(configFile string) error {
	if ReadRefusal(configFile).Added == nil {
		return nil
	}
	return durable.Remove(refusalPath(configFile))
}
