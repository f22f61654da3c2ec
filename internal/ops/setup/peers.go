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

	"lockstep/configs"
	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/yamlfile"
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

// planPeers plans that the configuration of an installed node lists the folder's peers. The rest of that file is the operator's.
func (in *installer) planPeers(own configs.Config) error {
	added := slices.DeleteFunc(slices.Clone(in.cfg.Raft.Peers), func(peer configs.Peer) bool {
		return slices.ContainsFunc(own.Raft.Peers, func(listed configs.Peer) bool { return listed.ID == peer.ID })
	})
	if len(added) == 0 {
		return nil
	}

	in.gainsPeers = true
	return in.editConfig(func(config []byte) ([]byte, error) { return withAllPeers(config, own.Raft.Peers, added) })
}

// withAllPeers adds peers to a configuration in any layout. It keeps the layout if that is the one of init.
func withAllPeers(config []byte, listed, added []configs.Peer) ([]byte, error) {
	var lines []byte
	for _, peer := range added {
		lines = fmt.Appendf(lines, "    - {id: %d, address: %q}\n", peer.ID, peer.Address)
	}
	if edited := withPeers(config, lines); !bytes.Equal(edited, config) {
		return edited, nil
	}
	return yamlfile.WithValue(config, "raft.peers", peerList(slices.Concat(listed, added)), "")
}

func peerList(peers []configs.Peer) *yaml.Node {
	all := yamlfile.List[string]()
	for _, peer := range peers {
		all.Content = append(all.Content, &yaml.Node{Kind: yaml.MappingNode, Style: yaml.FlowStyle,
			Content: []*yaml.Node{yamlfile.Scalar("id"), yamlfile.Scalar(peer.ID), yamlfile.Scalar("address"), yamlfile.Scalar(peer.Address)}})
	}
	return all
}

func (p *Plan) peerNote(n Node) string {
	return fmt.Sprintf("On %s, run lockstep init install with that node's folder. It adds {id: %d, address: %q} to raft.peers in the "+
		"installed %s, keeps your edits, and needs no restart. Without that entry, a node that has lost its disks would not wait for "+
		"the new node, and could start a second cluster.", status.NodeList(p.Founders), n.ID, p.raftAddress(n), configFile)
}
