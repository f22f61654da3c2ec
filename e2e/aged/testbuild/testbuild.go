// Package testbuild rewrites a copy of Lockstep's sources, so that the program ages quickly. The product needs no hook for
// that, so a released commit can be rewritten too.
package testbuild

import (
	"bytes"
	_ "embed"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Factor divides every duration of a minute or more, and multiplies the replicated clocks. A much higher one would make
// timeouts shorter than a stall of a busy machine.
const Factor = 10

// ProbeVariable is the environment variable with the address at which a node serves the routes of testdata/probe.go.
const ProbeVariable = "AGED_PROBE"

//go:embed testdata/probe.go
var probe string

const probeFile = "internal/raft/proposer/agedprobe.go"

// edits replace text that must occur once in its file.
var edits = []struct{ file, old, new string }{
	// The probe wraps this method, and an entry may advance the replicated clock by any time.
	{"internal/raft/proposer/clock.go", ") advanceClock(", ") advanceRealClock("},
	{"fsm/group.go", "min(elapsed, MaxElapsedMs)", "elapsed"},
	// A transactional id begins near its last epoch, and a broker producer near its last turn.
	{"fsm/txnids/commands.go", "ProducerEpoch{Producer: a.Unused}", "ProducerEpoch{Producer: a.Unused, Epoch: lastEpoch - 4}"},
	{"fsm/partlog/transaction.go", "Writer{Producer: brokerProducerBase +", "Writer{Turn: Turns - 4, Producer: brokerProducerBase +"},
}

// scaledFolders have the code of a running node.
var scaledFolders = []string{"configs", "internal", "proxy", "transport"}

// unscaledPaths have units, the times of certificates and of the broker, and what no node runs.
var unscaledPaths = []string{
	"configs/scalars.go", "internal/admin", "internal/broker/producerexpiry.go", "internal/demo", "internal/kafkaconfig",
	"internal/ops", "internal/security", "internal/testkit", "proxy/topicsettings",
}

// Rewrite changes the sources in dir.
func Rewrite(dir string) error {
	files, err := rewritten(os.DirFS(dir))
	if err != nil {
		return err
	}

	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// rewritten returns the new text of the files that change.
func rewritten(tree fs.FS) (map[string][]byte, error) {
	files := map[string][]byte{probeFile: []byte(strings.ReplaceAll(probe, "FACTOR", strconv.Itoa(Factor)))}
	for _, folder := range scaledFolders {
		if err := scaleFolder(tree, folder, files); err != nil {
			return nil, err
		}
	}

	for _, e := range edits {
		text, err := fs.ReadFile(tree, e.file)
		if err != nil {
			return nil, err
		}
		if changed, ok := files[e.file]; ok {
			text = changed
		}

		if n := bytes.Count(text, []byte(e.old)); n != 1 {
			return nil, fmt.Errorf("%s has %q %d times, not once: adapt the edits of e2e/aged/testbuild", e.file, e.old, n)
		}
		files[e.file] = bytes.Replace(text, []byte(e.old), []byte(e.new), 1)
	}
	return files, nil
}

func scaleFolder(tree fs.FS, folder string, changed map[string][]byte) error {
	return fs.WalkDir(tree, folder, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		unscaled := slices.Contains(unscaledPaths, name) || d.Name() == "testdata"
		if unscaled && d.IsDir() {
			return fs.SkipDir
		}
		if unscaled || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}

		text, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		scaled, err := scaleDurations(name, text)
		if err == nil && !bytes.Equal(scaled, text) {
			changed[name] = scaled
		}
		return err
	})
}
