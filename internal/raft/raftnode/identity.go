package raftnode

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/durable"
)

// identity is data_dir/identity.json, written before the node contacts any peer. Its Incarnation is random, and identifies
// this data_dir across restarts. A node that lost the file is rejected by its peers.
type identity struct {
	ClusterID   string `json:"cluster_id"`
	NodeID      int32  `json:"node_id"`
	Incarnation string `json:"incarnation"`
	Groups      uint32 `json:"groups"`

	// Witness is set on a voter without a broker. It cannot change, or a voter could have an empty broker.
	Witness bool `json:"witness,omitempty"`
	// KnownWitness is the witness in the catalog, 0 if it has none.
	KnownWitness int32 `json:"known_witness,omitempty"`

	// Member is set once the groups' stores exist. Until then the node has never voted, so it may safely start over.
	Member bool `json:"member"`

	// Recovery counts the runs of lockstep recover. A peer with a lower number is rejected, because it may hold records that a
	// recovery discarded.
	Recovery int16 `json:"recovery,omitempty"`

	// Recovering is set while lockstep recover has written to only some of the Raft groups.
	Recovering bool `json:"recovering,omitempty"`

	// Known holds the other members' incarnations, for use before the catalog is loaded.
	Known map[int32]string `json:"known"`

	// Catalog is the catalog version from which Known and Peers were taken. After a restart, the in-memory catalog may be older.
	// Until the log has been replayed to this version, the identity decides which nodes belong to the cluster.
	Catalog uint64 `json:"catalog,omitempty"`

	// Former holds the removed incarnations, by node, the newest last and at most maxFormer of
	// each. The catalog remembers only the last.
	Former map[int32][]string `json:"former,omitempty"`

	// Server is this node's Raft server id, empty for an initial member. See fsm.CatalogNode.RaftServer.
	Server string `json:"server,omitempty"`

	// Peers holds the newest Raft addresses from the catalog. After a restart the node needs
	// them before it can read the catalog.
	Peers map[int32]string `json:"peers,omitempty"`

	// Outdated holds the addresses in raft.peers that the catalog replaced. While raft.peers
	// has such an address, the node dials the catalog's.
	Outdated map[int32]string `json:"outdated,omitempty"`

	// Place is a fingerprint of the directory in which this node last ran; see dataDirMoved.
	Place string `json:"place,omitempty"`

	unchecked bool // it was read from an older build's file, which has no checksum
}

const identityFile = "identity.json"

// checksumField begins the file. It covers all bytes after it. An older build ignores the field, and
// drops it when it writes the file.
const checksumField = "{\n  \"checksum\": \""

func withChecksum(rest []byte) []byte {
	return fmt.Appendf(nil, `%s%08x",%s`, checksumField, crc32.Checksum(rest, castagnoli), rest)
}

// maxFormer is how many removed incarnations of one node are remembered.
const maxFormer = 16

// wasRemoved reports whether an incarnation was removed from the cluster.
func (id *identity) wasRemoved(node int32, incarnation string) bool {
	return slices.Contains(id.Former[node], incarnation)
}

// addRemoved remembers an incarnation that was removed, if it is not empty.
func (id *identity) addRemoved(node int32, incarnation string) {
	if incarnation == "" || id.wasRemoved(node, incarnation) {
		return
	}
	list := append(slices.Clone(id.Former[node]), incarnation)
	id.Former = maps.Clone(id.Former) // readers may have the old map
	if id.Former == nil {
		id.Former = make(map[int32][]string)
	}
	id.Former[node] = list[max(0, len(list)-maxFormer):]
}

// forget removes a node that left the cluster.
func (id *identity) forget(node int32) {
	delete(id.Known, node)
	delete(id.Peers, node)
	delete(id.Outdated, node)
}

// clone returns a copy that can be changed, except for Former.
func (id *identity) clone() *identity {
	next := *id
	next.Known = maps.Clone(id.Known)
	next.Peers = maps.Clone(id.Peers)
	next.Outdated = maps.Clone(id.Outdated)
	if next.Peers == nil {
		next.Peers = make(map[int32]string)
	}
	return &next
}

// sameNodes reports whether two identities have the same information about the peers.
func (id *identity) sameNodes(other *identity) bool {
	return maps.Equal(id.Known, other.Known) &&
		maps.Equal(id.Peers, other.Peers) &&
		maps.Equal(id.Outdated, other.Outdated) &&
		maps.EqualFunc(id.Former, other.Former, slices.Equal) &&
		id.KnownWitness == other.KnownWitness
}

// adviceIdentity is appended to errors about an unreadable identity.
const adviceIdentity = "restore the file. Otherwise " + advice.Replace

// identityFor reads the identity, or makes a new one for an empty data_dir.
func identityFor(cfg Config) (*identity, error) {
	id, err := existingIdentity(cfg)
	switch {
	case err != nil:
		return nil, err
	case id == nil:
		return newIdentity(cfg)
	case id.unchecked:
		return id, id.save(cfg.DataDir)
	}
	return id, nil
}

// existingIdentity returns nil for an empty data_dir, and an error for one that is not this node's.
func existingIdentity(cfg Config) (*identity, error) {
	id, err := loadIdentity(cfg.DataDir, cfg.ClusterID, cfg.NodeID, cfg.Groups)
	switch {
	case errors.Is(err, os.ErrNotExist):
		if _, err := os.Stat(filepath.Join(cfg.DataDir, raftDir)); err == nil {
			return nil, fmt.Errorf("data_dir %s holds raft logs but no %s: the directory is damaged; %s", cfg.DataDir, identityFile, adviceIdentity)
		}
		return nil, nil
	case err == nil && id.Witness != cfg.Self.Witness:
		return nil, fmt.Errorf("data_dir %s belongs to a node with node.witness: %t, and the role is fixed: correct node.witness. To change the role, run `lockstep members replace %d` if this node is a member, and then move data_dir aside", cfg.DataDir, id.Witness, id.NodeID)
	}
	return id, err
}

// CheckDataDir compares data_dir with the settings that cannot change. It writes nothing, and opens no store.
func CheckDataDir(cfg Config) error {
	id, err := existingIdentity(cfg)
	if err != nil || id == nil || !id.Member {
		return err
	}

	_, err = os.Stat(logStorePath(groupDir(cfg.DataDir, 0), cfg.LogStore))
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("data_dir has no Raft log for raft.log_store %s, which cannot change once the node has data: %w", cfg.LogStore, err)
	}
	return err
}

func loadIdentity(dir, clusterID string, nodeID int32, groups uint32) (*identity, error) {
	raw, err := os.ReadFile(filepath.Join(dir, identityFile))
	if err != nil {
		return nil, fmt.Errorf("read the node's identity: %w", err)
	}
	id := &identity{unchecked: !bytes.HasPrefix(raw, []byte(checksumField))}
	_, rest, _ := bytes.Cut(raw, []byte(","))
	if err = json.Unmarshal(raw, id); err == nil && !id.unchecked && !bytes.Equal(raw, withChecksum(rest)) {
		err = errors.New("its checksum is wrong")
	}
	if err != nil {
		return nil, fmt.Errorf("the identity in %s is damaged: %w; %s", filepath.Join(dir, identityFile), err, adviceIdentity)
	}
	switch {
	case id.NodeID != nodeID:
		return nil, fmt.Errorf("data_dir %s belongs to node %d, but node.id is %d: correct data_dir or node.id", dir, id.NodeID, nodeID)
	case id.ClusterID != clusterID:
		return nil, fmt.Errorf("data_dir %s belongs to cluster %q, but cluster.id is %q: correct data_dir or cluster.id", dir, id.ClusterID, clusterID)
	case id.Groups != groups:
		return nil, fmt.Errorf("data_dir %s has %d raft groups, but raft.groups is %d: the number of groups cannot be changed", dir, id.Groups, groups)
	case id.Incarnation == "":
		return nil, fmt.Errorf("the identity in %s is damaged: it has no incarnation; %s", filepath.Join(dir, identityFile), adviceIdentity)
	}
	if id.Known == nil {
		id.Known = make(map[int32]string)
	}
	if id.Outdated == nil {
		id.Outdated = make(map[int32]string)
	}
	return id, nil
}

func newIdentity(cfg Config) (*identity, error) {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	id := &identity{ClusterID: cfg.ClusterID, NodeID: cfg.NodeID, Groups: cfg.Groups, Witness: cfg.Self.Witness,
		Incarnation: hex.EncodeToString(b[:]), Known: make(map[int32]string), Outdated: make(map[int32]string)}
	return id, id.save(cfg.DataDir)
}

// save writes the identity. After a crash the file has either the old or the new one.
func (id *identity) save(dir string) error {
	raw, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the node's identity: %w", err)
	}
	if err := durable.WriteFile(filepath.Join(dir, identityFile), withChecksum(raw[1:])); err != nil {
		return fmt.Errorf("write the node's identity: %w", err)
	}
	return nil
}

// saveIdentity saves and uses a new identity.
func (n *Node) saveIdentity(next *identity) error {
	if err := n.files.AwaitInPlace(n.identityPath()); err != nil {
		return err
	}

	n.files.Remove(n.identityPath())
	if err := next.save(n.cfg.DataDir); err != nil {
		return err
	}
	n.identity.Store(next)
	return n.files.Add(n.identityPath())
}

func (n *Node) identityPath() string {
	return filepath.Join(n.cfg.DataDir, identityFile)
}
