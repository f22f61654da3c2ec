package client

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/proxy"
)

// NamesOf resolves topic ids to names. An unknown id gets "", and unknown is the error code for such ids.
func (r *Request) NamesOf(ids [][16]byte) (names []string, unknown int16) {
	names = make([]string, len(ids))
	v := r.Cluster.View()
	if missing := findNames(v, ids, names); slices.ContainsFunc(missing, func(id [16]byte) bool { return !v.Adoption.IsDeleted(id) }) {
		v = r.ViewFor(r.Context, func(*proxy.View) bool { return false })
		if slices.ContainsFunc(findNames(v, ids, names), v.MayLackID) {
			return names, kerr.NotLeaderForPartition.Code
		}
	}
	return names, kerr.UnknownTopicID.Code
}

// findNames fills in names, and returns the ids that the View lacks.
func findNames(v *proxy.View, ids [][16]byte, names []string) (missing [][16]byte) {
	for i, id := range ids {
		if t := v.ShownByID(id); t != nil {
			names[i] = t.Name
		} else {
			names[i] = ""
			missing = append(missing, id)
		}
	}
	return missing
}
