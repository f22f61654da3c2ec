package setup

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"go.yaml.in/yaml/v3"

	"lockstep/configs"
)

const (
	segmentsKey     = "recovery.write_segments"
	segmentsComment = "# The node creates files in its broker's log directory: docs/operating/segment-files.md."
)

const dropInText = `# Written by lockstep init install, for recovery.write_segments.
[Service]
# With the dash the node also starts, and votes, while that directory is missing.
ReadWritePaths=-%s
`

// handOverText needs no lockstep, which may be gone after lockstep leave. Only the broker writes partition.metadata, so that
// shows its user even if the unit was edited. A folder without it is still the node's to finish or remove.
const handOverText = `# Written by lockstep init install. Gives the broker the folders that it has loaded from its node,
# so that no chmod or copy keeps it from starting: docs/operating/segment-files.md#keep-loaded-files-writable-for-the-broker.
[Service]
# It starts one process for each such folder, once.
TimeoutStartSec=15min
ExecStartPre=-+/usr/bin/find %[1]s/ -mindepth 1 -maxdepth 2 -type d -user %[2]s -prune \
  -o -name partition.metadata -type f ! -user root ! -path %[1]s/partition.metadata \
  -execdir chown -hR --reference={} . \;
`

// segmentsChoice reports whether a configuration sets segmentsKey, and to what. The node's own reader decides that, because it
// takes several spellings.
func segmentsChoice(config []byte) (chosen, on bool, err error) {
	var file struct {
		Recovery struct {
			WriteSegments string `yaml:"write_segments"`
		}
	}
	if err := yaml.Unmarshal(config, &file); err != nil || file.Recovery.WriteSegments == "" {
		return false, false, err
	}

	cfg, err := configs.Read("", []string{segmentsKey + "=" + file.Recovery.WriteSegments}, nil)
	return true, cfg.Recovery.WriteSegments, err
}

// withSegments returns a configuration with segmentsKey turned on, unless its owner has set that key.
func withSegments(config []byte) (edited []byte, on bool, err error) {
	chosen, on, err := segmentsChoice(config)
	if chosen || err != nil {
		return config, on, err
	}

	// Appended lines keep the file's layout. They do not work if it has that section already.
	edited = fmt.Appendf(slices.Clone(config), "\nrecovery:\n  %s\n  write_segments: true\n", segmentsComment)
	if _, on, err := segmentsChoice(edited); err == nil && on {
		return edited, true, nil
	}

	edited, err = turnedOn(config, segmentsKey, segmentsComment)
	return edited, true, err
}

// allowSegments plans that the node may write segment files into the log directory of its new broker.
func (in *installer) allowSegments() error {
	var on bool
	err := in.editConfig(func(config []byte) (edited []byte, err error) {
		edited, on, err = withSegments(config)
		return edited, err
	})
	if err != nil {
		return fmt.Errorf("nothing is changed: set %s in %s: %w", segmentsKey, filepath.Join(in.dir, configFile), err)
	}
	if !on {
		return nil
	}

	if !in.hasDropIn() {
		in.changes = append(in.changes, in.dropIn())
	}
	in.notes = append(in.notes, fmt.Sprintf("The node will create files in %s, to fill new replicas faster. %s: false turns that off.", in.NewBroker.LogDir, segmentsKey))
	return nil
}

// dropIn is the addition to the node's unit, under which all else but data_dir is read-only.
func (in *installer) dropIn() change {
	b := in.NewBroker
	return NodeDropIn(filepath.Join(in.dir, configFile), b.Unit+".conf").change(fmt.Sprintf(dropInText, b.LogDir))
}

// placeHandOver plans an addition to the broker's unit. As a drop-in it also reaches a unit that an earlier release wrote.
func (in *installer) placeHandOver() {
	b := in.NewBroker
	c := change{path: filepath.Join(in.unitFile()+".d", "loaded-files.conf"), data: fmt.Appendf(nil, handOverText, b.LogDir, b.unitUser()), mode: 0o644, uid: -1, gid: -1}
	if isInPlace(c) {
		return
	}

	in.changes = append(in.changes, c)
	if exists(in.unitFile()) {
		in.notes = append(in.notes, "Run systemctl daemon-reload, so that the broker's next start uses "+c.path+".")
	}
}

func (in *installer) hasDropIn() bool { return isInPlace(in.dropIn()) }

func isInPlace(want change) bool {
	text, err := os.ReadFile(want.path)
	return err == nil && bytes.Equal(text, want.data)
}

// shareLogDir lets the node's group create files in the new broker's log directory. Neither user joins the other's group, which
// may read secrets. It goes by the drop-in, so that a rerun completes what a crash left, and opens no earlier broker's directory.
func (in *installer) shareLogDir() error {
	if in.brokerFile == "" || in.Group < 0 || !in.hasDropIn() {
		return nil
	}

	dir := in.NewBroker.LogDir
	err := admitGroup(dir, in.Group)
	if errors.Is(err, errors.ErrUnsupported) {
		in.notes = append(in.notes, fmt.Sprintf("The file system of %s has no POSIX ACLs, so the node cannot write there, and copies by Produce.", dir))
		return nil
	}
	if err != nil {
		return fmt.Errorf("let the node's group write %s: %w", dir, err)
	}
	return nil
}

// allowsSegments reports whether a node in a container gets its new broker's volume. Only --set can forbid that.
func (p *Plan) allowsSegments(n Node) (bool, error) {
	config, err := p.config(n)
	if err != nil {
		return false, err
	}

	chosen, on, err := segmentsChoice(config)
	return on || !chosen, err
}
