package setup

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"go.yaml.in/yaml/v3"

	"lockstep/internal/cluster/status"
)

// A founder that has lost its disks waits only for the nodes in its raft.peers. So its file must learn of every node that is added.

// peerLine is an entry of raft.peers as init writes it.
var peerLine = regexp.MustCompile(`(?m)^    - \{id: (\d+), address: .*\}\n`)

// withPeers returns config with the entries of raft.peers that only other has. A list in another layout stays as it is.
func withPeers(config, other []byte) []byte {
	var file struct {
		Raft struct{ Peers []struct{ ID int } }
	}
	own := peerLine.FindAllIndex(config, -1)
	if own == nil || yaml.Unmarshal(config, &file) != nil {
		return config
	}

	listed := make(map[string]bool)
	for _, peer := range file.Raft.Peers {
		listed[strconv.Itoa(peer.ID)] = true
	}

	var missing []byte
	for _, line := range peerLine.FindAllSubmatch(other, -1) {
		if !listed[string(line[1])] {
			missing = append(missing, line[0]...)
		}
	}

	end := own[len(own)-1][1]
	return slices.Concat(config[:end], missing, config[end:])
}

// tellFounders plans that the founders' folders list the peers of a new node's configuration. A folder may have been deleted.
func (p *Plan) tellFounders(dir string, added []byte) tree {
	edited := tree{}
	for _, id := range p.Founders {
		name := filepath.Join(Node{ID: id}.Folder(), configFile)
		if old, err := os.ReadFile(filepath.Join(dir, name)); err == nil {
			edited[name] = withPeers(old, added)
		}
	}
	return edited
}

// onlyGainsPeers reports whether a folder's configuration is the installed one, with nodes that were added since.
func onlyGainsPeers(installed string, config []byte) bool {
	old, err := os.ReadFile(installed)
	return err == nil && bytes.Equal(withPeers(old, config), config)
}

func (p *Plan) peerNote(n Node) string {
	return fmt.Sprintf("Add {id: %d, address: %q} to raft.peers in the installed %s of %s. It needs no restart. A node that has lost "+
		"its disks waits only for the nodes that it lists before it bootstraps a "+
		"new cluster.", n.ID, p.raftAddress(n), configFile, status.NodeList(p.Founders))
}
