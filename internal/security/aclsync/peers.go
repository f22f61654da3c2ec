package aclsync

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// Users, ACLs and quotas that were set directly on a broker are not replicated. So the nodes exchange lists of them, and each
// reports those that its own broker lacks.

// Holdings are a broker's unreplicated users, ACLs and quotas. They are immutable.
type Holdings struct {
	User string   `json:"user,omitempty"` // the node's own SASL user
	Keys []string `json:"keys,omitempty"` // the ids of its node's Keys

	// Revision is that of the catalog's rules which the broker has.
	Revision uint64 `json:"revision,omitempty"`

	// Each list is sorted, and nil if the broker was not asked.
	Users  []string `json:"users"`
	ACLs   []string `json:"acls"`
	Quotas []string `json:"quotas"`

	digest string // of the JSON, so that the peer need not resend it
}

// direct describes the broker's entries that the catalog does not know. It never returns nil.
func direct[K comparable](has iter.Seq[K], catalog map[K]fsm.Rule, describe func(K) string) []string {
	names := []string{}
	for k := range has {
		if _, known := catalog[k]; !known {
			names = append(names, describe(k))
		}
	}
	slices.Sort(names)
	return names
}

// isListed reports whether a result of direct has a rule.
func isListed[K any](names []string, k K, describe func(K) string) bool {
	if len(names) == 0 {
		return false
	}
	_, found := slices.BinarySearch(names, describe(k))
	return found
}

// HoldingUsers returns the Holdings of a broker with these users, before there is a catalog.
func HoldingUsers(own string, users []kafkawire.User) *Holdings {
	return &Holdings{User: own, Users: direct(slices.Values(users), nil, kafkawire.User.String)}
}

// Lacks lists the users, ACLs and quotas that the other broker has and this one lacks.
func (h *Holdings) Lacks(other *Holdings) (users, acls, quotas string) {
	theirs := slices.DeleteFunc(slices.Clone(other.Users), func(name string) bool { // each node may have a user of its own
		return other.User != "" && strings.HasPrefix(name, fmt.Sprintf("%.100q ", other.User))
	})
	return lacks(h.Users, theirs), lacks(h.ACLs, other.ACLs), lacks(h.Quotas, other.Quotas)
}

func lacks(own, theirs []string) string {
	var missing []string
	for _, name := range theirs {
		if _, found := slices.BinarySearch(own, name); !found && own != nil {
			missing = append(missing, name)
		}
	}
	return joinFirst(missing)
}

// HandleCall returns this node's Holdings to a peer, or nothing if known is their digest.
func (e *Enforcer) HandleCall(known []byte) ([]byte, error) {
	h := Holdings{User: e.cfg.User, Keys: e.cfg.Keys.ids(), Revision: e.applied.Get()}
	if s := e.compared.Load(); s.current() {
		h.Users = s.Users
		h.ACLs = s.ACLs
		h.Quotas = s.Quotas
	}
	raw, err := json.Marshal(h)
	if err != nil || digestOf(raw) == string(known) {
		return nil, err
	}
	return raw, nil
}

func digestOf(raw []byte) string {
	sum := sha256.Sum256(raw)
	return hex.EncodeToString(sum[:])
}

func parseHoldings(raw []byte) (*Holdings, error) {
	h := &Holdings{digest: digestOf(raw)}
	return h, json.Unmarshal(raw, h)
}

// askPeers returns the Holdings of the other nodes that respond.
func (e *Enforcer) askPeers(ctx context.Context) map[int32]*Holdings {
	last := e.peers.Get()
	all := watch.Gather(e.cfg.Peers(), func(node int32) *Holdings {
		var known []byte
		if h := last[node]; h != nil {
			known = []byte(h.digest)
		}
		raw, err := e.cfg.Call(ctx, node, known)
		if err == nil && len(raw) == 0 {
			return last[node]
		}
		h, malformed := parseHoldings(raw)
		if err != nil || malformed != nil {
			return nil
		}
		return h
	})
	maps.DeleteFunc(all, func(_ int32, h *Holdings) bool { return h == nil })
	e.peers.Set(all)
	return all
}

// AppliedEverywhere returns a revision of the catalog's rules that every member's broker has. It is 0 while a node does not respond.
func (e *Enforcer) AppliedEverywhere() uint64 {
	revision := e.applied.Get()
	known := e.peers.Get()
	for _, node := range e.cfg.Peers() {
		if known[node] == nil {
			return 0
		}
		revision = min(revision, known[node].Revision)
	}
	return revision
}

// compareWithPeers finds what this node's broker lacks, until ctx ends.
func (e *Enforcer) compareWithPeers(ctx context.Context) {
	for watch.Pause(ctx, e.cfg.Interval) {
		e.lacking.Set(e.findLacking(e.askPeers(ctx)))
	}
}

func (e *Enforcer) findLacking(peers map[int32]*Holdings) (found []finding.Finding) {
	own := e.compared.Load()
	if !own.current() {
		return nil
	}
	for _, id := range slices.Sorted(maps.Keys(peers)) {
		users, acls, quotas := own.Lacks(peers[id])
		if users != "" {
			found = append(found, finding.New(finding.AccessDiffers, "its broker is missing SCRAM users that node %d has, who cannot log "+
				"in there: %s", id, users).
				As(finding.Problem).WithNext("set their passwords through a node"))
		}
		if acls != "" {
			found = append(found, finding.New(finding.AccessDiffers, "its broker is missing ACLs that node %d has: %s", id, acls).
				WithNext("find out who made them; if they are wanted, create them through a node"))
		}
		if quotas != "" {
			found = append(found, finding.New(finding.AccessDiffers, "its broker is missing quotas that node %d has: %s", id, quotas))
		}
	}
	if id := e.lacksFirstKey(peers); id != 0 {
		found = append(found, finding.New(finding.AccessDiffers, lacksKey, id).WithNext(sameKeyFile))
	}
	return found
}
