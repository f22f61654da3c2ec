package access

import (
	"slices"

	"lockstep/kafkawire"
)

// maxRecent bounds the changes that are remembered. At least half as many are kept.
const maxRecent = 8192

// recentChanges names the rules of the newest revisions, one for each revision. It is not part of the replicated state: no command
// reads it, and no snapshot has it.
type recentChanges struct {
	keys []any  // each an ACL, a Quota or a User
	last uint64 // the revision of the last key
}

func (r *recentChanges) add(key any, revision uint64) {
	switch {
	case revision != r.last+1:
		r.keys = nil
	case len(r.keys) == maxRecent:
		r.keys = slices.Delete(r.keys, 0, maxRecent/2)
	}
	r.keys = append(r.keys, key)
	r.last = revision
}

// ChangedSince returns a copy with only the rules that have changed after a revision. It returns nil if it cannot tell what each
// later revision has changed: it is too old, it came from a snapshot, or it changed something other than a rule.
func (a *Access) ChangedSince(revision uint64) *Access {
	keys := a.recent.keys
	if a.recent.last != a.Revision || revision > a.Revision || a.Revision-revision > uint64(len(keys)) {
		return nil
	}

	changed := New()
	changed.Revision = a.Revision
	for _, key := range keys[len(keys)-int(a.Revision-revision):] {
		var known bool
		switch k := key.(type) {
		case kafkawire.ACL:
			changed.ACLs[k], known = a.ACLs[k]
		case kafkawire.Quota:
			changed.Quotas[k], known = a.Quotas[k]
		case kafkawire.User:
			changed.Users[k], known = a.Users[k]
		}
		if !known { // its deletion is forgotten
			return nil
		}
	}
	return changed
}
