package client

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/proxy"
)

// NamesOf resolves topic ids to names. An unknown id gets "", and unknown is the error code for such ids. Names are cached per
// connection to avoid scanning all topics, so only the connection's reader may call it.
func (r *Request) NamesOf(ids [][16]byte) (names []string, unknown int16) {
	names = make([]string, len(ids))
	v := r.Cluster.View()
	if missing := r.findNames(v, ids, names); slices.ContainsFunc(missing, func(id [16]byte) bool { return !v.Adoption.DeletedIDs[id] }) {
		v = r.ViewFor(r.Context, func(*proxy.View) bool { return false })
		if slices.ContainsFunc(r.findNames(v, ids, names), v.MayLackID) {
			return names, kerr.NotLeaderForPartition.Code
		}
	}
	return names, kerr.UnknownTopicID.Code
}

// findNames fills in names, and returns the ids that the View lacks.
func (c *Conn) findNames(v *proxy.View, ids [][16]byte, names []string) (missing [][16]byte) {
	if c.topicNames == nil || len(c.topicNames) > 2*len(v.Topics)+1 { // most cached topics are deleted
		c.topicNames = make(map[[16]byte]string)
	}
	var byID map[[16]byte]*proxy.Topic
	for i, id := range ids {
		t := v.Topics[c.topicNames[id]]
		if t == nil || t.KafkaID != id {
			if byID == nil {
				byID = v.TopicsByID()
			}
			if t = byID[id]; t == nil {
				names[i] = ""
				missing = append(missing, id)
				continue
			}
			c.topicNames[id] = t.Name
		}
		names[i] = t.Name
	}
	return missing
}
