package floating

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/sys/durable"
	"lockstep/internal/sys/watch"
)

const (
	membersFile         = "hardware-addresses.json"
	maxMembersFileBytes = 64 << 10
)

// memberMACs holds the MAC addresses that each node last reported. They are saved in data_dir, because a node that starts while a
// member is unreachable would otherwise mistake that member for a foreign machine.
type memberMACs struct {
	path      string
	addresses []configs.FloatingAddress
	log       hclog.Logger

	byNode map[int32]string              // owned by Keeper.Run
	toSave watch.Value[map[int32]string] // immutable; nil until something has changed
}

// loadMemberMACs starts empty if the file is missing or damaged. The nodes' reports then fill it again.
func loadMemberMACs(cfg configs.Config, log hclog.Logger) *memberMACs {
	m := &memberMACs{path: filepath.Join(cfg.DataDir, membersFile), addresses: cfg.FloatingAddresses(), log: log,
		byNode: make(map[int32]string)}
	saved, err := readMemberMACs(m.path)
	if err == nil {
		maps.Copy(m.byNode, saved)
	} else if !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the members' hardware addresses, so the node learns them again", "file", m.path, "error", err)
	}
	return m
}

func readMemberMACs(path string) (saved map[int32]string, _ error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	err = json.NewDecoder(io.LimitReader(f, maxMembersFileBytes)).Decode(&saved)
	return saved, err
}

// record stores a node's MAC addresses. It ignores an empty list, which a node reports while it has no helper or no usable interface.
func (m *memberMACs) record(node int32, hardwareAddrs string) {
	if hardwareAddrs == "" || m.byNode[node] == hardwareAddrs {
		return
	}
	m.byNode[node] = hardwareAddrs

	// Only nodes of floating.addresses are saved, so that the file does not grow as members come and go.
	listed := make(map[int32]string)
	for _, a := range m.addresses {
		if all, known := m.byNode[a.Node]; known {
			listed[a.Node] = all
		}
	}
	m.toSave.Set(listed)
}

func (m *memberMACs) has(hardwareAddr string) bool {
	for _, all := range m.byNode {
		if slices.Contains(strings.Fields(all), hardwareAddr) {
			return true
		}
	}
	return false
}

// saveChanges saves each change until ctx ends. It needs its own goroutine: if a slow disk delayed the node's requests, the helper
// would release the addresses.
func (m *memberMACs) saveChanges(ctx context.Context) {
	var last map[int32]string
	for next := range watch.Changes(ctx, m.toSave.Changed) {
		if !maps.Equal(next, last) {
			m.save(next)
			last = next
		}
	}
}

// save writes the file. It never creates data_dir, which the operator may have moved away.
func (m *memberMACs) save(all map[int32]string) {
	if err := durable.WriteJSON(m.path, all); err != nil {
		m.log.Warn("cannot save the members' hardware addresses", "file", m.path, "error", err)
	}
}
